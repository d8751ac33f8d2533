"""What a server chooses as it starts on a GPU, from the operator's real command. vLLM's own parser reads the result."""

import json
from itertools import pairwise

import pytest
from cluster_in_memory import new_job
from public_configs import CONFIGS

from gvm_api import env
from gvm_api.gpu_time.gpus import GB
from gvm_api.load import validate_job
from gvm_operator.children import containers
from gvm_operator.children.site import Images, cluster_site
from gvm_vllm.sizing import graph_sizes, sized

GPU = {"resources": {"limits": {"nvidia.com/gpu": 1}}}
SMALL, LARGE = CONFIGS["Qwen2.5-1.5B"], CONFIGS["Qwen3-8B"]


@pytest.fixture(scope="module")
def parser():
    from vllm.engine.arg_utils import EngineArgs
    from vllm.utils.argparse_utils import FlexibleArgumentParser

    return EngineArgs.add_cli_args(FlexibleArgumentParser())


@pytest.fixture
def start(parser, tmp_path, monkeypatch):
    def options(config, gigabytes, **rollout):
        (tmp_path / "config.json").write_text(json.dumps(config))
        (tmp_path / "model.safetensors").touch()
        rollout = GPU | {"maxResponseTokens": 1024} | rollout
        job = validate_job(new_job(model={"path": str(tmp_path)}, rollout=rollout, learner=GPU))
        (tmp_path / "job.json").write_text(job.model_dump_json(exclude_none=True))
        container = containers.rollout(job, cluster_site(job, Images()))
        if any(entry["name"] == env.JOB_FILE for entry in container["env"]):
            monkeypatch.setenv(env.JOB_FILE, str(tmp_path / "job.json"))
        arguments = sized(container["command"][3:], gpu_memory=gigabytes * GB)
        flags = [argument for argument in arguments if argument.startswith("--") and argument != "--middleware"]
        assert len(flags) == len({flag.removeprefix("--no-").removeprefix("--") for flag in flags})
        return parser.parse_known_args(arguments)[0]

    return options


@pytest.mark.parametrize(
    ("config", "gigabytes", "rollout", "places"),
    [
        (SMALL, 141, {}, 1040),
        (SMALL, 24, {}, 272),
        (LARGE, 80, {}, 528),
        (LARGE, 80, {"maxResponseTokens": 16_384}, 272),
        (SMALL | {"layer_types": ["linear_attention", "full_attention"] * 14}, 141, {}, 272),
        (SMALL, 141, {"concurrency": 100}, 104),
        (SMALL, 141, {"engineArgs": {"max-num-batched-tokens": 512}}, 512),
    ],
)
def test_places_follow_from_the_gpu_and_the_cache_and_all_have_graphs(start, config, gigabytes, rollout, places):
    options = start(config, gigabytes, **rollout)
    assert (options.max_num_seqs, options.gpu_memory_utilization) == (places, 0.92)
    assert places in options.cudagraph_capture_sizes


@pytest.mark.parametrize("option", [{"max-cudagraph-capture-size": 64}, {"speculative-config": '{"method": "ngram"}'}])
def test_graphs_are_left_to_options_that_choose_them(start, option):
    assert start(SMALL, 141, engineArgs=option).cudagraph_capture_sizes is None


@pytest.mark.parametrize("places", [5, 68, 272, 1040])
def test_a_step_is_padded_by_an_eighth_at_most(places):
    sizes = graph_sizes(places)
    assert all(larger - smaller <= max(8, smaller / 8) for smaller, larger in pairwise(sizes))
    assert places in sizes
    assert sizes[-1] <= max(places, 512)


def test_a_server_stays_beside_a_learner_that_leaves_it_room(start):
    options = start(SMALL, 141, colocate=True)
    assert not options.enable_sleep_mode
    assert 3 * GB < options.gpu_memory_utilization * 141 * GB - options.kv_cache_memory_bytes < 12 * GB
    assert options.kv_cache_memory_bytes > 512 * 2048 * 28_672  # an iteration's samples at full length
    assert options.max_num_seqs == 1040


@pytest.mark.parametrize(("config", "gigabytes"), [(LARGE, 141), ({"model_type": None}, 141)])
def test_it_takes_turns_with_a_learner_that_is_large_or_unknown(start, config, gigabytes):
    options = start(SMALL | config, gigabytes, colocate=True)
    assert options.enable_sleep_mode
    assert (options.gpu_memory_utilization, options.kv_cache_memory_bytes) == (0.92, None)
