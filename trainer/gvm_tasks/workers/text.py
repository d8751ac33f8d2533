"""Turns the messages and exceptions of users' code into one line that is safe to show and to record."""

from http import HTTPStatus
from traceback import format_exception
from typing import Literal, NamedTuple

from gvm_api.errors import SpecError
from gvm_api.outages import Transient
from gvm_tasks.workers.credentials import safe_to_record, secrets

_MAX_CHARACTERS = 300  # characters; an exception may quote a whole response
_MAX_TRACEBACK_LINES = 200


class Cause(NamedTuple):
    """Why the user's code gave no result, for programs. `name` is that of the exception, module or column."""

    kind: Literal["exception", "missing_module", "missing_column", "no_value"]
    name: str = ""


class UserCodeError(SpecError):
    """Loading or trying the user's code has failed. `__cause__` is the original exception."""

    @property
    def cause(self) -> Cause | None:
        """The kind of the original exception."""
        if isinstance(self.__cause__, ModuleNotFoundError):
            return Cause("missing_module", self.__cause__.name or line(str(self.__cause__)))
        return Cause("exception", type(self.__cause__).__name__)


class CallError(Exception):
    """A call has no result. The message continues a sentence that starts with the name of what was called."""

    def __init__(
        self,
        message: str,
        *,
        is_timeout: bool = False,
        transient: Transient | None = None,
        cause: Cause | None = None,
        traceback: str = "",
    ) -> None:
        super().__init__(message)
        self.cause = cause
        self.traceback = traceback
        """The traceback of the exception in the user's code, if there was one."""
        self.is_timeout = is_timeout
        self.transient = transient
        """Set if a network or a server was the cause, so that another attempt may succeed."""
        self.is_isolated = False
        """Whether other calls are known to have worked meanwhile. `Service.call` finds that out."""
        self.is_proved = False
        """Whether the call is also known to work for the same prompt with another response."""

    def note_control(self, *, has_worked: bool) -> None:
        """Note whether another response to the same prompt has worked. A judge may be down for some prompts only."""
        self.is_isolated = has_worked
        self.is_proved = self.is_due_to_response

    @property
    def is_due_to_response(self) -> bool:
        """Whether the response is at fault, and not an outage, the network, a busy server or the job."""
        return self.is_isolated and self.may_be_due_to_response

    @property
    def may_be_due_to_response(self) -> bool:
        """Whether a response can cause this kind of failure."""
        if self.cause is not None and self.cause.kind != "exception":
            return False
        if self.transient is None or self.is_timeout:
            return True
        return self.transient.status == HTTPStatus.INTERNAL_SERVER_ERROR and not self.transient.is_throttled


def line(text: str) -> str:
    """The beginning of a text, without control characters and keys."""
    begun = safe_to_record(text[: 100 * _MAX_CHARACTERS])[: 10 * _MAX_CHARACTERS]  # all of it may be megabytes
    shown = " ".join("".join(c if c.isprintable() else " " for c in begun).split())
    return shown if len(shown) <= _MAX_CHARACTERS else f"{shown[: _MAX_CHARACTERS - 1]}…"


def raised(error: BaseException) -> str:
    """An exception as in "raised KeyError: 'answer'"."""
    text = str(error)
    return line(text if isinstance(error, CallError) else f"raised {type(error).__name__}{text and ': '}{text}")


def traceback_of(error: BaseException) -> str:
    """The end of an exception's traceback, without control characters and keys. Empty for our own complaints."""
    if isinstance(error, CallError):
        return error.traceback
    rows = "".join(format_exception(error)).splitlines()[-_MAX_TRACEBACK_LINES:]
    hidden = secrets()
    masked = (safe_to_record(row[: 10 * _MAX_CHARACTERS], hidden)[:_MAX_CHARACTERS] for row in rows)
    return "\n".join("".join(c if c.isprintable() else " " for c in row) for row in masked)


def took_longer(seconds: float) -> str:
    """The message of a timeout."""
    return f"took longer than {seconds:g} s"
