"""The final message of a learner, and the errors that a restart cannot fix.

The operator and the local runner show this message. If it names such an error, they do not restart the learner.
"""

import errno
import logging
import os
import sys
import traceback
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from types import TracebackType

from gvm_api import env
from gvm_api.errors import InvalidInputError, SpecError, SpecProblem
from gvm_api.load import one_line
from gvm_api.outages.errors import as_transient, with_causes
from gvm_api.progress import Progress
from gvm_api.trial import TRIAL, Check, as_line, refusal_line
from gvm_runs.disk.storage import StorageError
from gvm_tasks.workers.credentials import known_keys_masked

logger = logging.getLogger(__name__)

_SHARED_VOLUME_ERRORS = (errno.EIO, errno.ESTALE)

_LONGEST = 2000  # characters: the kubelet only keeps the last 4096 bytes, and the beginning matters most
_LONGEST_PART = 300  # of each text in a result: it keeps less if the pod has many containers


class ServerError(RuntimeError):
    """An error between the learner and a rollout server. Names the server and the cause."""


@contextmanager
def as_invalid_input() -> Iterator[None]:
    """Report a ValueError or OSError in the block as invalid input, because it reads model, data and reward.

    Failures of a network or a shared volume may be transient. They are raised unchanged, so that the learner restarts.
    """
    try:
        yield
    except InvalidInputError, StorageError:
        raise
    except (ValueError, OSError) as error:
        if _is_transient(error):
            raise
        raise InvalidInputError.wrapping(error) from error


def _is_transient(error: BaseException) -> bool:
    """Whether the error, or one that caused it, comes from a network, a server or a shared volume."""
    from huggingface_hub.errors import OfflineModeIsEnabled  # only errors need it

    causes = list(with_causes(error))
    if any(isinstance(cause, OfflineModeIsEnabled) for cause in causes):
        return False
    is_volume_error = any(isinstance(cause, OSError) and cause.errno in _SHARED_VOLUME_ERRORS for cause in causes)
    return is_volume_error or as_transient(error) is not None


@contextmanager
def termination_message() -> Iterator[None]:
    """Write the error that ends the block to the termination log, and raise it again."""
    try:
        yield
    except Exception as error:
        _write(_message(error), is_final=isinstance(error, InvalidInputError | StorageError))
        if isinstance(error, SpecError) and os.environ.get(TRIAL) == "doctor":
            refusal = SpecProblem(error.field, error.reason[:_LONGEST], error.fix[:_LONGEST])
            print(f"{refusal_line(refusal)}\n", end="", flush=True)  # in one write, because all ranks share the log
        raise


def print_traceback(kind: type[BaseException], error: BaseException, frames: TracebackType | None) -> None:
    """A `sys.excepthook` that masks keys, because the exception of a user's loss may be among the causes."""
    text = "".join(traceback.format_exception(kind, error, frames))
    print(known_keys_masked(text), end="", file=sys.stderr, flush=True)


def report_to_doctor(check: str, finding: str, remedy: str) -> None:
    """Under `gvm doctor`, fail a check that the learner will not get to."""
    if os.environ.get(TRIAL) == "doctor":
        print(as_line(Check(name=check, found=finding).failed(remedy)), flush=True)


def leave_stop_message(message: str, saved: Progress) -> None:
    """Tell the operator or `gvm run` where the run will resume. In a cluster, the allocator has been stopped too."""
    _write(f"{message}{env.SAVED_PROGRESS}{saved.model_dump_json(exclude_defaults=True)}", is_final=False)


def leave_result(last: Progress) -> None:
    """Make the last report the final message, from which the operator reads it even if the allocator is gone."""
    texts = {name: one_line(getattr(last, name), _LONGEST_PART) for name in ("message", "unjudged_message")}
    findings = tuple(finding.model_copy(update={"example": ""}) for finding in last.findings)
    shortened = last.model_copy(update={**texts, "findings": findings})
    short = shortened.model_dump_json(exclude_defaults=True, exclude={"troubles"})
    _write(f"{env.SUCCEEDED}{short}", is_final=True, longest=None)


def _message(error: Exception) -> str:
    text = " ".join(known_keys_masked(str(error)).split())
    if isinstance(error, InvalidInputError):
        return f"{env.INVALID_INPUT}{text}"
    if isinstance(error, ServerError):
        return f"{env.SERVER_ERROR}{text}"
    if isinstance(error, StorageError):
        return f"{env.STORAGE_UNUSABLE}{text}" if error.is_lasting else text
    return f"{type(error).__name__}: {text}" if text else type(error).__name__


def _write(message: str, *, is_final: bool, longest: int | None = _LONGEST) -> None:
    path = Path(os.environ.get(env.TERMINATION_LOG) or os.devnull)
    try:
        # The rank that fails first knows the reason. The others only notice that it is gone.
        earlier = path.read_text(errors="replace") if path.is_file() else ""
        if is_final or not earlier or earlier.startswith(env.STOPPED):
            path.write_text(message[:longest], encoding="utf-8")
    except OSError as error:
        logger.warning("%s cannot be written: %s", path, error)
