"""The learner's state in each release's format continues on two ranks, also with other settings of ZeRO."""

import json
import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = pytest.mark.servers


def test_a_resumed_engine_has_the_saved_weights_and_takes_the_same_next_step(tmp_path: Path) -> None:
    program = Path(__file__).with_name("saved_state_program.py")
    command = [sys.executable, "-m", "torch.distributed.run", "--standalone", "--nproc-per-node=2", program, tmp_path]
    done = subprocess.run(command, capture_output=True, text=True, timeout=900, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    differences = json.loads((tmp_path / "differences.json").read_text())
    assert len(differences) == 8
    for name, (after_loading, after_a_step) in differences.items():
        assert after_loading == 0, name
        assert after_a_step < 1e-6, name  # a step moves a weight by about 0.01
