"""Temporary folders have short paths, and are removed at exit or, after a kill, by the next run."""

import subprocess
import sys
import tempfile
from pathlib import Path

import pytest

from gvm_cli.run.local import temporary_folder

KILLED = """
import os, sys
from pathlib import Path
from gvm_cli.run.local import temporary_folder
folder = temporary_folder()
path = Path(folder.name)
(path / "weights").mkdir()
(path / "weights" / "shard").write_text("much")
(path / "link").symlink_to(sys.argv[1])
print(path, flush=True)
os.kill(os.getpid(), 9)
"""


@pytest.fixture
def base(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The system's temporary folder, an own one with a short path."""
    with tempfile.TemporaryDirectory(dir="/tmp") as folder:
        monkeypatch.setattr(tempfile, "tempdir", folder)
        yield Path(folder)


def test_a_folder_and_what_is_in_it_are_removed(base: Path) -> None:
    folder = temporary_folder()
    path = Path(folder.name)
    assert path.parent == base
    assert path.stat().st_mode & 0o777 == 0o700
    (path / "deep").mkdir()
    (path / "deep" / "file").write_text("x")
    folder.cleanup()
    assert list(base.iterdir()) == []
    folder.cleanup()


def test_folders_of_killed_runs_are_removed_and_those_of_live_runs_are_kept(base: Path, tmp_path: Path) -> None:
    kept = tmp_path / "kept"
    kept.mkdir()
    (kept / "file").write_text("x")
    command = [sys.executable, "-c", KILLED, str(kept)]
    killed = subprocess.run(command, env={"TMPDIR": str(base), "PYTHONPATH": ":".join(sys.path)}, capture_output=True)
    left = Path(killed.stdout.decode().strip())
    assert left.parent == base
    mine, new = temporary_folder(), base / "gvm-run-not-locked-yet"
    (Path(mine.name) / "weights").mkdir()
    new.mkdir()
    temporary_folder().cleanup()
    assert sorted(base.iterdir()) == sorted([Path(mine.name), new])
    assert (kept / "file").exists(), "links are not followed"
    mine.cleanup()


def test_sockets_fit_though_the_system_s_folder_has_a_long_path(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    long = tmp_path / ("x" * 60)
    long.mkdir()
    monkeypatch.setattr(tempfile, "tempdir", str(long))
    with temporary_folder() as folder:
        assert len(f"{folder}/0efc0f9c-867e-408a-90b7-57170ded1610") <= 90
