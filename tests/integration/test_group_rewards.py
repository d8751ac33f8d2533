"""`scope: group` through whole runs in the lab: with both policies, overlap, evaluation and resuming."""

import json
import os
import shutil
import subprocess
import sys

import pytest
from job_cases import ROOT
from real_runs import metrics
from tests.support.job_files import read_job, set_fields
from warm_python import warm_python

from gvm_runs.directory import RunDirectory

pytestmark = pytest.mark.slow

PLACE = "def place(completions): return [at + 10 * len(completions) for at in range(len(completions))]"
SHORT = {
    "reward": {"type": "python", "function": "placing:place", "scope": "group", "workers": 1, "timeoutSeconds": 600},
    "algorithm": {"name": "grpo", "maxIterations": 3, "promptsPerIteration": 8, "updatesPerIteration": 1},
    "rollout": {"maxResponseTokens": 16, "stop": [";"]},
    "storage": {"checkpointEveryIterations": 1, "keepLast": 3},
    "evaluation": {
        "metric": "reward",
        "datasets": [
            {"name": "test", "path": "examples/arithmetic/eval.jsonl", "limit": 4, "samples": 3, "temperature": 1}
        ],
    },
}


def run_in_lab(folder):
    command = [*warm_python(), str(ROOT / "tests/integration/lab_program.py"), str(folder)]
    variables = os.environ | {"PYTHONPATH": os.pathsep.join([str(ROOT), str(folder), *sys.path])}
    done = subprocess.run(command, cwd=ROOT, env=variables, capture_output=True, text=True, timeout=900, check=True)
    assert (folder / "run/checkpoints/final").exists(), done.stderr[-6000:]
    return [(line.get("reward_mean"), line.get("tokens_total")) for line in metrics(folder / "run")]


@pytest.mark.parametrize(
    ("policy", "baseline", "size", "staleness", "reward"),
    [("uniform", "group", 4, 0, 41.5), ("gvm_auto", "group", 2, 1, 41.5), ("gvm_auto", "weighted", 2, 1, 20.5)],
)
def test_the_function_gets_whole_groups_also_after_resuming(tmp_path, policy, baseline, size, staleness, reward):
    job, run = read_job(ROOT / "examples/ranking/job.yaml"), RunDirectory(tmp_path / "run")
    allocation = {"allocation": {"policy": policy, "samplesPerPrompt": size}, "algorithm.maxStaleness": staleness}
    set_fields(job["spec"], json.loads(json.dumps(SHORT | allocation | {"algorithm.baseline": baseline})))
    (tmp_path / "run.yaml").write_text(json.dumps(job))
    (tmp_path / "placing.py").write_text(PLACE)

    whole = run_in_lab(tmp_path)

    assert [mean for mean, _ in whole[1:]] == [reward] * 3
    assert metrics(run.path)[-1]["eval"]["test"]["reward_mean"] == 31
    for folder in (run.checkpoints / "final", run.checkpoint(2), run.checkpoint(3)):
        shutil.rmtree(folder)
    assert run_in_lab(tmp_path) == whole
