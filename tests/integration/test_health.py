"""Real runs in the lab, each with one fault planted, and the warm-up that the documentation advises."""

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest
import yaml
from tests.support.job_files import RAFT_JOB, read_job, set_fields
from warm_python import warm_python

from gvm_runs.directory import RunDirectory
from gvm_runs.verdicts.judgement import findings

pytestmark = pytest.mark.slow

ROOT = Path(__file__).parents[2]
POLICY = ROOT / "examples/arithmetic/policy"
REWARDS = "def marks(completion, answer):\n    return 10 if completion.endswith('#' + answer) else 1\n"
ANSWER_ALONE = {"type": "exact", "pattern": r"^#(\d+)$"}
CASES = {
    "cut-1": {"rollout.maxResponseTokens": 12},
    "cut-2": {"algorithm.maxIterations": 2},
    "commas": {"dataset.path": "commas.jsonl"},
    "labels": {
        "dataset.path": "labels.jsonl",
        "evaluation.datasets": [{"name": "heldout", "holdOut": 40}],
        "reward.pattern": r"^\d\+\d\+(\d)",  # the first carry, which is always 0
    },
    "marks": {
        "reward": {"type": "python", "function": "marking:marks", "acceptThreshold": 1},
        "algorithm.name": "raftpp",
    },
    "cold": {"dataset.path": "easy.jsonl", "reward": ANSWER_ALONE},
    "warm": {
        "dataset.path": "easy.jsonl",
        "reward": ANSWER_ALONE,
        "sft": {"steps": 50, "batchSize": 8, "learningRate": 3e-4},
    },
}


def write_rows(path, rows):
    path.write_text("".join(f"{json.dumps(row)}\n" for row in rows))


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    folder = tmp_path_factory.mktemp("health")
    sums = [json.loads(line) for line in (POLICY.parent / "train.jsonl").read_text().splitlines()[:80]]
    write_rows(folder / "sums.jsonl", sums)
    write_rows(folder / "commas.jsonl", (row | {"answer": f"{int(row['answer']):,}"} for row in sums))
    write_rows(folder / "labels.jsonl", (row | {"answer": f"{at % 3}"} for at, row in enumerate(sums)))
    easy = [
        {"prompt": f"{a}+{b}=", "answer": f"{a + b}", "response": f"#{a + b}"} for a in range(10) for b in range(10)
    ]
    write_rows(folder / "easy.jsonl", easy)
    (folder / "marking.py").write_text(REWARDS)
    usual = {
        "model.path": str(POLICY),
        "dataset": {"path": "sums.jsonl", "maxPromptTokens": 32},
        "algorithm": {"name": "grpo", "maxIterations": 1, "promptsPerIteration": 40, "updatesPerIteration": 1},
        "allocation": {"policy": "uniform", "samplesPerPrompt": 2},
        "evaluation": {"datasets": []},
    }
    for name, changes in CASES.items():
        job = read_job(RAFT_JOB)
        set_fields(job["spec"], json.loads(json.dumps(usual | changes | {"reward.workers": 1})))
        (folder / f"{name}.yaml").write_text(yaml.safe_dump(job))
    (folder / "cut-1").mkdir()
    (folder / "cut-2").symlink_to("cut-1")
    paths = os.pathsep.join([str(ROOT), str(folder), *sys.path])
    variables = os.environ | {"PYTHONPATH": paths, "OMP_NUM_THREADS": "1"}
    command = [*warm_python(), str(ROOT / "tests/integration/lab_program.py"), str(folder)]
    done = subprocess.run(command, cwd=folder, env=variables, capture_output=True, text=True, timeout=600)
    assert not done.returncode, done.stderr[-3000:]
    assert "Traceback" not in done.stderr, done.stderr[-3000:]
    return folder


def reasons(folder, name, *, iteration=1):
    run = RunDirectory(folder / name)
    lines = run.read_metrics().records[: iteration + 1]
    assert lines[-1].iteration == iteration
    return [finding.reason for finding in findings(run.read_job().spec, lines)]


@pytest.mark.parametrize(
    ("name", "reason"), [("commas", "RightAnswersRejected"), ("labels", "SameAnswer"), ("marks", "AllAccepted")]
)
def test_a_planted_fault_is_the_first_finding(folder, name, reason):
    assert reasons(folder, name)[0] == reason


def test_findings_end_when_the_run_resumes_without_the_fault(folder):
    assert reasons(folder, "cut-1") == ["CutOff", "AllRejected"]
    assert reasons(folder, "cut-1", iteration=2) == []


def test_after_the_warm_up_a_model_that_never_succeeded_has_something_to_learn_from(folder):
    assert "AllRejected" in reasons(folder, "cold")
    assert reasons(folder, "warm") == []
    assert RunDirectory(folder / "warm").read_metrics().records[-1].step == 1
