"""What all scenarios use: kubectl and gvm in the jobs' namespace, a job's status, waiting, and timing."""

import json
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import yaml

ROOT = Path(__file__).parents[2]
NAMESPACE, SYSTEM, RELEASE = "gvm-e2e", "gvm-e2e-system", "gvm"
"""The namespace of the jobs, that of the operator, and the name of its Helm release."""
ITERATIONS = 16
START_SECONDS = 900
"""How long a job's pods may take to start, while those of the other scenarios start on the same cores."""
GVM = (sys.executable, "-m", "gvm_cli.main")
Manifest = dict[str, Any]


def short_example() -> Manifest:
    """examples/arithmetic.yaml, of fewer iterations, each with its checkpoint."""
    job: Manifest = yaml.safe_load((ROOT / "examples/arithmetic.yaml").read_text())
    job["spec"]["algorithm"]["maxIterations"] = ITERATIONS
    job["spec"]["storage"]["checkpointEveryIterations"] = 1
    job["spec"]["evaluation"]["everyIterations"] = 2
    return with_small_requests(job)


def with_small_requests(job: Manifest) -> Manifest:
    """The job, changed so that several fit on a node with two cores, and none leaves its claim behind."""
    job["spec"].setdefault("storage", {})["claimRetentionPolicy"] = "Delete"
    for role in ("rollout", "learner"):
        job["spec"][role]["resources"]["requests"]["cpu"] = "150m"
    return job


def apply(job: Manifest, folder: Path) -> None:
    """`kubectl apply -f` of a job file."""
    file = folder / "job.yaml"
    file.write_text(yaml.safe_dump(job))
    kubectl("apply", "-f", str(file))


def status(name: str = "arithmetic") -> Manifest:
    """A job's status."""
    job_status: Manifest = json.loads(kubectl("get", "gvmjob", name, "-o", "json")).get("status") or {}
    return job_status


def condition(kind: str, name: str = "arithmetic") -> Manifest:
    """A condition of a job, or nothing."""
    return next((each for each in status(name).get("conditions", []) if each["type"] == kind), {})


def has_ended(name: str) -> bool:
    """Whether a job has succeeded or failed."""
    return status(name).get("phase") in ("Succeeded", "Failed")


def iteration() -> int:
    """The number of finished iterations."""
    return int(status().get("progress", {}).get("iteration", 0))


def suspend(seconds: float) -> None:
    """Suspend the job, and wait until it has stopped."""
    kubectl("patch", "gvmjob", "arithmetic", "--type=merge", "-p", '{"spec": {"suspend": true}}')
    until(lambda: status().get("phase") == "Suspended", seconds, "the job to stop")


def until_running() -> None:
    """Wait until the job runs; it must not have failed."""
    until(lambda: status().get("phase") in ("Running", "Failed"), START_SECONDS, "the job to run")
    assert status()["phase"] == "Running", status()


def names(kinds: str, namespace: str = NAMESPACE) -> list[str]:
    """kind/name of what is in a namespace."""
    resources = run("kubectl", "-n", namespace, "get", kinds, "-o", "name", "--ignore-not-found").split()
    return [each.replace(".apps", "").replace(".batch", "") for each in resources]


def workloads(job: str, kinds: str = "deployments") -> list[str]:
    """The same of one job."""
    return [name for name in names(kinds) if f"/{job}-" in name]


def until(check: Callable[[], bool], seconds: float, what: str) -> None:
    """Wait for something."""
    begun = time.monotonic()
    while not check():
        waited = time.monotonic() - begun
        assert waited < seconds, f"waited {seconds:g} s for {what}"
        time.sleep(min(0.3 + waited / 10, 2))


@contextmanager
def step(name: str, report: Manifest) -> Iterator[None]:
    """Say what is done, and how long it took."""
    print(f"e2e: {name} …", file=sys.stderr, flush=True)
    begun = time.perf_counter()
    yield
    seconds = round(time.perf_counter() - begun, 1)
    report[f"{name} (seconds)"] = seconds
    print(f"e2e: {name}: {seconds} s", file=sys.stderr, flush=True)


def gvm(*arguments: str, folder: Path | None = None, exit_code: int = 0) -> str:
    """The output of a command of gvm in the namespace, run in `folder`."""
    command = [*GVM, *arguments, "--namespace", NAMESPACE]
    done = subprocess.run(command, cwd=folder, capture_output=True, text=True, timeout=2 * START_SECONDS, check=False)
    print(f"$ gvm {' '.join(arguments)}\n{done.stderr}{done.stdout}", file=sys.stderr)
    assert done.returncode == exit_code, f"gvm {arguments[0]} ended with {done.returncode}: {done.stderr}"
    return done.stdout


def kubectl(*args: str) -> str:
    """kubectl in the namespace."""
    return run("kubectl", "-n", NAMESPACE, *args)


def run(*command: str, stdin: str | None = None, check: bool = True, show: bool = False) -> str:
    """Run a command; an AssertionError with its words when it fails."""
    done = subprocess.run(command, input=stdin, text=True, capture_output=True, timeout=600)
    if show:
        print(done.stdout, done.stderr, file=sys.stderr)
    assert done.returncode == 0 or not check, f"{' '.join(command)}: {done.stderr}"
    return done.stdout
