"""Workers that are copies of one process which has imported the user's code.

A copy starts in milliseconds and shares that process's memory, so every piece of work can have its own: it may keep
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

from gvm_trainer.workers import serve
from gvm_trainer.workers.text import CallError
from gvm_trainer.workers.worker import Load, LostError, Worker

_NEWS = struct.Struct("qq")
"""Process ID and exit code of a copy that has ended."""
_FORK_SECONDS = 60.0
_EXIT_SECONDS = 5.0


class Forks:
    """Lends workers, at most `size` at a time. They are started when needed, and used again unless they failed.

    Args:
        prepare: imports what the workers need, in the process that is copied. Threads that it starts are not copied.
        load: see `Worker.load`. It runs in each copy, and its handler is a plain function.
        argument: of both.
        settings: see `Worker`.
    """

    def __init__(
        self, prepare: Callable[[Any], None], load: Load, argument: Any, *, size: int, **settings: Any
    ) -> None:
        self._prepare, self._load, self._argument, self._settings = prepare, load, argument, settings
        self.size, self._places = size, asyncio.Semaphore(size)
        self._starting = asyncio.Lock()
        self._original: _Original | None = None
        self._all: set[Worker] = set()
        self._idle: list[Worker] = []

    @asynccontextmanager
    async def lent(self, *, once: bool = False) -> AsyncIterator[Worker]:
        """A worker for this block. It is killed afterwards if the block raised an exception, or with `once`.

        Raises:
            ValueError: `prepare` or `load` raised it.
            CallError: the worker ended before it was ready.
        """
        async with self._places:
            while self._idle and not self._idle[-1].is_usable:
                await self._close(self._idle.pop())
            worker = self._idle.pop() if self._idle else await self._new()
            try:
                yield worker
            except BaseException:
                await self._close(worker)
                raise
            if once:
                await self._close(worker)
            else:
                self._idle.append(worker)

    async def close(self) -> None:
        """End all processes."""
        if self._original is not None:
            await self._original.close()  # with all its descendants
        await asyncio.gather(*map(self._close, list(self._all)))

    async def _new(self) -> Worker:
        async with self._starting:
            if self._original is None or not self._original.is_usable:
                if self._original is not None:
                    await self._original.close()
                self._original = _Original(**self._settings)
                await self._original.begin(self._prepare, self._argument)
            worker = _Copy(self._original, **self._settings)
            self._all.add(worker)
            await worker.until_started()
        try:
            await worker.load(self._load, self._argument)
        except BaseException:
            await self._close(worker)
            raise
        return worker

    async def _close(self, worker: Worker) -> None:
        self._all.discard(worker)
        await worker.close()


class _Original(Worker):
    """The process that is copied. It gets each copy's socket through `orders`, and answers with exit codes."""

    def __init__(self, **settings: Any) -> None:
        self.orders, theirs = socket.socketpair()
        self.orders.setblocking(False)
        with theirs:
            self._descriptor = theirs.fileno()
            super().__init__(pass_fds=[self._descriptor], **settings)
        self._codes: dict[int, int] = {}

    async def begin(self, prepare: Callable[[Any], None], argument: Any) -> None:
        try:
            await self.load(_load_original, self._descriptor, prepare, argument)
        except BaseException:
            await self.close()
            raise
        self._tasks.append(asyncio.create_task(self._serve()))

    async def close(self) -> None:
        await super().close()
        self.orders.close()

    def exit_code(self, pid: int) -> int | None:
        """Of a copy that has ended. It is given only once."""
        with suppress(OSError):
            while news := self.orders.recv(_NEWS.size):
                self._codes.update([_NEWS.unpack(news)])
        if pid in self._codes or self.is_usable:
            return self._codes.pop(pid, None)
        with suppress(psutil.NoSuchProcess):  # the copy may have outlived this process
            if psutil.Process(pid).status() != psutil.STATUS_ZOMBIE:
                return None
        return -signal.SIGKILL

    async def _serve(self) -> None:
        with suppress(CallError):  # it has ended, and is replaced when the next copy is needed
            await self.call(seconds=math.inf)


class _Copy(Worker):
    check_seconds = 0.5  # there are hundreds

    def __init__(self, original: _Original, **settings: Any) -> None:
        self._copied = _CopiedProcess(original)
        super().__init__(**settings)

    def _start(self, theirs: socket.socket, *_: Any, **__: Any) -> None:
        self._process: Any = self._copied
        with suppress(OSError):  # `until_started` then finds the connection closed
            socket.send_fds(self._copied.original.orders, [b"+"], [theirs.fileno()])

    async def until_started(self) -> None:
        self._socket.setblocking(False)
        with suppress(OSError):  # includes TimeoutError
            async with asyncio.timeout(_FORK_SECONDS):
                self._copied.pid = int.from_bytes(await asyncio.get_running_loop().sock_recv(self._socket, 8))
        if not self._copied.pid:
            await self.close()
            raise LostError("got no process; lower the concurrency, or give the learner more memory")

    async def close(self) -> None:
        self._end("was closed")
        with suppress(TimeoutError):
            async with asyncio.timeout(_EXIT_SECONDS):
                while self._copied.poll() is None:  # it is another process's child
                    await asyncio.sleep(0.01)


class _CopiedProcess:
    """What `Worker` uses of a `Popen`."""

    def __init__(self, original: _Original) -> None:
        self.original, self.pid = original, 0
        self._code: int | None = None

    def poll(self) -> int | None:
        if self._code is None:
            self._code = self.original.exit_code(self.pid) if self.pid else 1
        return self._code


def _load_original(descriptor: int, prepare: Callable[[Any], None], argument: Any) -> tuple[Callable[[], None], None]:
    os.set_inheritable(descriptor, False)
    prepare(argument)
    gc.freeze()  # a collection in a copy would write to every page
    return partial(_fork_on_order, socket.socket(fileno=descriptor)), None


def _fork_on_order(orders: socket.socket) -> None:
    """Fork for each socket that arrives. When the parent has gone, kill the copies, which may hang, and end."""

    def report(*_: object) -> None:
        with suppress(OSError):  # there are no more children
            while (ended := os.waitpid(-1, os.WNOHANG))[0]:
                orders.sendall(_NEWS.pack(ended[0], os.waitstatus_to_exitcode(ended[1])))

    signal.signal(signal.SIGCHLD, report)
    with suppress(ConnectionError):
        while descriptors := socket.recv_fds(orders, 1, 1)[1]:
            with suppress(OSError):  # the parent notices that the socket is closed
                if os.fork() == 0:
                    _be_copy(orders, descriptors[0])
            os.close(descriptors[0])
    for each in psutil.Process().children(recursive=True):
        with suppress(psutil.Error):
            each.kill()
    os._exit(0)


def _be_copy(orders: socket.socket, descriptor: int) -> None:
    try:
        signal.signal(signal.SIGCHLD, signal.SIG_DFL)
        orders.close()
        os.write(descriptor, os.getpid().to_bytes(8))
        serve.main(descriptor)
    finally:
        os._exit(1)
