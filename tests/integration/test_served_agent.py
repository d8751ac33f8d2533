"""Served by the command in its model card, an agent gets the prompts and the calls that it got in its run."""

import json
import os
import re
import signal
import subprocess
import sys
import threading
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from importlib import metadata
from pathlib import Path

import httpx2
import pytest
import yaml
from examples.calculator.agent import Agent
from local_runs import wait_for
from real_runs import ROOT, TIMEOUT_SECONDS, finish, start
from tests.support.job_files import set_fields
from transformers import AutoTokenizer
from typer.testing import CliRunner

from gvm_cli.main import app
from gvm_cli.run.ports import free_ports

pytestmark = pytest.mark.servers

SHORT = {
    "environment.class": None,
    "environment.agent": "examples.calculator.agent:Agent",
    "environment.concurrency": 4,
    "environment.stepTimeoutSeconds": 300,
    "dataset.limit": 32,
    "algorithm.maxIterations": 1,
    "algorithm.promptsPerIteration": 4,
    "algorithm.updatesPerIteration": 1,
    "allocation.policy": "uniform",
    "allocation.samplesPerPrompt": 4,
    "evaluation.datasets": [{"name": "heldout", "path": "examples/calculator/eval.jsonl", "idField": "id", "limit": 4}],
}
GRANITE = {
    "model.path": "ibm-granite/granite-4.0-350m",
    "model.lora": {},
    "dataset.maxPromptTokens": 400,
    "rollout.maxResponseTokens": 256,
    "algorithm.promptsPerIteration": 1,
    "learner.microBatchTokens": 1024,
}
ON_TWO_CORES = {
    "TORCH_COMPILE_DISABLE": "1",
    "VLLM_CPU_KVCACHE_SPACE": "1",
    "VLLM_CPU_OMP_THREADS_BIND": "nobind",
    "VLLM_NO_USAGE_STATS": "1",
    "OMP_NUM_THREADS": "1",
}


def gvm(*words):
    result = CliRunner().invoke(app, list(map(str, words)))
    assert result.exit_code == 0, result.output
    return result.stdout


def trained(folder, fields):
    job = yaml.safe_load((ROOT / "examples/calculator.yaml").read_text())
    set_fields(job["spec"], SHORT | fields)
    (folder / "job.yaml").write_text(yaml.safe_dump(job))
    finish(start(folder / "job.yaml", folder / "run", draws=False), folder / "run")
    return folder / "run"


def variables_for_vllm(folder):
    """The build for CPUs has another name, under which the command `vllm` does not find its own version."""
    for build in metadata.distributions(name="vllm-cpu"):
        (record := folder / f"site/vllm-{build.version}.dist-info").mkdir(parents=True)
        (record / "METADATA").write_text(f"Name: vllm\nVersion: {build.version}+cpu\n")
    path = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
    return os.environ | ON_TWO_CORES | {"PATH": path, "PYTHONPATH": str(folder / "site")}


@contextmanager
def served(card, folder):
    """The URL of the card's server. The options that are added only say where it listens, and how much it may take."""
    command = re.search(r"```sh\n(vllm serve .*?)\n```", card, re.DOTALL)[1]
    (port,) = free_ports(1)
    command += f" --host 127.0.0.1 --port {port} --enforce-eager --max-model-len auto --max-num-seqs 4"
    url, log = f"http://127.0.0.1:{port}", folder / "vllm.log"
    with log.open("wb") as file:
        env = variables_for_vllm(folder)
        server = subprocess.Popen(command, shell=True, cwd=folder, env=env, stdout=file, stderr=file, process_group=0)

    def is_ready():
        assert server.poll() is None, log.read_text()[-5000:]
        return "Application startup complete" in log.read_text()

    try:
        wait_for(is_ready, TIMEOUT_SECONDS)
        yield url
    finally:
        os.killpg(server.pid, signal.SIGKILL)
        server.wait()


def play(url, question):
    """The server's responses to the agent, with the tokens that it read and wrote for each."""
    responses = []

    class Relay(BaseHTTPRequestHandler):
        def do_POST(self):
            request = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
            response = httpx2.post(url + self.path, json=request | {"return_token_ids": True}, timeout=TIMEOUT_SECONDS)
            responses.append(response.json())
            self.send_response(response.status_code)
            self.send_header("Content-Type", "application/json")
            self.end_headers()
            self.wfile.write(response.content)

    with ThreadingHTTPServer(("127.0.0.1", 0), Relay) as relay:
        threading.Thread(target=relay.serve_forever, daemon=True).start()
        try:
            base_url = f"http://127.0.0.1:{relay.server_port}/v1"
            Agent().run({"messages": [question]}, base_url=base_url, api_key="unused")
        finally:
            relay.shutdown()
    return responses


def sequences(responses):
    """The tokens of all turns, without those that the next turn begins with. That is how a run records an episode."""
    turns = [response["prompt_token_ids"] + response["choices"][0]["token_ids"] for response in responses]
    kept = [turn for turn, following in zip(turns, [*turns[1:], []], strict=True) if following[: len(turn)] != turn]
    return [token_id for turn in kept for token_id in turn]


def calls_in(messages):
    functions = [call["function"] for message in messages for call in message.get("tool_calls") or ()]
    return [
        (f["name"], json.loads(f["arguments"]) if isinstance(f["arguments"], str) else f["arguments"])
        for f in functions
    ]


@pytest.mark.parametrize(
    ("fields", "form"),
    [
        pytest.param({}, "merged", id="calculator"),
        pytest.param({"model.lora": {"rank": 24}}, "adapter", id="adapter", marks=pytest.mark.slow),
        pytest.param(GRANITE, "merged", id="granite", marks=pytest.mark.slow),
    ],
)
def test_the_cards_command_serves_the_agent_as_it_was_trained(tmp_path, monkeypatch, fields, form):
    monkeypatch.chdir(ROOT)
    run = trained(tmp_path, fields)
    gvm("export", run, tmp_path / "my-model", "--checkpoint", "final", "--format", form)
    (tmp_path / "policy").symlink_to(ROOT / "examples/calculator/policy")  # the adapter's base
    samples = map(json.loads, gvm("samples", run, "--eval", "--iteration", "1", "--json").splitlines())
    finished = [sample for sample in samples if sample["finish_reason"] == "stop"]
    assert sum(len(calls_in(sample["messages"])) for sample in finished) >= 3

    tokenizer = AutoTokenizer.from_pretrained(tmp_path / "my-model")
    with served((tmp_path / "my-model/README.md").read_text(), tmp_path) as url:
        for sample in finished:
            responses = play(url, sample["conversations"][0]["messages"][0])
            prompt = tokenizer.encode(sample["prompt"], add_special_tokens=False)
            token_ids = sequences(responses)
            after_prompt = token_ids[len(prompt) :] if token_ids[: len(prompt)] == prompt else token_ids
            assert tokenizer.decode(after_prompt) == tokenizer.decode(sample["token_ids"])
            assert after_prompt == sample["token_ids"]
            assert calls_in(response["choices"][0]["message"] for response in responses) == calls_in(sample["messages"])
