"""Lets signals end a local run, without leaving any of its processes behind."""

import signal
import sys
from functools import partial

from gvm_cli.run.local import LocalRun


def end_on_signals(local: LocalRun) -> None:
    """From now on SIGINT raises KeyboardInterrupt, and SIGTERM and SIGHUP raise SystemExit."""
    # Shells start background jobs with SIGINT ignored, but whoever sends it to a run wants it to stop.
    ending = [signal.SIGINT, signal.SIGTERM]
    if signal.getsignal(signal.SIGHUP) is not signal.SIG_IGN:  # without nohup, a closed terminal ends the run
        ending.append(signal.SIGHUP)
    for number in ending:
        signal.signal(number, partial(_end, local))


def _end(local: LocalRun, number: int, _: object) -> None:
    """End the run. While it stops its processes, an exception could leave some behind, so it is only told to hurry."""
    if number == signal.SIGHUP:
        signal.signal(signal.SIGHUP, signal.SIG_IGN)  # the shell and the kernel both send it
    if local.is_stopping:
        local.is_hurried = True
    elif number == signal.SIGINT:
        raise KeyboardInterrupt
    else:
        sys.exit(128 + number)
