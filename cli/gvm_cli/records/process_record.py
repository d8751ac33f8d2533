"""The file in which `gvm run` lists its processes, by which others see whether it still runs."""

import contextlib
from pathlib import Path

import psutil
from pydantic import BaseModel, ValidationError

_CLOCK_SLACK_SECONDS = 2.0


def is_running(process: psutil.Process) -> bool:
    """Whether the process is still running. A new process with the same ID does not count."""
    with contextlib.suppress(psutil.NoSuchProcess):
        return process.is_running() and process.status() != psutil.STATUS_ZOMBIE
    return False


class Member(BaseModel):
    """A process, told apart from later ones with its ID."""

    pid: int
    create_time: float

    @classmethod
    def from_process(cls, process: psutil.Process) -> Member:
        """The entry for a process."""
        return cls(pid=process.pid, create_time=process.create_time())

    def live_process(self) -> psutil.Process | None:
        """The process, unless it has ended, or its ID now belongs to another one."""
        with contextlib.suppress(psutil.NoSuchProcess):
            process = psutil.Process(self.pid)
            # The kernel counts from the boot, and the clock may have been changed since.
            if abs(process.create_time() - self.create_time) < _CLOCK_SLACK_SECONDS and is_running(process):
                return process
        return None


class Record(BaseModel):
    """The content of the file."""

    runner: Member | None = None
    processes: list[Member]
    segments: list[str]


def runner_of(path: Path) -> psutil.Process | None:
    """The process that has written a record. None if it has ended, or if there is no readable record."""
    try:
        runner = Record.model_validate_json(path.read_bytes()).runner
    except FileNotFoundError, ValidationError:
        return None
    return runner.live_process() if runner else None
