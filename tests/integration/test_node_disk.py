"""The node's disk that `gvm init` requests, against what a run keeps in its temporary folder."""

import tempfile
import time
from contextlib import suppress
from pathlib import Path

import pytest
from real_runs import ROOT, TIMEOUT_SECONDS, finish, short_job, start

from gvm_api.load import load_job
from gvm_checks.model_configuration import read_configuration
from gvm_checks.plan.model_shape import model_shape
from gvm_checks.plan.resources import disk_bytes

pytestmark = pytest.mark.slow

HEADERS = 1.05
"""Files of so small a model are this much larger than its weights."""


def stored_bytes(folder: Path) -> int:
    """Links to a file count once. In a cluster, the servers' links are copies."""
    sizes = {}
    with suppress(FileNotFoundError):
        for status in (path.lstat() for path in folder.rglob("*") if path.is_file()):
            sizes[status.st_ino] = status.st_size
    return sum(sizes.values())


def test_a_run_keeps_no_more_weights_on_the_disk_than_planned(tmp_path, monkeypatch):
    monkeypatch.chdir(ROOT)
    file, peak = short_job(tmp_path, "disk", algorithm={"promptsPerIteration": 16}), 0
    with tempfile.TemporaryDirectory(dir="/tmp") as folder:  # short enough for the paths of sockets
        monkeypatch.setenv("TMPDIR", folder)
        process, deadline = start(file, tmp_path / "run", draws=False, is_warm=True), time.monotonic() + TIMEOUT_SECONDS
        while process.poll() is None and time.monotonic() < deadline:
            peak = max(peak, stored_bytes(Path(folder)))
            time.sleep(0.02)
        finish(process, tmp_path / "run")
    spec = load_job(file).spec
    learner, _ = disk_bytes(spec, model_shape(read_configuration(spec.model)), downloaded=0)
    print(f"peak {peak:,} bytes, planned {learner:,}")
    # The second copy only exists during a sync, which the polling can miss.
    assert learner / 2 <= peak <= HEADERS * learner
