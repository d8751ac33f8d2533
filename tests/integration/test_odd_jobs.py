"""Edge-case jobs run to completion with the real loop, allocator and learner.

One prompt only · prompts that are all alike · no sample accepted, in either schedule · every sample accepted ·
a tokenizer without padding · control characters in ids and prompts · a fitted baseline · groups that share a prefill.
The last two also across a resume.
"""

import json
import os
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest
import yaml
from benchmarks.chaos.jobs import write_job
from warm_python import warm_python

pytestmark = pytest.mark.slow

ROOT = Path(__file__).parents[2]
ONE = {"promptsPerIteration": 1, "updatesPerIteration": 1}
WEIGHTED = {"name": "grpo", "baseline": "weighted"}
STRANGE = "\x00\x1b[2J\u202e\n"
CASES: dict[str, tuple[str, dict[str, dict[str, Any]], list[tuple[str, str]]]] = {
    "one-prompt": ("raftpp", {"algorithm": ONE}, [("a", "1+2")]),
    "all-alike": ("raftpp", {}, [(str(i), "1+2") for i in range(16)]),
    "none-accepted": ("raftpp", {"reward": {"pattern": "no{answer}"}}, []),
    "none-accepted-in-two-stages": ("two_stage", {"reward": {"pattern": "no{answer}"}}, []),
    "all-accepted": ("raftpp", {"reward": {"pattern": ""}}, []),
    "one-prompt-weighted": ("raftpp", {"algorithm": ONE | WEIGHTED}, [("a", "1+2")]),
    "all-accepted-weighted": ("raftpp", {"algorithm": WEIGHTED, "reward": {"pattern": ""}}, []),
    "replaying": ("raftpp", {"algorithm": WEIGHTED | {"replay": {"responsesPerIteration": 4}}}, []),
    "groups": ("dear_prefill", {"algorithm": {"maxIterations": 3}}, []),
    "groups-weighted": ("dear_prefill", {"algorithm": WEIGHTED | {"maxIterations": 3}}, []),
    "no-padding": ("raftpp", {}, []),
    "control-characters": ("raftpp", {}, [(f"{STRANGE}{i}", f"1+2{STRANGE}{i}") for i in range(16)]),
}


def write_case(folder: Path, name: str) -> None:
    schedule, changes, rows = CASES[name]
    needs = folder / "needs" / name
    needs.mkdir(parents=True)
    job = yaml.safe_load(write_job(needs, schedule, iterations=2, on_vllm=False).read_text())
    spec = job["spec"]
    del spec["rollout"]["podTemplate"]
    spec["learner"]["processesPerNode"] = 1
    spec["reward"]["workers"] = 1
    for section, values in changes.items():
        spec[section].update(values)
    if rows:
        spec["dataset"]["path"] = str(needs / "own.jsonl")
        lines = [json.dumps({"id": each, "prompt": text, "answer": "2"}) for each, text in rows]
        (needs / "own.jsonl").write_text("\n".join(lines))
    if name == "no-padding":
        for file, key in (("config.json", "pad_token_id"), ("tokenizer_config.json", "pad_token")):
            content = json.loads((needs / "policy" / file).read_text())
            del content[key]
            (needs / "policy" / file).write_text(json.dumps(content))
    (folder / f"{name}.yaml").write_text(yaml.safe_dump(job))


def write_resumed(folder: Path, name: str) -> None:
    """A case once more, in two runs that share a directory. The second does the last iteration."""
    job = yaml.safe_load((folder / f"{name}.yaml").read_text())
    (folder / f"{name}-2.yaml").write_text(yaml.safe_dump(job))
    job["spec"]["algorithm"]["maxIterations"] -= 1
    (folder / f"{name}-1.yaml").write_text(yaml.safe_dump(job))
    (folder / f"{name}-1").mkdir()
    (folder / f"{name}-2").symlink_to(f"{name}-1")


def final_weights(run_dir: Path) -> bytes:
    return (run_dir / "checkpoints/final/model.safetensors").read_bytes()


@pytest.fixture(scope="module")
def folder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return tmp_path_factory.mktemp("odd")


@pytest.fixture(scope="module")
def runs(folder: Path) -> dict[str, list[dict[str, Any]]]:
    """The lines of each case's metrics.jsonl."""
    for name in CASES:
        write_case(folder, name)
    for name in ("replaying", "groups", "groups-weighted"):
        write_resumed(folder, name)
    command = [*warm_python(), str(ROOT / "tests/integration/lab_program.py"), str(folder)]
    variables = {**os.environ, "OMP_NUM_THREADS": "1", "PYTHONPATH": os.pathsep.join([str(ROOT), *sys.path])}
    done = subprocess.run(command, cwd=ROOT, env=variables, capture_output=True, text=True, timeout=600, check=True)
    files = {name: folder / name / "metrics.jsonl" for name in CASES}
    assert [name for name, file in files.items() if not file.exists()] == [], done.stderr[-3000:]
    return {name: [json.loads(line) for line in file.read_text().splitlines()] for name, file in files.items()}


@pytest.mark.parametrize("name", CASES)
def test_an_odd_job_runs_to_its_end(runs: dict[str, list[dict[str, Any]]], name: str) -> None:
    lines = runs[name]
    assert [line["iteration"] for line in lines] == list(range(4 if name.startswith("groups") else 3))
    assert all(line["num_samples_main"] > 0 for line in lines[1:])
    if name.startswith("none-accepted"):
        assert [line["step"] for line in lines[1:]] == [0, 0], "there is nothing to train on"
    if name in ("one-prompt-weighted", "groups-weighted"):  # where all are accepted, thinning may leave nothing to fit
        assert [line["decisions"]["baseline"]["value"] for line in lines[1:3]] == ["rate", "weighted"]
    if name == "all-accepted":
        assert [line["accept_rate"] for line in lines[1:]] == [1.0, 1.0]


def test_a_run_with_a_fitted_baseline_and_replay_resumes_to_the_bit(
    folder: Path, runs: dict[str, list[dict[str, Any]]]
) -> None:
    assert runs["replaying"][2]["decisions"]["baseline"]["measured"]["norm_ratio"] > 0
    assert final_weights(folder / "replaying") == final_weights(folder / "replaying-2")


@pytest.mark.parametrize("name", ["groups", "groups-weighted"])
def test_a_run_that_samples_in_groups_resumes_to_the_bit(folder, runs, name) -> None:
    assert [line["decisions"]["width"]["value"] for line in runs[name][2:]] == [2, 2]
    assert final_weights(folder / name) == final_weights(folder / f"{name}-2")
