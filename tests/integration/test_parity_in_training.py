"""Whole runs: rounding in bfloat16 passes, and samples from a wrong model never reach the weights."""

import shutil
from pathlib import Path

import pytest
import torch
from real_runs import ROOT, finish, metrics, short_job, start
from tests.support.lab.sampler import Sampler
from tests.support.sequences import project
from tests.support.sequences.commands import gvm
from transformers import AutoModelForCausalLM

from gvm_runs.directory import RunDirectory
from gvm_trainer.weight_sync.parity import ParityCheck

RUN = RunDirectory(Path("runs/sums"))
JOB = {"algorithm.maxIterations": 5, "storage.checkpointEveryIterations": 1, "evaluation": {"datasets": []}}


@pytest.fixture
def _in_the_lab(tmp_path, monkeypatch):
    project.warm_up()
    monkeypatch.chdir(tmp_path)


@pytest.mark.usefixtures("_in_the_lab")
@pytest.mark.parametrize(("settings", "last_kept"), [({}, 3), ({"algorithm.maxStaleness": 1}, 2)])
def test_no_step_is_kept_that_rests_on_a_missed_sync(monkeypatch, settings, last_kept):
    load = Sampler.load
    monkeypatch.setattr(Sampler, "load", lambda self, new, version: load(self, [] if version == 3 else new, version))
    project.write_project(Path(), JOB | settings)
    outcome = gvm("run", "job.yaml")
    assert outcome.code != 0
    assert "the server does not sample from the model that is being trained" in outcome.stderr + outcome.log
    assert RUN.read_metrics().records[-1].iteration == last_kept >= max(RUN.find_checkpoints())


@pytest.mark.usefixtures("_in_the_lab")
def test_a_wrong_server_is_found_although_its_samples_give_nothing_to_train_on(monkeypatch):
    draw = Sampler.draw

    def draw_nonsense(self, rows, **options):
        responses = draw(self, rows, **options)
        return [r._replace(token_ids=[1], logprobs=[0.0]) for r in responses] if self.version == 3 else responses

    monkeypatch.setattr(Sampler, "draw", draw_nonsense)
    project.write_project(Path(), JOB)
    outcome = gvm("run", "job.yaml")
    assert "the server does not sample from the model that is being trained" in outcome.stderr + outcome.log
    assert RUN.read_metrics().records[-1].iteration == 3


@pytest.mark.usefixtures("_in_the_lab")
def test_a_suspicion_that_is_cleared_does_not_change_the_result(monkeypatch):
    project.write_project(Path(), JOB)
    assert gvm("run", "job.yaml", "--run-dir", "trusting").code == 0
    monkeypatch.setattr(ParityCheck, "suspects", lambda _, samples, _logprobs: [samples])
    assert gvm("run", "job.yaml").code == 0
    trusting = project.read_weights(RunDirectory(Path("trusting")).final_model)
    torch.testing.assert_close(project.read_weights(RUN.final_model), trusting, rtol=0, atol=0)


@pytest.mark.slow
@pytest.mark.servers
def test_a_model_that_rounds_badly_trains_an_adapter_in_bfloat16_on_vllm(tmp_path):
    """Its logits have a large common offset, as those of GPT-2 and Pythia do."""
    policy = shutil.copytree(ROOT / "examples/arithmetic/policy", tmp_path / "policy")
    model = AutoModelForCausalLM.from_pretrained(policy)
    offset = 8 * torch.randn(model.config.hidden_size, generator=torch.Generator().manual_seed(0))
    model.lm_head.weight = torch.nn.Parameter(model.lm_head.weight + offset)
    model.config.tie_word_embeddings = False
    model.save_pretrained(policy)
    sections = {
        "model": {"path": str(policy), "dtype": "bfloat16", "lora": {"rank": 4}},
        "algorithm": {"promptsPerIteration": 32},
        "evaluation": {"datasets": []},
    }
    run = tmp_path / "run"
    output = finish(start(short_job(tmp_path, "rounding", **sections), run, draws=False, is_warm=True), run)
    assert "restart" not in output
    assert [line["step"] for line in metrics(run)] == [0, 2, 4, 6]
    assert max(line["parity_max_abs"] for line in metrics(run)[1:]) > 1e-3, "float32 would agree more closely"
