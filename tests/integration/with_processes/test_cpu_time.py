"""The table of `--cpu-time` charges each file for the processes that it started."""

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = pytest.mark.slow

CONFTEST = """
from cpu_time import CpuTime

def pytest_sessionstart(session):
    session.config.pluginmanager.register(CpuTime(0))
"""
TEST = """
import subprocess, sys

WORK = "import sys, time\\nwhile time.process_time() < 0.3: pass\\nprint(flush=True); sys.stdin.read()"

def test_a():
    global child
    child = subprocess.Popen([sys.executable, "-c", WORK], stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    child.stdout.readline()
"""


def test_children_count_under_xdist_whether_they_have_ended_or_still_run(tmp_path):
    (tmp_path / "conftest.py").write_text(CONFTEST)
    (tmp_path / "test_ended.py").write_text(TEST + "    child.communicate()\n")
    (tmp_path / "test_running.py").write_text(TEST)
    (tmp_path / "test_without_work.py").write_text("def test_a(): pass")
    environment = os.environ | {"PYTHONPATH": str(Path(__file__).parents[2] / "support")}
    command = [sys.executable, "-m", "pytest", "--disable-plugin-autoload", "-p", "xdist", "-n", "1"]
    output = subprocess.check_output(command, cwd=tmp_path, env=environment, text=True, timeout=300)
    seconds = {file: float(cpu) for cpu, file in re.findall(r"^ +([\d.]+) .* test_(\w+)\.py$", output, re.MULTILINE)}
    assert min(seconds["ended"], seconds["running"]) >= 0.3 > seconds["without_work"]
