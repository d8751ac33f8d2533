"""The learner's progress, read from allocators: small HTTP servers here.

there        the progress, asked for with the job's token
not yet      the learner has said nothing: it starts
not there    refused · another answer than progress · slow · nobody listens: an unknown, no error
many         no more than 32 requests at a time
"""

import asyncio
import json
import time
from collections.abc import Callable, Coroutine
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Event, Lock
from typing import Any

import pytest

from gvm_api.progress import Progress
from gvm_operator.clients.progress import ProgressReader


class Allocator(ThreadingHTTPServer):
    """Answers every GET with the same, and counts how many it had at a time."""

    daemon_threads = True
    request_queue_size = 128

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.content: bytes = b"{}"
        self.code = 200
        self.headers: dict[str, str] = {}
        self.seconds = 0.0
        self.asked: list[tuple[str, str | None]] = []
        self.num_now = self.most = 0
        self.lock = Lock()
        self.was_asked, self.may_answer = Event(), Event()
        self.may_answer.set()


class Handler(BaseHTTPRequestHandler):
    server: Allocator

    def do_GET(self) -> None:
        server = self.server
        with server.lock:
            server.asked.append((self.path, self.headers.get("Authorization")))
            server.num_now += 1
            server.most = max(server.most, server.num_now)
        server.was_asked.set()
        server.may_answer.wait(60)
        time.sleep(server.seconds)
        with server.lock:
            server.num_now -= 1
        self.send_response(server.code)
        self.send_header("Content-Length", str(len(server.content)))
        for name, value in server.headers.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(server.content)

    def log_message(self, *_: Any) -> None:
        """Not on the tests' output."""


@pytest.fixture
def allocator(serve: Callable[[Allocator], Allocator]) -> Allocator:
    return serve(Allocator())


def read(allocator: Allocator) -> Progress | str:
    return run(allocator, lambda reader: reader.read("ml", "a", "t0k3n"))


def run(allocator: Allocator, call: Callable[[ProgressReader], Coroutine[Any, Any, Any]]) -> Any:
    async def scene() -> Any:
        reader = ProgressReader(f"http://127.0.0.1:{allocator.server_port}/{{namespace}}/{{name}}")
        try:
            return await call(reader)
        finally:
            await reader.close()

    return asyncio.run(scene())


def test_progress_is_requested_with_the_job_token_and_returned_unchanged(allocator: Allocator) -> None:
    said = {"phase": "Running", "iteration": 3, "maxIterations": 20, "acceptRate": 0.25, "stage": "pilot"}
    allocator.content = json.dumps(said).encode()
    assert read(allocator) == Progress(phase="Running", iteration=3, max_iterations=20, accept_rate=0.25, stage="pilot")
    assert allocator.asked == [("/ml/a/v1/jobs/a/progress", "Bearer t0k3n")]


@pytest.mark.parametrize("code", [301, 401, 500, 503])
def test_http_error_is_reported_with_its_status(allocator: Allocator, code: int) -> None:
    allocator.code, allocator.content = code, b'{"phase": "Running"}'
    assert read(allocator).startswith(f"HTTP {code}")


def test_a_learner_that_has_not_registered_its_job_is_starting(allocator: Allocator) -> None:
    allocator.code, allocator.headers = 404, {"Gvm-Reason": "NotRegistered"}
    assert read(allocator) == Progress(phase="Starting")


def test_unrelated_404_is_reported_as_an_error(allocator: Allocator) -> None:
    allocator.code, allocator.content = 404, b"<html>no such page</html>"
    assert read(allocator) == "HTTP 404"


@pytest.mark.parametrize(
    "content",
    [b"", b"<html>", b"null", b"[]", b"{}", b'{"phase": "Dancing"}', b'{"phase": "Running", "step": -1}', b"\xff"],
)
def test_malformed_progress_is_reported_as_an_error(allocator: Allocator, content: bytes) -> None:
    allocator.content = content
    assert read(allocator).startswith("its answer is not a report")


def test_non_finite_figures_are_preserved(allocator: Allocator) -> None:
    allocator.content = b'{"phase": "Running", "accuracy": "NaN", "realisedVarianceReduction": "-Infinity"}'
    progress = read(allocator)
    assert not isinstance(progress, str), progress
    assert progress.accuracy != progress.accuracy
    assert progress.realised_variance_reduction == float("-inf")


def test_refused_connection_is_reported_as_an_error() -> None:
    gone = Allocator()
    gone.server_close()
    assert read(gone).startswith("ConnectError: ")


def test_slow_allocator_times_out_after_three_seconds(allocator: Allocator, monkeypatch: pytest.MonkeyPatch) -> None:
    """On a clock that stands still unless the test moves it."""
    allocator.content, now = b'{"phase": "Running"}', [0.0]

    async def scene(reader: ProgressReader) -> Progress | str:
        monkeypatch.setattr(asyncio.get_running_loop(), "time", lambda: now[0])
        reading = asyncio.create_task(reader.read("ml", "a", "t0k3n"))
        assert await asyncio.to_thread(allocator.was_asked.wait, 60)
        now[0] = 2.9
        await asyncio.to_thread(time.sleep, 0.1)
        assert not reading.done()
        now[0] = 3.1
        await asyncio.to_thread(time.sleep, 0.1)
        allocator.may_answer.set()
        return await reading

    allocator.may_answer.clear()
    assert run(allocator, scene) == "ReadTimeout"


def test_many_allocators_are_asked_at_once_but_no_more_than_32(allocator: Allocator) -> None:
    allocator.content, allocator.seconds = b'{"phase": "Running"}', 0.1

    async def all_of_them(reader: ProgressReader) -> list[Progress | str]:
        return await asyncio.gather(*(reader.read("ml", f"job-{n}", "t") for n in range(80)))

    assert run(allocator, all_of_them) == [Progress(phase="Running")] * 80
    assert 1 < allocator.most <= 32
    assert len({path for path, _ in allocator.asked}) == 80
