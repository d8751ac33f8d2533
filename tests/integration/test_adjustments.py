"""A resumed run with another limit of tokens or another KL coefficient, through the real commands, in the lab."""

import shutil
from pathlib import Path

import pytest
import torch
from safetensors.torch import load_file
from tests.support.sequences import project
from tests.support.sequences.commands import gvm

from gvm_cli.records.run import read_run
from gvm_runs.directory import RunDirectory
from gvm_runs.verdicts.judgement import findings

RUN = RunDirectory(Path("runs/sums"))
LIMIT, KL, LENGTH = "rollout.maxResponseTokens", "algorithm.klCoefficient", "algorithm.maxIterations"


@pytest.fixture(autouse=True)
def _in_a_project(tmp_path, monkeypatch):
    project.warm_up()
    monkeypatch.chdir(tmp_path)


def command(*arguments, changes=(), code=0):
    outcome = gvm(*arguments, *(f"--set={field}={value}" for field, value in dict(changes).items()))
    assert outcome.code == code, outcome.stderr
    return outcome


def test_the_step_at_a_new_limit_is_neither_a_collapse_nor_a_gain():
    held_out = {"name": "heldout", "path": str(project.ARITHMETIC / "eval.jsonl"), "limit": 48}
    evaluation = {"datasets": [held_out], "everyIterations": 3}
    changes = {"evaluation": evaluation, LENGTH: 3, "learner.learningRate": 1e-6, "algorithm.maxStaleness": 1}
    project.write_project(Path(), project.SOLVING | changes | {"learner.microBatchTokens": 54})
    command("run", "job.yaml", changes={LENGTH: 5, "storage.checkpointEveryIterations": 3, "storage.keepLast": 3})
    command("resume", RUN.path, "--iteration", 3, changes={LIMIT: 8, LENGTH: 9})  # too few for any answer
    run = read_run(RUN.path)
    assert run.lines[3].eval_replaced[0]["heldout"].accuracy > 0.5
    assert max(run.lines[at].scores["heldout"].accuracy for at in (0, 3, 9)) < 0.1
    assert "Collapsed" not in [finding.reason for finding in findings(run.job.spec, run.lines)]
    # The checkpoint had the samples of iteration 4.
    assert [line.task == run.lines[1].task for line in run.lines[4:6]] == [True, False]
    assert [line.iteration for line in run.lines if line.scores] == [0, 3, 6, 9]

    grown = command("resume", RUN.path, changes={LIMIT: 60, LENGTH: 12})
    assert "microBatchTokens is raised to 70" in grown.stderr
    closing = " ".join(grown.stdout.split())
    assert "evaluated again" in closing
    assert ("no measurable change" in closing, "at first" in closing) == (True, False)
    assert [switch.text for switch in read_run(RUN.path).switches] == [
        f"after iteration 3: {LIMIT} 44 → 8",
        f"after iteration 9: {LIMIT} 8 → 60",
    ]
    command("export", RUN.path, "model")
    assert f"{LIMIT} 8 → 60" in Path("model/README.md").read_text()


def test_a_limit_that_no_response_reaches_leaves_the_updates_as_they_were():
    """So the optimiser's moments are kept, and the loss keeps its scale."""
    changes = {LIMIT: 100, LENGTH: 1, "learner.learningRate": 1e-4, "algorithm.name": "grpo"}
    project.write_project(Path(), project.SOLVING | changes | {"allocation.samplesPerPrompt": 4})
    command("run", "job.yaml")
    shutil.copytree(RUN.path, "runs/same")
    command("resume", "runs/same", changes={LENGTH: 2})
    Path("job.yaml").write_text(Path("job.yaml").read_text().replace("Tokens: 100", "Tokens: 110"))
    command("run", "job.yaml", "--resume", changes={LENGTH: 2})
    assert (RUN.read_job().spec.rollout.max_response_tokens, RUN.read_metrics().records[2].grad_norm > 0) == (110, True)
    same = project.read_weights(RunDirectory(Path("runs/same")).final_model)
    torch.testing.assert_close(project.read_weights(RUN.final_model), same, rtol=0, atol=0)


@pytest.mark.parametrize("lora", [None, pytest.param({"rank": 2}, marks=pytest.mark.slow)])
def test_a_kl_penalty_that_begins_late_has_the_result_of_sft_as_its_reference(lora):
    sft = {"responseField": "answer", "steps": 2, "batchSize": 4, "learningRate": 0.05}
    project.write_project(Path(), {"sft": sft, LENGTH: 1} | ({"model.lora": lora} if lora else {}))
    command("run", "job.yaml")
    shutil.move(RUN.checkpoint(0), "aside")
    refusal = command("resume", RUN.path, changes={KL: 0.1, LENGTH: 2}, code=2)
    assert "iteration-000000 cannot be used (it is not on the volume)" in refusal.stderr
    shutil.move("aside", RUN.checkpoint(0))
    command("resume", RUN.path, changes={KL: 0.1, LENGTH: 2})
    reference = load_file(RUN.checkpoint(2) / "state/reference/0000-0000.safetensors")
    after_sft = load_file(RUN.checkpoint(0) / "state/0000-0000.safetensors")
    torch.testing.assert_close(reference, {key: after_sft[key] for key in after_sft if key.endswith("/weight")})
    command("resume", RUN.path, changes={KL: 0, LENGTH: 3})
    assert [bool(line.reference_kl) for line in RUN.read_metrics().records[1:]] == [False, True, False]


def test_what_cannot_be_right_is_refused_with_the_way_on():
    project.write_project(Path(), {LENGTH: 1})
    command("run", "job.yaml")
    refusal = command("resume", RUN.path, changes={"rollout.temperature": 0.5, LENGTH: 2}, code=2).stderr
    assert (f"gvm export {RUN.path} FOLDER" in refusal, "gvm resume" in refusal) == (True, False)
    short = {LIMIT: 40, LENGTH: 2, "rollout.engineArgs.max-model-len": 20}
    assert "max-model-len: is 20" in command("resume", RUN.path, changes=short, code=2).stderr

    project.write_model(Path("base"), seed=1)
    command("resume", RUN.path, changes={LIMIT: 6, LENGTH: 2})
    assert "has other weights" in command("resume", RUN.path, changes={KL: 0.1, LENGTH: 3}, code=2).stderr
    project.write_model(Path("base"), seed=0)
    assert gvm("resume", RUN.path, f"--set={KL}=0.1", f"--set={LENGTH}=3", kill_at=1).code == 130
    left_behind = command("run", "job.yaml", changes={LENGTH: 3}, code=2)
    assert f"spec.{LIMIT}: 4 differs from 6" in left_behind.stderr
    command("run", "job.yaml", changes={LIMIT: 8, KL: 0.1, LENGTH: 3})
    assert RUN.read_metrics().records[3].reference_kl > 0
