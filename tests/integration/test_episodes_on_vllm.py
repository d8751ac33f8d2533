"""The calculator example under `gvm run`, as an environment class and as an agent that is killed and resumed."""

import json
from pathlib import Path
from typing import Any

import numpy as np
import pyarrow.parquet as pq
import pytest
import yaml
from real_runs import ROOT, check_records, finish, kill_after, metrics, processes_of, start
from safetensors.numpy import load_file
from tests.support.job_files import set_fields

pytestmark = [pytest.mark.servers, pytest.mark.slow]

SHORT = {
    "algorithm.maxIterations": 4,
    "algorithm.promptsPerIteration": 48,
    "algorithm.updatesPerIteration": 2,
    "algorithm.maxStaleness": 1,
    "algorithm.replay.responsesPerIteration": 48,
    "allocation.samplesPerPrompt": 1,
    "environment.concurrency": 16,
    "storage.checkpointEveryIterations": 1,
    "storage.saveSamples": True,
}


def job_file(folder: Path, name: str, **entrance: str) -> Path:
    job = yaml.safe_load((ROOT / "examples/calculator.yaml").read_text())
    set_fields(job["spec"], SHORT)
    job["spec"]["evaluation"]["datasets"][0]["limit"] = 16
    if entrance:
        job["spec"]["environment"] |= {"class": None, **entrance}
    file = folder / f"{name}.yaml"
    file.write_text(yaml.safe_dump(job))
    return file


def samples(run_dir: Path) -> list[dict[str, Any]]:
    files = sorted((run_dir / "samples").glob("*.parquet"))
    return [row for file in files for row in pq.read_table(file, columns=["token_ids", "outcome"]).to_pylist()]


def test_killed_agent_run_matches_an_uninterrupted_environment_class_run(tmp_path: Path) -> None:
    calm, killed = tmp_path / "calm", tmp_path / "killed"
    finish(start(job_file(tmp_path, "class"), calm), calm)
    file = job_file(tmp_path, "agent", agent="examples.calculator.agent:Agent")
    kill_after(2, start(file, killed), killed)
    assert json.loads((killed / "status.json").read_text())["phase"] != "Succeeded"
    assert "resuming" in finish(start(file, killed), killed)

    for run_dir in (calm, killed):
        check_records(run_dir, iterations=4)
        assert processes_of(run_dir) == []
    assert {row["outcome"] for row in samples(calm)} == {"accepted", "rejected"}
    assert samples(killed) == samples(calm)
    assert any(line["num_replayed"] for line in metrics(killed)[1:])
    first, one, other = (
        load_file(folder / "model.safetensors")
        for folder in (ROOT / "examples/calculator/policy", calm / "checkpoints/final", killed / "checkpoints/final")
    )
    assert max(np.abs(one[name] - first[name]).max() for name in first) > 1e-4
    assert max(np.abs(one[name] - other[name]).max() for name in first) < 1e-5  # vLLM's last bits depend on its batches
