"""A worker process, as its parent sees it."""

import asyncio
import io
import itertools
import json
import os
import pickle
import resource
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from typing import IO, Any, NamedTuple

import psutil

from gvm_api.outages import Transient
from gvm_tasks.workers.credentials import safe_to_record, secrets
from gvm_tasks.workers.serve import SIZE_BYTES, Reply
from gvm_tasks.workers.text import CallError, Cause, UserCodeError, took_longer

Load = Callable[..., tuple[Callable[..., Any], Any]]
"""Runs in the new process. Returns the handler of its calls, and what the parent should know about it."""

_BOOTSTRAP = "import sys; sys.path[:] = sys.argv[2:]; from gvm_tasks.workers.serve import main; main(int(sys.argv[1]))"
_LOADING_SECONDS = 900.0
_GRACE_SECONDS = 1.0
"""Extra time in which an async handler can report a timeout itself, so that its other calls survive."""
_MAX_REPLY_BYTES = 256 * 2**20
_OUTPUT_BYTES = 2**20
"""What a process may print per minute."""


class LostError(CallError):
    """The process ended during a call. If `num_concurrent` is above 1, another call may be the cause."""

    num_concurrent = 1


class LoadError(UserCodeError):
    """The handler cannot be loaded. `failure` says whether the cause is transient."""

    def __init__(self, reply: Reply) -> None:
        super().__init__(*(safe_to_record(str(part)) for part in (reply.field, reply.failure, reply.fix)))
        self.failure = _error_of(reply)

    @property
    def cause(self) -> Cause | None:
        """The cause that the worker reported."""
        return self.failure.cause


class _Call(NamedTuple):
    reply: asyncio.Future[Reply]
    sent: float
    seconds: float


class Worker:
    """A new interpreter that shares no threads, memory or imports with its parent.

    A plain handler takes one call at a time, in the main thread. An async one takes any number. The process is killed
    if it neither answers nor reports a timeout, or uses more than `memory_gib`.

    Example:
        worker = Worker(name="judge", environment=credentials.environment(), memory_gib=4)
        await worker.load(load_judge, "rewards:judge")
        await worker.call("It is 5.", "5", seconds=5)
    """

    check_seconds = 0.1
    """How often its time limits and its memory are checked."""

    def __init__(
        self,
        *,
        name: str,
        environment: Mapping[str, str],
        memory_gib: float,
        memory_field: str = "reward.workerMemoryGib",
        pass_fds: Sequence[int] = (),
    ) -> None:
        self._socket, theirs = socket.socketpair()
        with theirs:
            self._start(theirs, name, environment, pass_fds)
        self._memory_gib, self._memory_field = memory_gib, memory_field
        self._calls: dict[int, _Call] = {}
        self._numbers = itertools.count(1)
        self._last_reply = 0.0
        self._is_stuck = False
        self._tasks: list[asyncio.Task[None]] = []
        self._writer: asyncio.StreamWriter | None = None
        self.is_concurrent = False
        self.ended = asyncio.Event()

    @property
    def is_usable(self) -> bool:
        """Whether it takes further calls."""
        return not (self.ended.is_set() or self._is_stuck)

    async def load(self, load: Load, *arguments: Any) -> Any:
        """Call `load` in the process, and return the second of its results.

        Raises:
            LoadError: `load` raised a ValueError.
            LostError: the process ended.
        """
        reader, self._writer = await asyncio.open_connection(sock=self._socket)
        self._tasks = [asyncio.create_task(self._read(reader)), asyncio.create_task(self._monitor())]
        reply = await self._request(0, (load, arguments), _LOADING_SECONDS)
        if reply.failure:
            raise LoadError(reply)
        self.is_concurrent, info = reply.result
        return info

    async def call(self, *arguments: Any, seconds: float) -> Any:
        """The handler's result for these arguments, as JSON has it. Raises CallError if there is none in time."""
        number = next(self._numbers)
        reply = await self._request(number, (number, arguments, seconds), seconds)
        if reply.failure:
            raise _error_of(reply)
        return reply.result

    async def close(self) -> None:
        """End the process, and pass on the rest of its output."""
        self._terminate("was closed")
        await asyncio.to_thread(self._process.wait)
        await asyncio.to_thread(self._output.join, 1.0)  # a process that it left behind may hold the pipe

    def _start(self, theirs: socket.socket, name: str, environment: Mapping[str, str], pass_fds: Sequence[int]) -> None:
        self._process = subprocess.Popen(
            [sys.executable, "-u", "-c", _BOOTSTRAP, str(theirs.fileno()), *map(str, sys.path)],
            env=environment,
            pass_fds=[theirs.fileno(), *pass_fds],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            # torchrun signals a rank's whole process group, but a learner that is stopping may still need verdicts.
            process_group=0 if "TORCHELASTIC_RUN_ID" in os.environ else None,
        )
        self._pid = self._process.pid
        self._output = threading.Thread(target=forward, args=(self._process.stdout, name), daemon=True)
        self._output.start()

    def _exit_code(self) -> int | None:
        return self._process.poll()

    async def _request(self, number: int, message: object, seconds: float) -> Reply:
        if self._writer is None or self.ended.is_set():
            raise LostError("lost its worker")
        self._writer.write(pickle.dumps(message))
        call = self._calls[number] = _Call(asyncio.get_running_loop().create_future(), time.monotonic(), seconds)
        try:
            return await call.reply
        except asyncio.CancelledError:
            if not self.is_concurrent:
                self._terminate("was cancelled")
            raise

    async def _read(self, reader: asyncio.StreamReader) -> None:
        try:
            while True:
                size = int.from_bytes(await reader.readexactly(SIZE_BYTES))
                if size > _MAX_REPLY_BYTES:
                    raise ValueError(size)
                reply = Reply(*json.loads(await reader.readexactly(size)))
                self._last_reply = time.monotonic()
                self._is_stuck |= reply.is_stuck
                if not (waiting := self._calls.pop(reply.number).reply).done():
                    waiting.set_result(reply._replace(failure=reply.failure and safe_to_record(str(reply.failure))))
        except asyncio.IncompleteReadError, ConnectionError:
            self._is_stuck = True  # `_monitor` finds out why
        except ValueError, TypeError, KeyError, RecursionError:
            self._terminate(f"sent a reply that is malformed, or has more than {_MAX_REPLY_BYTES // 2**20} MiB")

    async def _monitor(self) -> None:
        while True:
            await asyncio.sleep(self.check_seconds)
            # A call may wait behind others that block the process, so it is overdue only if none of them is answered.
            now = time.monotonic() - _GRACE_SECONDS * self.is_concurrent
            overdue = [c for c in self._calls.values() if now > max(c.sent, self._last_reply) + c.seconds]
            if (code := self._exit_code()) is not None:
                self._terminate(f"crashed its worker with exit code {code}")
            elif overdue:
                self._terminate(took_longer(overdue[0].seconds), is_timeout=True)
            elif resident_bytes(self._pid) > self._memory_gib * 2**30:
                self._terminate(f"used more than the {self._memory_gib:g} GiB of {self._memory_field}")
            elif self._is_stuck and not self._calls:
                self._terminate("was replaced")

    def _terminate(self, why: str, *, is_timeout: bool = False) -> None:
        if self.ended.is_set():
            return
        self.ended.set()
        if self._exit_code() is None:
            _kill_with_children(self._pid)
        for task in self._tasks:
            task.cancel()
        if self._writer is None:
            self._socket.close()
        else:
            self._writer.transport.abort()
        for call in self._calls.values():
            if not call.reply.done():
                error = LostError(why, is_timeout=is_timeout)
                error.num_concurrent = len(self._calls)
                call.reply.set_exception(error)


def _error_of(reply: Reply) -> CallError:
    transient = None if reply.transient is None else Transient(*reply.transient)
    cause = None if reply.cause is None else Cause(*reply.cause)
    traceback = safe_to_record(str(reply.traceback))  # this process knows more keys than the worker
    return CallError(reply.failure, is_timeout=reply.is_timeout, transient=transient, cause=cause, traceback=traceback)


def forward(pipe: IO[bytes], name: str) -> None:
    """Copy what a process prints to the log, without keys and up to a limit, until the pipe is closed."""
    hidden, begun, num_bytes = secrets(), time.monotonic(), 0
    with pipe, suppress(OSError), open(2, "w", encoding="utf-8", buffering=1, closefd=False) as log:
        while data := pipe.readline(_OUTPUT_BYTES):
            if time.monotonic() > begun + 60:
                begun, num_bytes = time.monotonic(), 0
            if num_bytes <= _OUTPUT_BYTES:
                num_bytes += len(data)
                too_much = f"{name} prints more than 1 MiB a minute; the rest of this minute is left out\n"
                text = data.decode(errors="replace")
                log.write(safe_to_record(text, hidden) if num_bytes <= _OUTPUT_BYTES else too_much)


def resident_bytes(pid: int) -> int:
    """Memory used by a process alone. 0 if the system does not report it, or if the process has ended."""
    with suppress(OSError, ValueError), io.FileIO(f"/proc/{pid}/statm") as file:  # faster than pathlib
        _, resident, shared, *_ = map(int, file.read(256).split())
        return (resident - shared) * resource.getpagesize()
    return 0


def _kill_with_children(pid: int) -> None:
    with suppress(psutil.NoSuchProcess):
        process = psutil.Process(pid)
        for member in [process, *process.children(recursive=True)]:
            with suppress(psutil.Error):
                member.kill()
