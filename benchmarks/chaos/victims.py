"""Finds the processes of a run and sends them signals."""

import os
import signal
import time
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress

import psutil
from benchmarks.chaos.points import ALLOCATOR, ENGINE, RANK_0, RANK_1, ROLLOUT, TORCHRUN, VERIFIER, Blow

from gvm_cli.records.process_record import is_running

_SERVERS = ("benchmarks.chaos.server", "vllm.entrypoints")


def _words(process: psutil.Process) -> list[str]:
    """The command line of a process, also if it was forked and has overwritten its own."""
    return " ".join(process.cmdline()).split()


def _is_server(process: psutil.Process) -> bool:
    return any(word.startswith(_SERVERS) for word in _words(process))


def _is_rank(rank: str, process: psutil.Process) -> bool:
    command = _words(process)
    return "gvm_trainer" in command and (process.environ().get("RANK") == rank or f"RANK={rank}" in command)


def _is_below(process: psutil.Process, is_parent: Callable[[psutil.Process], bool]) -> bool:
    parent = process.parent()
    is_helper = any("resource_tracker" in word for word in _words(process))
    return parent is not None and is_parent(parent) and not is_helper


_SIGNS: dict[str, Callable[[psutil.Process], bool]] = {
    ROLLOUT: lambda process: _is_server(process) and not _is_below(process, _is_server),
    ENGINE: lambda process: _is_below(process, _is_server),
    ALLOCATOR: lambda process: "gvm_allocator" in _words(process),
    RANK_0: lambda process: _is_rank("0", process),
    RANK_1: lambda process: _is_rank("1", process),
    TORCHRUN: lambda process: "gvm_trainer.process.torchrun" in _words(process),
    VERIFIER: lambda process: _is_below(process, _SIGNS[RANK_0]),
}


def find(victim: str, runner: psutil.Process) -> psutil.Process | None:
    """The process with a role in the run, which may be the runner itself. None if it does not exist at the moment."""
    if victim not in _SIGNS:
        return runner if is_running(runner) else None
    for process in family(runner):
        with suppress(psutil.NoSuchProcess):
            if is_running(process) and _SIGNS[victim](process):
                return process
    return None


def family(runner: psutil.Process) -> list[psutil.Process]:
    """All descendants of the runner."""
    with suppress(psutil.NoSuchProcess):
        return runner.children(recursive=True)
    return []


def strike(blows: Sequence[Blow], runner: psutil.Process) -> list[Blow]:
    """Send the signals at their times, and continue frozen processes. Returns the signals that reached a process."""
    began = time.monotonic()
    met: dict[int, psutil.Process] = {}
    ends = [(blow.delay + blow.seconds, True, number) for number, blow in enumerate(blows) if blow.seconds]
    for at, is_end, number in sorted([(blow.delay, False, number) for number, blow in enumerate(blows)] + ends):
        time.sleep(max(0.0, began + at - time.monotonic()))
        process = met.get(number) if is_end else find(blows[number].victim, runner)
        if process is not None:
            with suppress(psutil.NoSuchProcess):
                process.send_signal(signal.SIGCONT if is_end else signal.Signals[blows[number].signal])
                met[number] = process
    return [blows[number] for number in sorted(met)]


def left_of(run_dir: str) -> Iterable[psutil.Process]:
    """Running processes that belong to the run directory, by their environment or their command line."""
    for process in psutil.process_iter():
        with suppress(psutil.Error):
            environment_and_args = "\n".join([*process.environ().values(), *process.cmdline()])
            if run_dir in environment_and_args and process.pid != os.getpid() and is_running(process):
                yield process
