"""A server stops being ready when its engine hangs, and stays ready while that is merely busy."""

import asyncio
import os
import signal
import subprocess
import sys
from types import SimpleNamespace

import pytest

from gvm_vllm import engine_health
from gvm_vllm.engine_health import HUNG_SECONDS, EngineHealth


class Server:
    """The middleware around an engine that only answers while `answers` is set."""

    def __init__(self, monkeypatch, *, on_gpus=True):
        self.now, self.cpu_seconds, self.is_stopped = 0.0, 0.0, False
        self.answers, self.hung_up, self.bodies = asyncio.Event(), asyncio.Event(), []
        monkeypatch.setattr(engine_health, "time", SimpleNamespace(monotonic=lambda: self.now))
        monkeypatch.setattr(engine_health, "_engine_processes", lambda: (self.cpu_seconds, self.is_stopped))
        monkeypatch.setattr(engine_health.gpus, "are_given", lambda: on_gpus)
        self.app = EngineHealth(self.vllm)

    async def vllm(self, scope, receive, send):
        if scope["path"] != "/health":
            self.bodies.append((await receive())["body"])
            await self.answers.wait()
        await send({"type": "http.response.start", "status": 200})

    async def call(self, path):
        state = SimpleNamespace(engine_client=SimpleNamespace(get_weight_version=self.answers.wait))
        scope = {"type": "http", "path": path, "query_string": b"", "app": SimpleNamespace(state=state)}
        unread, sent = [{"type": "http.request", "body": b"shards"}], []

        async def receive():
            if unread:
                return unread.pop()
            await self.hung_up.wait()
            return {"type": "http.disconnect"}

        async def send(message):
            sent.append(message)

        await self.app(scope, receive, send)
        return sent[0]["status"]

    async def probe(self, seconds, *, cpu_share=0.0):
        """The statuses that a probe gets every five seconds."""
        statuses = []
        for _ in range(0, int(seconds), 5):
            for _ in range(3):
                await asyncio.sleep(0)
            self.now += 5
            self.cpu_seconds += 5 * cpu_share
            statuses.append(await self.call("/health"))
        return statuses


@pytest.mark.parametrize(("on_gpus", "cpu_share"), [(True, 0), (True, 1), (False, 0.001)])
def test_a_silent_engine_is_not_ready_until_it_answers_again(monkeypatch, on_gpus, cpu_share):
    async def story():
        server = Server(monkeypatch, on_gpus=on_gpus)
        assert set(await server.probe(HUNG_SECONDS + 5, cpu_share=cpu_share)) == {200}
        assert set(await server.probe(600, cpu_share=cpu_share)) == {503}
        server.answers.set()
        assert set(await server.probe(600)) == {200}

    asyncio.run(story())


def test_a_long_step_on_cpus_is_no_hang(monkeypatch):
    server = Server(monkeypatch, on_gpus=False)
    assert set(asyncio.run(server.probe(600, cpu_share=0.1))) == {200}


@pytest.mark.parametrize("end", ["the caller hangs up", "the engine is stopped"])
def test_a_server_is_ready_while_it_loads_weights_for_somebody(monkeypatch, end):
    async def story():
        server = Server(monkeypatch)
        loading = asyncio.create_task(server.call("/update_weights"))
        assert set(await server.probe(600)) == {200}
        if end == "the caller hangs up":
            server.hung_up.set()
        else:
            server.is_stopped = True
        assert (await server.probe(HUNG_SECONDS + 10))[-1] == 503
        server.answers.set()
        assert (await loading, server.bodies) == (200, [b"shards"])

    asyncio.run(story())


def test_the_call_with_which_a_sync_begins_does_not_excuse_a_silent_engine(monkeypatch):
    async def story():
        server = Server(monkeypatch)
        pausing = asyncio.create_task(server.call("/pause"))
        assert (await server.probe(HUNG_SECONDS + 10))[-1] == 503
        pausing.cancel()

    asyncio.run(story())


def test_the_engine_s_process_is_seen_to_compute_and_to_be_stopped():
    before, _ = engine_health._engine_processes()
    program = "import os, signal, time\nwhile time.process_time() < 0.1: pass\nos.kill(os.getpid(), signal.SIGSTOP)"
    with subprocess.Popen([sys.executable, "-IS", "-c", program]) as engine:
        os.waitpid(engine.pid, os.WUNTRACED)
        after, is_stopped = engine_health._engine_processes()
        engine.send_signal(signal.SIGKILL)
    assert is_stopped
    assert after - before > 0.05
