"""Starts, watches and stops processes on this machine, like a kubelet does with containers.

Each process leads its own session, writes to a log file, and ends when this one does.
"""

import contextlib
import os
import re
import signal
import subprocess
import sys
import sysconfig
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

import psutil
from pydantic import ValidationError

from gvm_cli.records.process_record import Member, Record, is_running
from gvm_host.parent_end import end_with_this_process
from gvm_host.root_cause import is_consequence, last_line, root_cause
from gvm_runs.directory import replace_file

_VARIABLE = re.compile(r"\$(\$?)\(([\w.-]+)\)")
_LOG_TAIL_BYTES = 65536
_KILL_SECONDS = 5.0
_SHARED_MEMORY = Path("/dev/shm")


@dataclass(kw_only=True, slots=True)
class Process:
    """One running child."""

    name: str
    popen: subprocess.Popen[bytes]
    log: Path
    log_start: int = 0
    """Offset in the log at which the output of this process begins, in bytes."""
    segments: set[str] = field(default_factory=set)
    """Shared memory segments that it or its descendants have used."""
    _members: set[psutil.Process] = field(default_factory=set)

    def __post_init__(self) -> None:
        self._members = {psutil.Process(self.popen.pid)}

    @property
    def exit_code(self) -> int | None:
        """The exit code. None while the process runs, and negative if a signal ended it."""
        return self.popen.poll()

    def family(self) -> set[psutil.Process]:
        """The process and all its descendants that are still running.

        Descendants found by an earlier call are included even if their parent has ended: torchrun's workers have
        sessions of their own, and outlive a torchrun that was killed.
        """
        members: set[psutil.Process] = set()
        for member in self._members | self._session():
            if member not in members and is_running(member):
                with contextlib.suppress(psutil.NoSuchProcess):
                    members |= {member, *member.children(recursive=True)}
        self._members = members
        self.segments |= segments_used_by(members)
        return members

    def _session(self) -> set[psutil.Process]:
        members: set[psutil.Process] = set()
        for pid in () if self._is_recycled else psutil.pids():
            with contextlib.suppress(ProcessLookupError, psutil.NoSuchProcess):
                if os.getsid(pid) == self.popen.pid:
                    members.add(psutil.Process(pid))
        return members

    @property
    def _is_recycled(self) -> bool:
        """Whether its process ID now belongs to another process."""
        return self.popen.returncode is not None and psutil.pid_exists(self.popen.pid)

    def signal_group(self, number: signal.Signals) -> None:
        """Signal the process and its process group, without searching for descendants."""
        if not self._is_recycled:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(self.popen.pid, number)

    def last_lines(self) -> str:
        """The end of its log."""
        return "\n".join(self._log_tail(0).splitlines()[-20:])

    def end_in_words(self, cause: str = "") -> str:
        """One line that says how and why the process ended, and where its log is.

        Without a `cause`, the log is searched for one.
        """
        code = self.exit_code
        assert code is not None
        if code in (-signal.SIGKILL, -signal.SIGTERM):  # it could not log a reason; earlier errors are unrelated
            return f"{self.name} was stopped by {signal.Signals(-code).name}; see {self.log}"
        if not cause or is_consequence(cause):
            tail = self._log_tail(self.log_start)
            logged = root_cause(tail)
            cause = logged if logged and not is_consequence(logged) else cause or logged or last_line(tail)
        return f"{self.name} ended with exit code {code}{cause and f': {cause}'}; see {self.log}"

    def _log_tail(self, start: int) -> str:
        with self.log.open("rb") as file:
            file.seek(max(start, self.log.stat().st_size - _LOG_TAIL_BYTES))
            return file.read().decode(errors="replace")


def expand(command: Sequence[str], env: Mapping[str, str]) -> list[str]:
    """Replace $(VAR) as Kubernetes does in a container's command.

    Unknown variables are kept, and $$(VAR) becomes $(VAR).
    """
    return [_VARIABLE.sub(lambda m: m[0][1:] if m[1] else env.get(m[2], m[0]), part) for part in command]


_DEFAULTS = {
    "PYTHONUNBUFFERED": "1",  # so that output appears at once, and before the error that ends the process
    "CUDA_DEVICE_ORDER": "PCI_BUS_ID",  # so that CUDA numbers the GPUs as nvidia-smi does
}


def start(name: str, command: Sequence[str], env: Mapping[str, str], *, log: Path) -> Process:
    """Start a command; `python` is this interpreter. Output is appended to `log`.

    Raises:
        OSError: the command cannot be started.
    """
    argv = expand(command, env)
    if argv[0] == "python":
        argv[0] = sys.executable
    # FlashInfer runs ninja, which is beside this interpreter even if its environment is not activated.
    path = os.pathsep.join([os.environ.get("PATH", os.defpath), sysconfig.get_path("scripts")])
    log.parent.mkdir(parents=True, exist_ok=True)
    with log.open("ab") as out:
        log_start = out.tell()
        popen = subprocess.Popen(
            argv,
            env={**_DEFAULTS, **os.environ, "PATH": path, **env},
            stdin=subprocess.DEVNULL,
            stdout=out,
            stderr=subprocess.STDOUT,
            start_new_session=True,
            # A killed runner must not leave servers behind that use memory and ports.
            preexec_fn=end_with_this_process(),
        )
    return Process(name=name, popen=popen, log=log, log_start=log_start)


def stop(
    processes: Sequence[Process], *, grace_seconds: float = 15.0, is_hurried: Callable[[], bool] = lambda: False
) -> None:
    """Terminate all processes and their descendants.

    Kill them after `grace_seconds`, as soon as `is_hurried` returns True, or when an exception interrupts the wait.
    """
    members: set[psutil.Process] = set()
    try:
        members.update(member for process in processes for member in process.family())
        for process in processes:
            process.signal_group(signal.SIGTERM)
        deadline = time.monotonic() + grace_seconds
        while any(p.exit_code is None for p in processes) and time.monotonic() < deadline and not is_hurried():
            time.sleep(0.02)
    finally:
        members.update(member for process in processes for member in process.family())
        _kill(members)
        for process in processes:
            process.signal_group(signal.SIGKILL)
            process.popen.wait()
        _remove_unused(segment for process in processes for segment in process.segments)


def _kill(members: Iterable[psutil.Process]) -> None:
    """Kill processes, and wait until they are gone, so that their resources are free.

    Python's resource trackers come last: they remove the semaphores of dead processes, and then end.
    """
    left = [member for member in members if is_running(member)]
    trackers = [member for member in left if _is_resource_tracker(member)]
    for killed, awaited in ((set(left) - set(trackers), left), (set(trackers), trackers)):
        for member in killed:
            with contextlib.suppress(psutil.NoSuchProcess):
                member.kill()
        deadline = time.monotonic() + _KILL_SECONDS
        while any(map(is_running, awaited)) and time.monotonic() < deadline:
            time.sleep(0.01)


def _is_resource_tracker(member: psutil.Process) -> bool:
    with contextlib.suppress(psutil.Error):
        return "multiprocessing.resource_tracker" in " ".join(member.cmdline())
    return False


def resident_bytes(processes: Sequence[Process]) -> int:
    """Memory of the processes and their descendants, shared memory in proportion if the system reports it."""
    total = 0
    for process in processes:
        for member in process.family():
            with contextlib.suppress(psutil.NoSuchProcess, psutil.AccessDenied):
                memory = member.memory_full_info()
                total += getattr(memory, "pss", memory.rss)
    return total


def record(processes: Sequence[Process], path: Path) -> None:
    """Record processes and their shared memory, so that the next start can clean up after a crash."""
    entries = []
    for member in {member for process in processes for member in process.family()}:
        with contextlib.suppress(psutil.NoSuchProcess):
            entries.append(Member.from_process(member))
    segments = sorted({segment for process in processes for segment in process.segments})
    content = Record(runner=Member.from_process(psutil.Process()), processes=entries, segments=segments)
    replace_file(path, content.model_dump_json())


def end_recorded(path: Path) -> int:
    """Kill recorded processes that are still running. Returns their number, including descendants.

    If their runner is still there, the file is a copy from another run directory, and they are left alone.

    Raises:
        ValueError: the file was damaged. It is removed, and no process is killed.
    """
    if not path.exists():
        return 0
    try:
        recorded = Record.model_validate_json(path.read_bytes())
    except ValidationError as error:
        path.unlink()
        raise ValueError(
            f"{path}: is damaged, so processes left by a killed run may still be running; look with ps, and stop them"
        ) from error
    this_process, runner = psutil.Process(), recorded.runner and recorded.runner.live_process()
    left: set[psutil.Process] = set()
    for process in (entry.live_process() for entry in recorded.processes if runner in (None, this_process)):
        if process is not None:
            with contextlib.suppress(psutil.NoSuchProcess):
                left |= {process, *process.children(recursive=True)}
    left.discard(this_process)
    _kill(left)
    _remove_unused(recorded.segments)
    path.unlink()
    return len(left)


def segments_used_by(members: Iterable[psutil.Process]) -> set[str]:
    """Paths of the user's segments of shared memory that these processes have mapped."""
    return {path for member in members for path in _mapped_segments(member.pid) if _is_ours(Path(path))}


def _remove_unused(paths: Iterable[str]) -> None:
    """Remove the segments of shared memory that killed processes have left, except those that another has mapped."""
    left = {path for path in paths if Path(path).parent == _SHARED_MEMORY and _is_ours(Path(path))}
    if left:
        left -= {path for pid in psutil.pids() for path in _mapped_segments(pid)}
    for path in left:
        with contextlib.suppress(OSError):
            Path(path).unlink()


def _is_ours(path: Path) -> bool:
    with contextlib.suppress(OSError):
        return path.stat().st_uid == os.getuid()
    return False


def _mapped_segments(pid: int) -> Iterator[str]:
    """Mapped segments that still have a name."""
    with contextlib.suppress(OSError), Path(f"/proc/{pid}/maps").open(encoding="utf-8", errors="replace") as maps:
        for line in maps:
            _, separator, name = line.rstrip("\n").partition(f" {_SHARED_MEMORY}/")
            if separator and not name.endswith(" (deleted)"):
                yield f"{_SHARED_MEMORY}/{name}"
