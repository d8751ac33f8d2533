"""Write errors name the path, whichever library raises them. Other errors propagate unchanged.

A full disk is a bound on the size of files: the same writes fail, with another number.
"""

import errno
import json
import os
import resource
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from job_cases import MINIMAL
from safetensors import SafetensorError

from gvm_api.iteration import IterationRecord
from gvm_runs.disk.storage import StorageError, writing
from gvm_trainer.records.run_writer import Records


@contextmanager
def files_of_at_most(num_bytes: int) -> Iterator[None]:
    soft, hard = resource.getrlimit(resource.RLIMIT_FSIZE)
    resource.setrlimit(resource.RLIMIT_FSIZE, (num_bytes, hard))
    try:
        yield
    finally:
        resource.setrlimit(resource.RLIMIT_FSIZE, (soft, hard))


def test_os_error_gains_the_path_and_keeps_its_message(tmp_path: Path) -> None:
    with pytest.raises(StorageError) as raised, writing(tmp_path / "a.bin"):
        raise OSError(errno.EIO, os.strerror(errno.EIO))
    assert str(raised.value).startswith(f"{tmp_path}/a.bin cannot be written: Input/output error. Check the volume")
    assert not raised.value.is_lasting


def test_library_error_on_a_full_disk_becomes_a_storage_error(tmp_path: Path) -> None:
    with files_of_at_most(1000), pytest.raises(StorageError, match="File too large") as raised, writing(tmp_path / "a"):
        raise RuntimeError("PytorchStreamWriter failed writing file data/0: file write failed")
    assert raised.value.is_lasting
    assert list(tmp_path.iterdir()) == []


def test_os_error_is_recognised_inside_a_library_message(tmp_path: Path) -> None:
    # As it clears up behind itself, the disk has room again by then.
    with (
        pytest.raises(StorageError, match="a cannot be written: No space left on device") as raised,
        writing(tmp_path / "a"),
    ):
        raise SafetensorError("Error while serializing: I/O error: No space left on device (os error 28)")
    assert raised.value.errno == errno.ENOSPC


def test_library_error_on_a_disk_with_free_space_is_reraised(tmp_path: Path) -> None:
    with pytest.raises(RuntimeError, match="shapes differ"), writing(tmp_path / "a"):
        raise RuntimeError("shapes differ")
    assert list(tmp_path.iterdir()) == []


def test_records_that_cannot_be_written_are_named(tmp_path: Path) -> None:
    records = Records(tmp_path, saves_samples=False)
    (tmp_path / "job.yaml").write_text("old")
    (tmp_path / "given.yaml").write_text(f"{json.dumps(MINIMAL)} # {'x' * 5000}")
    with files_of_at_most(1000):
        with pytest.raises(StorageError, match=r"metrics\.jsonl cannot be written: File too large"):
            records.write_metrics(IterationRecord(iteration=1, note="x" * 5000))
        with pytest.raises(StorageError, match=r"job\.yaml cannot be written: File too large"):
            records.keep_job(tmp_path / "given.yaml")
    assert (tmp_path / "job.yaml").read_text() == "old"
    assert not (tmp_path / ".job.yaml.writing").exists()
