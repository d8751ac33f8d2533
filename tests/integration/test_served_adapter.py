"""`model.lora.serving: adapter` in vLLM's worker for GPUs. `make test-newest` runs this with the newest vLLM."""

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest
from tools.architectures import VARIABLES

pytestmark = pytest.mark.slow

PROGRAM = Path(__file__).with_name("served_adapter_program.py")


def test_each_sync_replaces_the_adapter_and_the_fingerprints_show_one_that_does_not(tmp_path):
    folders = dict.fromkeys(("VLLM_CACHE_ROOT", "GVM_WEIGHTS_DIR"), str(tmp_path))
    variables = os.environ | VARIABLES | folders | {"GLOO_SOCKET_IFNAME": "lo"}
    command = [sys.executable, PROGRAM, tmp_path]
    done = subprocess.run(command, cwd=PROGRAM.parents[2], env=variables, capture_output=True, text=True, timeout=900)
    assert done.returncode == 0, done.stderr[-3000:]
    assert json.loads((tmp_path / "results.json").read_text()) == [[0, True], [1, True], [2, True], [2, False]]
