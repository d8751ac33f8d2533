"""Processes that must not outlive the one that started them, even if that one was killed."""

import ctypes
import os
import signal
import sys
from collections.abc import Callable
from functools import partial

_PR_SET_PDEATHSIG = 1


def signal_at_parent_end(number: signal.Signals) -> Callable[[], object]:
    """A function that makes Linux send the signal to the process that calls it as soon as its parent has ended.

    It may be called between fork and exec, where little is safe: everything it needs is loaded beforehand. On other
    systems it does nothing.
    """
    if sys.platform != "linux":
        return lambda: None
    return partial(ctypes.CDLL(None).prctl, _PR_SET_PDEATHSIG, number)


def end_with_this_process() -> Callable[[], None]:
    """A `preexec_fn` with which the child gets SIGTERM when this process ends, even while the child is starting."""
    parent, request_signal = os.getpid(), signal_at_parent_end(signal.SIGTERM)

    def prepare() -> None:
        signal.signal(signal.SIGTERM, signal.SIG_DFL)  # until exec, the parent's handler would swallow it
        request_signal()
        if os.getppid() != parent:  # it ended before the request, so no signal will come
            os._exit(1)

    return prepare
