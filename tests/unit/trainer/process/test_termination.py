"""The learner's termination message, and which failures a restart cannot fix."""

import errno
import socket
from pathlib import Path

import httpx2
import pytest
from huggingface_hub.errors import OfflineModeIsEnabled

from gvm_api import env
from gvm_api.errors import InvalidInputError
from gvm_runs.disk.storage import StorageError
from gvm_trainer.process.termination import as_invalid_input, termination_message
from gvm_trainer.rollouts.servers import ServerGoneError


@pytest.fixture
def log(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    path = tmp_path / "termination-log"
    monkeypatch.setenv(env.TERMINATION_LOG, str(path))
    return path


def end_by(error: Exception) -> None:
    with pytest.raises(type(error)), termination_message():
        raise error


def test_invalid_input_is_logged_on_one_line_and_raised(log: Path) -> None:
    with pytest.raises(ValueError, match="promptField"), termination_message(), as_invalid_input():
        raise ValueError("spec.dataset.promptField: 'x' is no column;\n  name one of: prompt")
    assert log.read_text() == "InvalidInput: spec.dataset.promptField: 'x' is no column; name one of: prompt"


def test_other_errors_are_logged_with_type_and_message(log: Path) -> None:
    with pytest.raises(RuntimeError), termination_message(), as_invalid_input():
        raise RuntimeError("CUDA out of memory:\n tried to allocate 2 GiB")
    assert log.read_text() == "RuntimeError: CUDA out of memory: tried to allocate 2 GiB"


def test_server_errors_share_a_prefix(log: Path) -> None:
    end_by(ServerGoneError("http://server: no answer"))
    assert log.read_text() == f"{env.SERVER_ERROR}http://server: no answer"


def test_long_message_is_truncated(log: Path) -> None:
    end_by(RuntimeError("shapes differ: " + "x" * 5000))
    assert log.read_text() == "RuntimeError: shapes differ: " + "x" * 1971


def caused_by(cause: Exception) -> ValueError:
    """An error as libraries raise them: the cause is one or two levels below."""
    outer = ValueError("spec.model.path: cannot read a model from 'org/name'")
    outer.__cause__ = OSError("we could not connect to the hub")
    outer.__cause__.__context__ = cause
    return outer


@pytest.mark.parametrize(
    "cause",
    [
        ConnectionRefusedError(errno.ECONNREFUSED, "refused"),
        TimeoutError("no answer"),
        socket.gaierror(socket.EAI_AGAIN, "try again"),
        OSError(errno.ESTALE, "stale file handle"),
        httpx2.HTTPStatusError("down", request=httpx2.Request("GET", "http://hub"), response=httpx2.Response(503)),
    ],
    ids=lambda cause: type(cause).__name__,
)
def test_unavailable_hub_or_volume_is_not_invalid_input(log: Path, cause: Exception) -> None:
    with pytest.raises(ValueError, match="cannot read a model"), termination_message(), as_invalid_input():
        raise caused_by(cause)
    assert log.read_text() == "ValueError: spec.model.path: cannot read a model from 'org/name'"


@pytest.mark.parametrize(
    "cause",
    [
        OfflineModeIsEnabled("HF_HUB_OFFLINE is set"),
        FileNotFoundError(errno.ENOENT, "no such file"),
        httpx2.HTTPStatusError("none", request=httpx2.Request("GET", "http://hub"), response=httpx2.Response(404)),
    ],
    ids=lambda cause: type(cause).__name__,
)
def test_permanently_missing_model_is_invalid_input(cause: Exception) -> None:
    with pytest.raises(InvalidInputError, match="cannot read a model"), as_invalid_input():
        raise caused_by(cause)


@pytest.mark.parametrize(
    ("code", "word"), [(errno.ENOSPC, "StorageUnusable: run/a is full"), (errno.EIO, "run/a is full")]
)
def test_full_disk_is_permanent_and_a_transient_disk_error_is_not(log: Path, code: int, word: str) -> None:
    end_by(StorageError(code, "run/a is full"))
    assert log.read_text() == word


def test_first_failing_rank_wins_over_follow_up_errors(log: Path) -> None:
    log.touch()  # as the kubelet makes it
    end_by(RuntimeError("illegal memory access"))
    end_by(RuntimeError("connection closed by peer"))
    assert log.read_text() == "RuntimeError: illegal memory access"
    end_by(InvalidInputError("spec.reward", "no verdicts"))
    assert log.read_text() == "InvalidInput: spec.reward: no verdicts"


def test_missing_termination_log_does_not_mask_the_error(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv(env.TERMINATION_LOG, raising=False)
    end_by(RuntimeError("out of memory"))
    monkeypatch.setenv(env.TERMINATION_LOG, "/nowhere/at/all")
    end_by(RuntimeError("out of memory"))
