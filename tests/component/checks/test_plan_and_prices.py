"""`gvm plan` and a run's prices see the same model, and the plan sees the job that would run."""

import json
from operator import attrgetter

import pytest
from tests.support.public_configs import CONFIGS
from transformers import AutoConfig
from typer.testing import CliRunner

from gvm_api.cost import Sharing, prices_of
from gvm_api.load import validate_job
from gvm_api.model_size import ModelSize, language_config
from gvm_api.spec import API_VERSION, KIND
from gvm_checks.plan.estimate import Estimate
from gvm_checks.plan.model_shape import model_shape
from gvm_checks.plan.operations import size_of
from gvm_checks.plan.workload import default_assumptions
from gvm_cli.main import app

GEMMA = {"model_type": "gemma3_text", "hidden_size": 3840, "intermediate_size": 15360, "num_hidden_layers": 48}
GEMMA |= {"num_attention_heads": 16, "num_key_value_heads": 8, "head_dim": 256, "sliding_window": 1024}
GEMMA |= {"vocab_size": 262_208}
NEMOTRON = {"model_type": "nemotron_h", "hybrid_override_pattern": "M-M-M-M*-" + "M-M-M-M-M*-" * 3 + "M-M-M-M-M-"}


def gpus(num):
    return {"resources": {"limits": {"nvidia.com/gpu": num}}}


def manifest(**sections):
    spec = {"model": {"path": "org/model"}, "dataset": {"path": "org/data", "maxPromptTokens": 512}}
    spec |= {"rollout": gpus(1) | {"maxResponseTokens": 8192}, "learner": gpus(1)}
    return {"apiVersion": API_VERSION, "kind": KIND, "metadata": {"name": "a"}, "spec": spec | sections}


def sampling_seconds(config, **sections):
    job = validate_job(manifest(**sections))
    return Estimate(job, model_shape(config), "H100", default_assumptions(job.spec)).stages[0].seconds


@pytest.mark.parametrize(
    ("config", "keys_at_4096", "block_size"),
    [
        (GEMMA, 8 * 4096 + 40 * 1024, 16),
        (NEMOTRON, 4 * 4096, 0),
        ({"model_type": "gpt_oss", "num_hidden_layers": 4, "num_local_experts": 8}, 2 * 4096 + 2 * 128, 16),
        ({"model_type": "jamba", "num_hidden_layers": 8}, 4096, 0),
        ({"model_type": "falcon_h1", "num_hidden_layers": 2}, 2 * 4096, 0),
    ],
)
def test_planner_and_run_count_the_same_layers(config, keys_at_4096, block_size):
    in_the_run = language_config(AutoConfig.for_model(**config))
    planned, priced = size_of(model_shape(config)), ModelSize.of(in_the_run)
    sizes = attrgetter("num_layers", "num_attending", "num_kv_heads", "head_dim", "used_mlp_width")
    assert sizes(planned) == sizes(priced)
    assert planned.keys_seen(4096) == priced.keys_seen(4096) == keys_at_4096
    assert priced.num_parameters == pytest.approx(model_shape(config).num_parameters, rel=0.15)
    assert Sharing.of(validate_job(manifest()).spec, in_the_run, in_training=False).block_size == block_size


def test_sliding_windows_make_sampling_cheaper_in_both():
    without, spec = GEMMA | {"sliding_window": None}, validate_job(manifest()).spec
    assert prices_of(spec, GEMMA).trained > 2 * prices_of(spec, without).trained
    assert sampling_seconds(without) > 2 * sampling_seconds(GEMMA)


def test_pipeline_stages_make_a_batch_faster_but_not_one_response():
    def speed_up(num_prompts):
        job = {"algorithm": {"name": "raftpp", "promptsPerIteration": num_prompts, "updatesPerIteration": 1}}
        job["allocation"] = {"policy": "uniform", "samplesPerPrompt": 1}
        layouts, batch = (gpus(1), gpus(4) | {"engineArgs": {"pipeline-parallel-size": 4}}), {"concurrency": 256}
        alone, staged = (sampling_seconds(CONFIGS["Qwen2.5-14B"], **job, rollout=layout | batch) for layout in layouts)
        return alone / staged

    assert speed_up(1) == pytest.approx(1)
    assert 2 < speed_up(4096) < 4


def test_the_plan_is_that_of_the_job_as_it_is_fitted_to_small_data(tmp_path):
    (tmp_path / "config.json").write_text(json.dumps(CONFIGS["Qwen2.5-1.5B"]))
    (rows := tmp_path / "rows.jsonl").write_text("".join(f'{{"prompt": "{n}", "answer": "1"}}\n' for n in range(120)))
    sections = {"model": {"path": str(tmp_path)}, "dataset": {"path": str(rows)}, "rollout": gpus(1)}
    sections["evaluation"] = {"datasets": [{"name": "heldout", "path": str(rows), "holdOut": 20}]}
    (file := tmp_path / "job.yaml").write_text(
        json.dumps(manifest(**sections, allocation={"policy": "uniform", "samplesPerPrompt": 8}))
    )

    def plan(*options):
        return CliRunner().invoke(app, ["plan", str(file), "--json", *options])

    assert json.loads(plan().stdout) == json.loads(plan("--set", "algorithm.promptsPerIteration=100").stdout)
    assert "has only 100 prompts for an iteration" in plan().stderr
    assert "The data is not on this machine" in plan("--set", "dataset.path=org/data").stdout
