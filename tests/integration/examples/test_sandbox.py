"""examples/sandbox with agent-sandbox's real client in real workers. API server, controller and pods are stand-ins."""

import asyncio
import json
import logging
import shlex
import threading
from contextlib import AsyncExitStack
from datetime import UTC, datetime, timedelta
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import psutil
import pytest
from scripted_episodes import Scripted, call, prompt_of, spec_with, tokenizer_with

from gvm_api.load import load_job
from gvm_api.outages import policy
from gvm_tasks.environments.choice import open_environment
from gvm_tasks.rewards.response_text import ResponseText
from gvm_tasks.rewards.verifier import Verdict
from gvm_tasks.workers.services import Services

ROOT = Path(__file__).parents[3]
READY = {"conditions": [{"type": "Ready", "status": "True"}], "sandbox": {"name": "box"}, "podIPs": ["127.0.0.1"]}


class Cluster(BaseHTTPRequestHandler):
    """`server.claims` has the existing claims. `server.faults` names what happens to the next request of a kind."""

    def do_POST(self):
        body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        if self.path.endswith("/execute"):
            self.execute(shlex.split(body["command"])[-1])
        elif self.server.faults.pop("create", ""):
            self.reply({"kind": "Status", "message": "exceeded quota: sandboxes"}, 403)
        else:
            self.server.claims[body["metadata"]["name"]] = body["spec"]
            self.server.num_created += 1
            self.reply(body, 201)

    def execute(self, code):
        fault = self.server.faults.pop("execute", "")
        if fault == "the worker is killed":
            for process in psutil.Process().children(recursive=True):
                if self.client_address in [tuple(each.laddr) for each in process.net_connections("tcp")]:
                    process.kill()
        if not fault:  # otherwise the connection is closed without a reply
            self.reply({"stdout": {"print(2 * 3)": "6\n"}[code], "stderr": "", "exit_code": 0})

    def do_GET(self):
        found = {"metadata": {"name": "box", "resourceVersion": "1"}, "status": READY}
        self.reply({"type": "ADDED", "object": found} if "watch=" in self.path else found)

    def do_DELETE(self):
        if self.server.faults.pop("delete", ""):
            self.reply({"kind": "Status", "message": "no"}, 403)
        else:
            del self.server.claims[self.path.partition("?")[0].rpartition("/")[2]]
            self.reply({})

    def reply(self, body, status=200):
        self.send_response(status)
        self.send_header("Content-Type", "application/json")
        self.end_headers()
        self.wfile.write(json.dumps(body).encode() + b"\n")

    def log_message(self, *_):
        pass


@pytest.fixture
def cluster(tmp_path, monkeypatch):
    with ThreadingHTTPServer(("127.0.0.1", 0), Cluster) as server:
        server.claims, server.faults, server.num_created = {}, {}, 0
        kubeconfig = {
            "clusters": [{"name": "c", "cluster": {"server": f"http://127.0.0.1:{server.server_port}"}}],
            "contexts": [{"name": "c", "context": {"cluster": "c"}}],
            "current-context": "c",
        }
        (tmp_path / "kubeconfig").write_text(json.dumps(kubeconfig))
        monkeypatch.setenv("KUBECONFIG", str(tmp_path / "kubeconfig"))
        monkeypatch.delenv("KUBERNETES_SERVICE_HOST", raising=False)
        monkeypatch.setenv("SANDBOX_PORT", str(server.server_port))
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield server
        server.shutdown()


class Accepting:
    async def score(self, *_):
        return Verdict(reward=1.0, outcome="accepted")


class Interrupted(Scripted):
    """The run stops while the servers draw the second turn."""

    async def __call__(self, *arguments):
        if self.drawn:
            asyncio.current_task().cancel()
            await asyncio.sleep(60)
        return await super().__call__(*arguments)


def test_every_claim_ends_with_its_episode_or_expires(cluster, tmp_path, monkeypatch, caplog):
    monkeypatch.setattr(policy, "_FIRST_PAUSE_SECONDS", 0.01)
    monkeypatch.syspath_prepend(ROOT)
    job, tokenizer = load_job(ROOT / "examples/sandbox/job.yaml").spec, tokenizer_with()
    spec, six = spec_with(job.environment.model_dump(exclude_unset=True)), call("multiply", a=2, b=3)

    async def run():
        async with AsyncExitStack() as stack:
            services, text = Services(tmp_path, deadline_seconds=120, troubles={}), ResponseText(tokenizer, spec.reward)
            environment = (await open_environment(stack, spec, tokenizer, text, Accepting(), services)).environment

            async def play(turns=(six, "#6"), kind=Scripted, **faults):
                cluster.faults, before = faults, cluster.num_created
                rollout = await environment.rollout(prompt_of(tokenizer), kind(tokenizer, turns), seed=0)
                assert not faults
                assert cluster.num_created > before
                return rollout.outcome, {each["content"] for each in rollout.episode.messages if each["role"] == "tool"}

            for settings in ({}, {"turns": [six]}, {"execute": "the pod is lost"}, {"create": "the quota is full"}):
                assert (await play(**settings), cluster.claims) == (("accepted", {"6"}), {}), settings
            with pytest.raises(asyncio.CancelledError):
                await asyncio.create_task(play(kind=Interrupted))
            assert cluster.claims == {}

            assert await play(execute="the worker is killed") == ("accepted", {"6"})  # played again, in another pod
            assert len(cluster.claims) == 1
            with caplog.at_level(logging.WARNING):
                assert await play(delete="it is refused") == ("accepted", {"6"})
            assert "PodCalculator.__end_episode__ raised" in caplog.text

    asyncio.run(run())
    assert len(cluster.claims) == 2
    for claim in cluster.claims.values():
        assert claim["lifecycle"]["shutdownPolicy"] == "Delete"
        assert datetime.fromisoformat(claim["lifecycle"]["shutdownTime"]) <= datetime.now(UTC) + timedelta(minutes=10)
