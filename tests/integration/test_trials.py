"""`gvm probe` and `gvm doctor` with real servers and a real learner."""

import json
import subprocess
import sys

import pytest
from real_runs import ROOT, TIMEOUT_SECONDS, short_job

pytestmark = pytest.mark.slow


def call(command, file, *options):
    line = [sys.executable, "-m", "gvm_cli", command, file, "--json", "--run-dir", file.parent / "runs/x", *options]
    done = subprocess.run(line, cwd=ROOT, capture_output=True, text=True, timeout=3 * TIMEOUT_SECONDS, check=False)
    assert done.stdout, done.stderr
    return done.returncode, json.loads(done.stdout)


def test_a_probe_finds_what_is_known_of_arithmetic(tmp_path):
    code, probe = call("probe", short_job(tmp_path, "probed", algorithm={"name": "grpo"}))
    assert (code, probe["numSamples"], sum(probe["promptsByAccepted"])) == (0, 512, 128)
    assert probe["accepted"]["count"] / 512 == pytest.approx(0.5, abs=0.1)
    assert probe["rejected"]["gradNorm"]["median"] > 3 * probe["accepted"]["gradNorm"]["median"]
    assert probe["forecast"]["breadth"]["low"] > 1.5
    assert "baseline" not in probe["settings"].get("algorithm", {})
    assert list((tmp_path / "runs").iterdir()) == []


def test_the_doctor_names_a_broken_reward_and_a_small_volume_and_passes_the_rest(tmp_path):
    (tmp_path / "broken.py").write_text("def reward(completion, answer):\n    raise KeyError('no such column')\n")
    job = short_job(
        tmp_path,
        "examined",
        code={"path": str(tmp_path)},
        reward={"type": "python", "function": "broken:reward", "pattern": None},
        learner={"processesPerNode": 2, "zeroStage": 3},
        algorithm={"name": "grpo", "baseline": "weighted", "maxIterations": 10**9},
        storage={"keepLast": 10**9},
    )
    code, checks = call("doctor", job)
    others = {check["name"]: check for check in checks if check["result"] not in ("ok", "warning")}
    assert (code, set(others)) == (1, {"reward", "volume"}), checks
    assert "no such column" in others["reward"]["remedy"]
    assert "keepLast" in others["volume"]["remedy"]
    findings = {check["name"]: check["found"] for check in checks}
    assert "GB/s between 2 ranks" in findings["all-reduce"]
    assert "vllm 0.32" in findings["versions"]
