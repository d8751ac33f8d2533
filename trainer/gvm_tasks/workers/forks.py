"""Workers that are forked from one process which has imported the user's code.

A child starts in milliseconds and shares that process's memory, so every piece of work can have its own: it may keep
state, use signals or block the interpreter, and killing it costs nothing else.
"""

import asyncio
import gc
import math
import os
import signal
import socket
import struct
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress
from functools import partial
from typing import Any

import psutil

from gvm_tasks.workers import serve
from gvm_tasks.workers.text import CallError
from gvm_tasks.workers.worker import Load, LostError, Worker

_EXIT_STATUS = struct.Struct("qq")
"""Process ID and exit code of a child that has ended."""
_FORK_SECONDS = 60.0
_EXIT_SECONDS = 5.0


class Forks:
    """Provides workers, at most `size` at a time. Each is used once, so no state passes from one use to the next.

    Args:
        prepare: imports what the workers need, in the process that is forked. Threads that it starts are not forked.
        load: see `Worker.load`. It runs in each child, and its handler is a plain function.
        argument: passed to both `prepare` and `load`.
        settings: see `Worker`.
    """

    def __init__(
        self, prepare: Callable[[Any], None], load: Load, argument: Any, *, size: int, **settings: Any
    ) -> None:
        self._prepare, self._load, self._argument, self._settings = prepare, load, argument, settings
        self.size, self._slots = size, asyncio.Semaphore(size)
        self._starting = asyncio.Lock()
        self._server: _ForkServer | None = None
        self._all: set[Worker] = set()

    @asynccontextmanager
    async def acquire(self) -> AsyncIterator[Worker]:
        """A worker for this block. It is killed afterwards.

        Raises:
            ValueError: `prepare` or `load` raised it.
            CallError: the worker ended before it was ready.
        """
        async with self._slots:
            worker = await self._new_worker()
            try:
                await worker.load(self._load, self._argument)
                yield worker
                await worker.finish()
            finally:
                await self._close(worker)

    async def close(self) -> None:
        """End all processes."""
        if self._server is not None:
            await self._server.close()  # with all its descendants
        await asyncio.gather(*map(self._close, list(self._all)))

    async def _new_worker(self) -> _ForkedWorker:
        async with self._starting:
            if self._server is None or not self._server.is_usable:
                if self._server is not None:
                    await self._server.close()
                self._server = _ForkServer(**self._settings)
                await self._server.begin(self._prepare, self._argument)
            worker = _ForkedWorker(self._server, **self._settings)
            self._all.add(worker)
            await worker.until_started()
            return worker

    async def _close(self, worker: Worker) -> None:
        self._all.discard(worker)
        await worker.close()


class _ForkServer(Worker):
    """The process that is forked. It gets each child's socket through `control`, and answers with exit codes."""

    def __init__(self, **settings: Any) -> None:
        self.control, theirs = socket.socketpair()
        self.control.setblocking(False)
        with theirs:
            self._descriptor = theirs.fileno()
            super().__init__(pass_fds=[self._descriptor], **settings)
        self._codes: dict[int, int] = {}

    async def begin(self, prepare: Callable[[Any], None], argument: Any) -> None:
        try:
            await self.load(_load_server, self._descriptor, prepare, argument)
        except BaseException:
            await self.close()
            raise
        self._tasks.append(asyncio.create_task(self._serve()))

    async def close(self) -> None:
        await super().close()
        self.control.close()

    def exit_code(self, pid: int) -> int | None:
        """The exit code of a child, or None while it runs. Each code is returned only once."""
        with suppress(OSError):
            while status := self.control.recv(_EXIT_STATUS.size):
                self._codes.update([_EXIT_STATUS.unpack(status)])
        if pid in self._codes or self.is_usable:
            return self._codes.pop(pid, None)
        with suppress(psutil.NoSuchProcess):  # the child may have outlived this process
            if psutil.Process(pid).status() != psutil.STATUS_ZOMBIE:
                return None
        return -signal.SIGKILL

    async def _serve(self) -> None:
        with suppress(CallError):  # it has ended, and is replaced when the next child is needed
            await self.call(seconds=math.inf)


class _ForkedWorker(Worker):
    check_seconds = 0.5  # there are hundreds

    def __init__(self, server: _ForkServer, **settings: Any) -> None:
        self._server, self._pid = server, 0
        self._code: int | None = None
        super().__init__(**settings)

    def _start(self, theirs: socket.socket, *_: Any, **__: Any) -> None:
        with suppress(OSError):  # `until_started` then finds the connection closed
            socket.send_fds(self._server.control, [b"+"], [theirs.fileno()])

    def _exit_code(self) -> int | None:
        if self._code is None:
            self._code = self._server.exit_code(self._pid) if self._pid else 1
        return self._code

    async def until_started(self) -> None:
        self._socket.setblocking(False)
        with suppress(OSError):  # includes TimeoutError
            async with asyncio.timeout(_FORK_SECONDS):
                self._pid = int.from_bytes(await asyncio.get_running_loop().sock_recv(self._socket, 8))
        if not self._pid:
            await self.close()
            raise LostError("got no process; lower the concurrency, or give the learner more memory")

    async def finish(self) -> None:
        """Let it end by itself. Killing it takes a search for its children, which would hold up all other work."""
        if self._writer is not None and self.is_usable and not self._calls:
            self._writer.transport.abort()
            await self._until_ended()

    async def close(self) -> None:
        self._terminate("was closed")
        await self._until_ended()

    async def _until_ended(self) -> None:
        with suppress(TimeoutError):
            async with asyncio.timeout(_EXIT_SECONDS):
                while self._exit_code() is None:  # it is another process's child
                    await asyncio.sleep(0.01)


def _load_server(descriptor: int, prepare: Callable[[Any], None], argument: Any) -> tuple[Callable[[], None], None]:
    os.set_inheritable(descriptor, False)
    prepare(argument)
    gc.freeze()  # a collection in a child would write to every page
    return partial(_serve_forks, socket.socket(fileno=descriptor)), None


def _serve_forks(control: socket.socket) -> None:
    """Fork for each socket that arrives. When the parent has gone, kill the children, which may hang, and end."""

    def report(*_: object) -> None:
        with suppress(OSError):  # there are no more children
            while (ended := os.waitpid(-1, os.WNOHANG))[0]:
                control.sendall(_EXIT_STATUS.pack(ended[0], os.waitstatus_to_exitcode(ended[1])))

    signal.signal(signal.SIGCHLD, report)
    with suppress(ConnectionError):
        while descriptors := socket.recv_fds(control, 1, 1)[1]:
            with suppress(OSError):  # the parent notices that the socket is closed
                if os.fork() == 0:
                    _run_child(control, descriptors[0])
            os.close(descriptors[0])
    serve.exit_with_children()


def _run_child(control: socket.socket, descriptor: int) -> None:
    try:
        signal.signal(signal.SIGCHLD, signal.SIG_DFL)
        control.close()
        os.write(descriptor, os.getpid().to_bytes(8))
        serve.main(descriptor)
    finally:
        os._exit(1)
