"""A tiny model of every architecture in the learner and in vLLM's loader. See `tools.architectures`."""

import os
import subprocess
import sys

import pytest
from job_cases import ROOT
from tools.architectures import VARIABLES

pytestmark = pytest.mark.slow


def test_the_table_of_architectures_is_up_to_date(tmp_path):
    command = [sys.executable, "-m", "tools.architectures", "--check", "--folder", tmp_path]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, timeout=3 * 3600)
    assert done.returncode == 0, f"{done.stderr[-3000:]}\nThe logs are in {tmp_path}."


def test_the_main_families_sync_into_layouts_for_gpus(tmp_path):
    command = [sys.executable, "-m", "tools.architectures.syncs"]
    variables = os.environ | VARIABLES | {"VLLM_CACHE_ROOT": str(tmp_path)}
    done = subprocess.run(command, cwd=ROOT, env=variables, capture_output=True, text=True, timeout=3600)
    assert done.returncode == 0, f"{done.stdout[-5000:]}\n{done.stderr[-3000:]}"
