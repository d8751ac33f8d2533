"""A missing server skips its tests on a laptop, and fails them under CI."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

TESTS = """
import pytest
from needed import NO_CLUSTER, NO_PROMETHEUS, NO_S3

@pytest.mark.skipif(True, reason=NO_CLUSTER)
def test_cluster(): pass

@pytest.mark.skipif(True, reason=NO_S3)
def test_mirror(): pass

@pytest.fixture
def prometheus(): pytest.skip(NO_PROMETHEUS)

def test_dashboard(prometheus): pass

def test_kueue(): pytest.skip("Kueue is not installed on this cluster")
"""


@pytest.mark.parametrize(
    ("ci", "exit_code", "summary"), [("", 0, "4 skipped in"), ("true", 1, "1 skipped, 3 errors in")]
)
def test_a_missing_server_is_an_error_only_under_ci(tmp_path, ci, exit_code, summary):
    (tmp_path / "test_inner.py").write_text(TESTS)
    path = os.pathsep.join((str(Path(__file__).parents[2] / "support"), os.environ["PYTHONPATH"]))
    environment = os.environ | {"CI": ci, "PYTHONPATH": path, "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    command = [sys.executable, "-m", "pytest", "-p", "required_servers", "-p", "no:cacheprovider", "-q"]
    done = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True, timeout=120)
    assert done.returncode == exit_code, done.stdout + done.stderr
    assert done.stdout.splitlines()[-1].startswith(summary)
