"""A run directory as a learner writes it, the allocator that serves its live page, and a learner that reports."""

import contextlib
import json
import socket
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import httpx2
import uvicorn

from gvm_allocator.app import create_app
from gvm_allocator.live.run_phase import RunPhase
from gvm_allocator.live.run_record import RunRecord
from gvm_allocator.live.views import RunFacts, RunView
from gvm_allocator.service.store import Store
from gvm_api.progress import Progress
from gvm_api.tokens import read_token

TOKEN = "s3cret"

JOB = """
apiVersion: gvm.rlhflow.dev/v1alpha1
kind: GVMTrainingJob
metadata: {name: arithmetic}
spec:
  model: {path: tiny}
  dataset: {path: train.jsonl}
  algorithm: {name: raftpp, maxIterations: 16, promptsPerIteration: 128}
  allocation: {policy: gvm_paper, samplesPerPrompt: 4, pilotSamples: 2}
  evaluation: {everyIterations: 4, datasets: [{name: heldout, path: eval.jsonl}]}
"""
STAGES = ("pilot", "grad_norms", "plan", "main", "score", "train", "sync", "evaluate", "records", "checkpoint")


def metrics_line(iteration: int) -> dict[str, Any]:
    """As the learner writes it; iteration 0 is the evaluation before training."""
    seconds = {stage: 1.0 + at / 10 for at, stage in enumerate(STAGES)} | {"total": 16.0}
    evaluated = {"heldout": {"accuracy": 0.5 + iteration / 40, "num_prompts": 256, "samples": 2}}
    shared = {"iteration": iteration, "step": 4 * iteration, "seconds": seconds}
    shared |= {"time": 4e9 + 16 * iteration}  # in the future, so that the run has not waited since
    shared |= {"elapsed_seconds": 30.0 + 16 * iteration}
    shared |= {"eval": evaluated if iteration % 4 == 0 else None}
    if iteration == 0:
        return shared
    return shared | {
        "accept_rate": 0.5 + iteration / 50,
        "reward_mean": 0.5 + iteration / 50,
        "response_tokens_mean": 37.3,
        "truncated_fraction": 0.0,
        "loss": -0.3,
        "grad_norm": 0.15,
        "learning_rate": 0.0002,
        "kl": 0.005,
        "reference_kl": 0.0,
        "entropy": 0.033,
        "clip_fraction": 0.008,
        "num_prompts": 128,
        "num_prompts_dropped": 0,
        "num_timeouts": 0,
        "num_errors": 1,
        "samples_total": 512 * iteration,
        "tokens_total": 20_000 * iteration,
        "samples_per_second": 37.0,
        "tokens_per_second": 1380.9,
        "predicted_variance": 6.0,
        "predicted_variance_uniform": 12.0,
        "realised_variance": 0.03,
        "realised_variance_uniform": 0.04,
        "parity_mean_abs": 3.7e-7,
        "zero_gradient_fraction": 0.2,
    }


def plan(iteration: int) -> dict[str, Any]:
    num_prompts = 128
    return {
        "iteration": iteration,
        "policy": "gvm_auto",
        "prompt_ids": [f"train-{i:04}" for i in range(num_prompts)],
        "pilot_sizes": [2] * num_prompts,
        "sample_sizes": [1 + i % 5 for i in range(num_prompts)],
        "accept_rates": [(i + 0.5) / num_prompts for i in range(num_prompts)],
        "grad_norms": [0.1 * 1.05**i for i in range(num_prompts)],
    }


def sample(number: int, **fields: Any) -> dict[str, Any]:
    outcome = ("accepted", "rejected", "accepted", "timeout")[number % 4]
    return {
        "prompt_id": f"train-{number:04}",
        "prompt": f"{number}+25=",
        "answer": str(number + 25),
        "completion": f"first the ones, then the tens; #{number + 25}",
        "outcome": outcome,
        "reward": None if outcome == "timeout" else float(outcome == "accepted"),
        "stage": "main",
        "num_tokens": 20,
        "finish_reason": "stop",
        "accept_rate": 0.5,
        "grad_norm": 4.2,
        "sample_size": 6,
        "policy_version": 2,
        **fields,
    }


def poll(record: RunRecord, *, after: int = -1, revision: str = "") -> RunView:
    """What the page gets while the learner is running."""
    state = {"progress": Progress(phase="Running"), "phase": RunPhase(name="Running")}
    view = RunView(job="a", facts=RunFacts(), progress_age_seconds=0, server_seconds=0, **state)
    return record.completed(view, after=after, revision=revision)


class Run:
    """A run directory, and an allocator that serves it on one port, started and stopped at will."""

    def __init__(self, folder: Path, port: int) -> None:
        self.folder = folder
        self.is_up = False
        (folder / "plans").mkdir(parents=True)
        (folder / "job.yaml").write_text(JOB)
        self.port = port
        self.origin = f"http://127.0.0.1:{self.port}"
        self.url = f"{self.origin}/#token={read_token(TOKEN)}"

    @contextlib.contextmanager
    def served(self) -> Iterator[None]:
        with contextlib.closing(Store(self.folder / "allocator.sqlite")) as store:
            app = create_app(store, TOKEN, run_dir=self.folder)
            config = uvicorn.Config(app, log_level="warning", lifespan="off", timeout_graceful_shutdown=2)
            server = uvicorn.Server(config)
            # It listens already, so a browser that is faster than the server waits instead of being refused.
            listening = socket.create_server(("127.0.0.1", self.port))
            thread = threading.Thread(target=server.run, kwargs={"sockets": [listening]})
            thread.start()
            self.is_up = True
            try:
                yield
            finally:
                self.is_up = False
                server.should_exit = True
                thread.join()

    def append(self, *iterations: int) -> None:
        with (self.folder / "metrics.jsonl").open("a") as file:
            file.writelines(json.dumps(metrics_line(i)) + "\n" for i in iterations)

    def fill(self, num_iterations: int = 2) -> Run:
        """What a learner has written after some iterations."""
        self.append(*range(num_iterations + 1))
        self.put(f"plans/{num_iterations:06}.json", plan(num_iterations))
        self.write_samples(num_iterations, [sample(i) for i in range(12)])
        return self

    def set_status(self, phase: str, message: str = "", **fields: Any) -> None:
        """What `gvm run` has written while its processes are there."""
        self.put("processes.json", {})
        self.put("status.json", {"phase": phase, "message": message, **fields})

    def write_samples(self, iteration: int, samples: list[dict[str, Any]]) -> None:
        self.put("latest_samples.json", {"iteration": iteration, "samples": samples})

    def put(self, name: str, content: dict[str, Any]) -> None:
        temporary = self.folder / ".new"
        temporary.write_text(json.dumps(content))
        temporary.replace(self.folder / name)


class Learner:
    """Registers a job, and says how it goes."""

    def __init__(self, run: Run, job: str = "arithmetic") -> None:
        self.url = f"{run.origin}/v1/jobs/{job}"
        self.http = httpx2.Client(
            headers={"Authorization": f"Bearer {TOKEN}"},
            transport=httpx2.HTTPTransport(retries=5),
            trust_env=False,
        )

    def __enter__(self) -> Learner:
        body = {"allocation": {"policy": "gvm_auto", "samplesPerPrompt": 4}}
        self.http.put(self.url, json=body).raise_for_status()
        return self

    def __exit__(self, *_: object) -> None:
        self.http.close()

    def say(self, phase: str = "Running", **fields: Any) -> None:
        self.http.put(f"{self.url}/progress", json={"phase": phase, "maxIterations": 16, **fields}).raise_for_status()
