"""The code that runs inside a worker process: it loads a handler, and answers calls until the connection ends.

Replies are JSON, because unpickling them would run what users' code has put there, with the parent's keys.
"""

import asyncio
import inspect
import json
import multiprocessing
import os
import pickle
import signal
import socket
import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path
from typing import Any, NamedTuple, NoReturn

import psutil

from gvm_api.errors import SpecError
from gvm_api.outages import as_transient
from gvm_tasks.workers.credentials import safe_to_record
from gvm_tasks.workers.text import CallError, Cause, UserCodeError, raised, took_longer, traceback_of

SIZE_BYTES = 8
"""Length of the size prefix before each reply."""

_PAUSE_SECONDS = 0.001
_THREADS = ThreadPoolExecutor(max_workers=4096)
_in_threads: set[asyncio.Task[Any] | None] = set()
_needs_main_thread = threading.Event()


class Reply(NamedTuple):
    """The answer to the call with this number. Number 0 is the loading of the handler."""

    number: int
    result: Any = None
    failure: str = ""
    is_timeout: bool = False
    is_stuck: bool = False
    """Whether the call goes on in a thread, which only the end of the process can stop."""
    transient: tuple[int, float] | None = None
    """The fields of `CallError.transient`."""
    cause: Cause | None = None
    field: str = ""
    """With `failure` and `fix`, the parts of the SpecError for which the handler cannot be loaded."""
    fix: str = ""
    traceback: str = ""


async def in_thread(function: Callable[..., Any], *arguments: Any) -> Any:
    """Let an async handler call a plain function, with a thread for each call.

    Once a thread has tried to handle a signal, as math-verify does for its time limit, calls run in the main thread.
    Python allows it only there, and many functions would take the error for a wrong answer.
    """
    if not _needs_main_thread.is_set():
        call, task = asyncio.wrap_future(_THREADS.submit(function, *arguments)), asyncio.current_task()
        _in_threads.add(task)
        try:
            await asyncio.wait([call])
        finally:
            _in_threads.discard(task)
        if not _needs_main_thread.is_set():
            return call.result()
        call.exception()  # it does not count
    return function(*arguments)


def main(descriptor: int) -> None:
    """Serve the socket with this descriptor."""
    os.set_inheritable(descriptor, False)
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # Ctrl-C reaches the parent too, which ends its workers
    with suppress(OSError):  # only Linux has this: if memory runs out, the system ends the worker before the learner
        Path("/proc/self/oom_score_adj").write_text("1000")
    # Rewards often limit their time with a Process that runs an inner function, which only a fork can do.
    multiprocessing.set_start_method("fork", force=True)
    connection = _Connection(descriptor)
    load, arguments = connection.receive()
    try:
        handler, info = load(*arguments)
    except ValueError as error:
        cause = error.cause if isinstance(error, UserCodeError) else None
        field, reason, fix = map(safe_to_record, SpecError.wrapping(error).args)
        connection.send(Reply(0, failure=reason, transient=as_transient(error), cause=cause, field=field, fix=fix))
        return
    is_concurrent = inspect.iscoroutinefunction(handler)
    connection.send(Reply(0, (is_concurrent, info)))
    if is_concurrent:
        asyncio.run(_serve_concurrently(connection, handler))
    while True:  # outside any event loop, because a plain function may call asyncio.run
        number, arguments, _ = connection.receive()
        try:
            reply = Reply(number, handler(*arguments))
        except BaseException as error:  # noqa: BLE001 - users' code may raise anything
            reply = _failure_reply(number, error)
        connection.send(reply)


def exit_with_children() -> NoReturn:
    """Kill all descendants of this process, and end it."""
    with suppress(ChildProcessError):  # there are none, so the search through all processes is spared
        os.waitpid(-1, os.WNOHANG)
        for child in psutil.Process().children(recursive=True):
            with suppress(psutil.Error):
                child.kill()
    os._exit(0)


class _Connection:
    def __init__(self, descriptor: int) -> None:
        self._socket, self._process = socket.socket(fileno=descriptor), os.getpid()
        self._socket.setblocking(True)
        self._reader = self._socket.makefile("rb")

    def receive(self) -> Any:
        try:
            return pickle.load(self._reader)
        except EOFError, OSError, pickle.UnpicklingError:
            exit_with_children()  # threads of users' code must not keep this process alive

    def send(self, reply: Reply) -> None:
        if os.getpid() != self._process:
            os._exit(0)  # a copy that the function forked would go on as a second worker
        try:
            data = json.dumps(reply).encode()
        except Exception as error:  # noqa: BLE001 - a user's object may raise anything
            data = json.dumps(_failure_reply(reply.number, error)).encode()
        self._socket.sendall(len(data).to_bytes(SIZE_BYTES) + data)


async def _serve_concurrently(connection: _Connection, handler: Callable[..., Any]) -> None:
    _notice_signals_in_threads()
    loop, reading = asyncio.get_running_loop(), ThreadPoolExecutor(max_workers=1)
    loop.set_default_executor(_THREADS)  # for asyncio.to_thread, which otherwise has a few threads only
    running: set[asyncio.Task[None]] = set()

    async def answer(number: int, arguments: tuple[Any, ...], seconds: float) -> None:
        task = asyncio.current_task()
        assert task is not None

        def time_out() -> None:
            running.discard(task)
            connection.send(Reply(number, None, took_longer(seconds), is_timeout=True, is_stuck=task in _in_threads))
            task.cancel()

        timer = loop.call_later(seconds, time_out)  # asyncio.timeout would wait for a call that ignores cancellation
        try:
            reply = Reply(number, await handler(*arguments))
        except BaseException as error:  # noqa: BLE001 - users' code may raise anything
            reply = _failure_reply(number, error)
        timer.cancel()
        if task in running:
            running.discard(task)
            connection.send(reply)

    while True:
        running.add(asyncio.create_task(answer(*await loop.run_in_executor(reading, connection.receive))))
        await asyncio.sleep(0)
        if running:  # begun calls go first, or they would time out while hundreds of others build their clients
            await asyncio.sleep(_PAUSE_SECONDS)


def _failure_reply(number: int, error: BaseException) -> Reply:
    is_timeout = isinstance(error, CallError) and error.is_timeout
    transient = error.transient if isinstance(error, CallError) else as_transient(error)
    cause = error.cause if isinstance(error, CallError) else Cause("exception", type(error).__name__)
    return Reply(
        number,
        failure=raised(error),
        is_timeout=is_timeout,
        transient=transient,
        cause=cause,
        traceback=traceback_of(error),
    )


def _notice_signals_in_threads() -> None:
    install = signal.signal

    def noticed(*arguments: Any) -> Any:
        if threading.current_thread() is not threading.main_thread():
            _needs_main_thread.set()
        return install(*arguments)

    signal.signal = noticed  # type: ignore[assignment]  # it passes its arguments on
