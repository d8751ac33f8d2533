"""Local runs whose containers are tiny programs."""

import contextlib
import time
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

import psutil

from gvm_api.load import validate_job
from gvm_api.spec import GVMTrainingJob
from gvm_cli.run import processes
from gvm_cli.run.local import LocalRun

SERVE = "import time, os; print('serving', os.environ.get('GVM_PORT'), flush=True)\nwhile True: time.sleep(1)"
FOREVER = "import os, time; print(os.getpid(), flush=True); time.sleep(3600)"
ATTEMPT = (
    "import os, pathlib, sys, time\n"
    "count = pathlib.Path(os.environ['GVM_RUN_DIR'], 'attempts')\n"
    "attempt = int(count.read_text()) + 1 if count.exists() else 1\n"
    "count.write_text(str(attempt))\n"
    "print('attempt', attempt, flush=True)\n"
)
# Answers for the allocator, as far as the runner asks it.
ALLOCATOR = """
import http.server, json, os
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        ok = self.headers["Authorization"] == "Bearer " + os.environ["GVM_ALLOCATOR_TOKEN"]
        self.send_response(200 if ok else 401)
        self.end_headers()
        progress = {"phase": "Running", "stage": "train", "iteration": 3, "maxIterations": 7, "step": 12}
        progress["accuracy"] = 0.75
        progress["waiting"] = {"who": "sampling", "target": "http://127.0.0.1:1", "cause": "refused", "since": 9.0}
        self.wfile.write(json.dumps(progress).encode())
    def log_message(self, *_): pass
http.server.HTTPServer((os.environ["GVM_HOST"], int(os.environ["GVM_PORT"])), Handler).serve_forever()
"""


def manifest(
    *,
    learner: str = "",
    rollout: str = SERVE,
    allocator: str = SERVE,
    policy: Mapping[str, int] | None = None,
    replicas: Mapping[str, int] | None = None,
) -> dict[str, Any]:
    """A job whose containers run these programs."""
    spec: dict[str, Any] = {"model": {"path": "m"}, "dataset": {"path": "org/data"}, "runPolicy": dict(policy or {})}
    for role, container, code in (
        ("learner", "learner", learner),
        ("rollout", "vllm", rollout),
        ("allocator", "allocator", allocator),
    ):
        template = {"spec": {"containers": [{"name": container, "command": ["python", "-c", code]}]}}
        spec[role] = {"podTemplate": template}
    for role, number in (replicas or {}).items():
        spec[role]["replicas"] = number
    head = {"apiVersion": "gvm.rlhflow.dev/v1alpha1", "kind": "GVMTrainingJob", "metadata": {"name": "a"}}
    return {**head, "spec": spec}


def job_of(**wishes: Any) -> GVMTrainingJob:
    return validate_job(manifest(**wishes))


def run_of(job: GVMTrainingJob, run_dir: Path, on_poll: Callable[..., None] = lambda *_: None) -> LocalRun:
    run_dir.mkdir(parents=True, exist_ok=True)
    return LocalRun(job=job, run_dir=run_dir, on_poll=on_poll)


def log(run_dir: Path, name: str) -> str:
    return (run_dir / "logs" / f"{name}.log").read_text()


def wait_for(condition: Callable[[], Any], seconds: float = 60.0) -> Any:
    deadline = time.monotonic() + seconds
    while time.monotonic() < deadline:
        if outcome := condition():
            return outcome
        time.sleep(0.05)
    raise AssertionError(f"{condition} did not come true in {seconds} s")


def is_gone(pid: int) -> bool:
    with contextlib.suppress(psutil.NoSuchProcess):
        return not processes.is_running(psutil.Process(pid))
    return True
