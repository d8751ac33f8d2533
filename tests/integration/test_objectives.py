"""A teacher, and a loss and an advantage of the user's own, through whole runs of the learner in the lab."""

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest
import yaml
from real_runs import metrics
from safetensors.torch import load_file
from tests.support.job_files import read_job, set_fields
from warm_python import warm_python

ROOT = Path(__file__).parents[2]
POLICY = "examples/arithmetic/policy"
SHORT = {
    "algorithm.maxIterations": 2,
    "algorithm.promptsPerIteration": 8,
    "algorithm.updatesPerIteration": 2,
    "rollout.maxResponseTokens": 32,
    "learner.weightDecay": 0.0,
    "weightSync.paritySamples": 1,
    "reward.workers": 1,
    "evaluation.datasets": [],
}
GROUPS = {
    "algorithm": {"name": "dr_grpo", "maxIterations": 2, "promptsPerIteration": 8, "updatesPerIteration": 2},
    "allocation.samplesPerPrompt": 4,
}


@pytest.fixture(scope="module")
def runs(tmp_path_factory):
    folder = tmp_path_factory.mktemp("objectives")
    rows = map(json.loads, (ROOT / "examples/arithmetic/train.jsonl").read_text().splitlines())
    unanswered = folder / "unanswered.jsonl"
    unanswered.write_text("\n".join(json.dumps({"id": row["id"], "prompt": row["prompt"]}) for row in rows))
    cases = {
        "taught": {},
        "resumed-1": {"dataset.path": str(unanswered), "algorithm.maxIterations": 1},
        "resumed-2": {"dataset.path": str(unanswered)},
        "self-taught": {"algorithm.teacher.path": POLICY},
        "built-in": GROUPS | {"algorithm.loss": "cispo"},
        "own": GROUPS
        | {"algorithm.name": "grpo", "algorithm.loss": "objectives:cispo", "algorithm.advantage": "objectives:centred"},
    }
    for name, changes in cases.items():
        job = read_job(ROOT / "examples/distillation.yaml")
        set_fields(job["spec"], json.loads(json.dumps(SHORT | changes)))
        (folder / f"{name}.yaml").write_text(yaml.safe_dump(job))
    (folder / "resumed-1").mkdir()
    (folder / "resumed-2").symlink_to("resumed-1")
    paths = os.pathsep.join([str(ROOT), str(ROOT / "examples/own_loss"), *sys.path])
    command = [*warm_python(), str(ROOT / "tests/integration/lab_program.py"), str(folder)]
    done = subprocess.run(
        command,
        cwd=ROOT,
        env=os.environ | {"PYTHONPATH": paths},
        capture_output=True,
        text=True,
        timeout=600,
        check=True,
    )
    assert all((folder / name / "checkpoints/final").exists() for name in cases), done.stderr[-6000:]
    return folder


def are_same(*models):
    first, second = (load_file(model / "model.safetensors") for model in models)
    return all(first[name].equal(second[name]) for name in first)


def final(runs, name):
    return runs / name / "checkpoints/final"


def test_the_tutorials_functions_give_the_weights_of_the_built_in_ones(runs):
    assert are_same(final(runs, "own"), final(runs, "built-in"))
    assert not are_same(final(runs, "own"), ROOT / POLICY)


def test_a_resumed_run_on_rows_without_answers_learns_the_same_from_its_teacher(runs):
    assert are_same(final(runs, "resumed-2"), final(runs, "taught"))
    assert not are_same(final(runs, "taught"), ROOT / POLICY)
    with_answers, without = (metrics(runs / name)[-1] for name in ("taught", "resumed-2"))
    assert with_answers["accept_rate"] is not None
    assert (without["accept_rate"], without["unjudged_message"], without["num_errors"]) == (None, None, 0)


def test_a_teacher_that_equals_the_policy_changes_no_weight(runs):
    assert are_same(final(runs, "self-taught"), ROOT / POLICY)
    assert [line["teacher_kl"] for line in metrics(runs / "self-taught")[1:]] == [0, 0]


def test_the_cost_counts_the_teachers_tokens(runs):
    line = metrics(runs / "taught")[-1]
    work = line["work_total"]
    assert work["teacher"] == work["teacher_scaled"] == work["trained"] > 0
    assert line["cost_total"]["teacher"] == pytest.approx(work["teacher"] * line["prices"]["prefilled"])
    assert line["no_gradient_token_fraction"] == 0
    assert "teacher" not in metrics(runs / "own")[-1]["cost_total"]
