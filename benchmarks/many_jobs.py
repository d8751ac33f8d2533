"""How soon the operator gives a new job its status while many others train.

    python -m benchmarks.many_jobs --jobs 200

The operator and the control plane are real; etcd, kubectl and Kubernetes' servers must be on the PATH. This program
plays the kubelet, and allocators that report a new iteration whenever they are asked.
"""

import argparse
import json
import os
import statistics
import subprocess
import sys
import tempfile
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import httpx2
import urllib3
from kubernetes import config
from tests.support.control_plane import control_plane

from gvm_api.spec import API_VERSION, KIND
from gvm_cli.run.ports import free_ports
from gvm_operator.clients.cluster import Cluster, Manifest

_CRD = Path(__file__).parents[1] / "crds/gvmtrainingjobs.yaml"
_NAMESPACE = "default"
_PATIENCE_SECONDS = 900.0
_READY = {"status": {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]}}


@dataclass(frozen=True, kw_only=True, slots=True)
class Result:
    """What was measured while all jobs reported progress."""

    waits: list[float]
    """Seconds from the creation of each new job to its first status."""
    writes_per_second: float
    """Of the jobs' statuses."""


class _Allocators(ThreadingHTTPServer):
    request_queue_size = 128

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), _Report)
        self.iterations: Counter[str] = Counter()
        self.is_training = False


class _Report(BaseHTTPRequestHandler):
    server: _Allocators

    def do_GET(self) -> None:
        if self.server.is_training:
            self.server.iterations[self.path] += 1
        report = {"phase": "Running", "iteration": self.server.iterations[self.path], "maxIterations": 9999}
        self.send_response(200)
        self.end_headers()
        self.wfile.write(json.dumps(report).encode())

    def log_message(self, *_: object) -> None:
        """Stay quiet."""


def measure(folder: Path, *, num_jobs: int, num_probes: int, pause_seconds: float) -> Result:
    """Start the jobs, wait until each shows progress, and then create new ones with pauses in between."""
    urllib3.disable_warnings(urllib3.exceptions.InsecureRequestWarning)  # the control plane signs its own certificate
    with control_plane(folder) as kubeconfig, _allocators() as allocators:
        install_crd(kubeconfig)
        cluster = Cluster(config.new_client_from_config(str(kubeconfig)), namespaces=[_NAMESPACE])
        with _operator(folder, kubeconfig, allocators.server_port) as metrics_url:
            for number in range(num_jobs):
                cluster.create(smallest_job(f"job-{number}"))
            _until(lambda: _run_pods(cluster), "all jobs run", pause_seconds=5)
            allocators.is_training = True
            _until(
                lambda: all(status["progress"]["iteration"] for status in _statuses(cluster)),
                "all jobs show progress",
                pause_seconds=5,
            )
            began, num_writes = time.monotonic(), _num_writes(metrics_url)
            waits = []
            for number in range(num_probes):
                time.sleep(pause_seconds)
                waits.append(_seconds_to_status(cluster, f"new-{number}"))
            num_writes = _num_writes(metrics_url) - num_writes
            return Result(waits=waits, writes_per_second=num_writes / (time.monotonic() - began))


def install_crd(kubeconfig: Path) -> None:
    """Create the CRD, and wait until it is served."""
    kubectl = ["kubectl", f"--kubeconfig={kubeconfig}"]
    subprocess.run([*kubectl, "create", "-f", str(_CRD)], check=True, stdout=subprocess.DEVNULL, timeout=120)
    listing = [*kubectl, "get", "gvmtrainingjobs"]
    _until(
        lambda: subprocess.run(listing, capture_output=True, check=False, timeout=120).returncode == 0,
        "the CRD is served",
        pause_seconds=1,
    )


@contextmanager
def _allocators() -> Iterator[_Allocators]:
    with _Allocators() as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield server
        finally:
            server.shutdown()


@contextmanager
def _operator(folder: Path, kubeconfig: Path, allocator_port: int) -> Iterator[str]:
    """Yields the URL of its metrics."""
    metrics_port, health_port = free_ports(2)
    (folder / "key").write_text("the token key of this benchmark")
    settings = {
        "WATCH_NAMESPACES": _NAMESPACE,
        "TOKEN_KEY_FILE": folder / "key",
        "ALLOCATOR_URL": f"http://127.0.0.1:{allocator_port}",
        "METRICS_PORT": metrics_port,
        "HEALTH_PORT": health_port,
        "LOG_LEVEL": "ERROR",
    }
    environment = {name: value for name, value in os.environ.items() if not name.startswith("KUBERNETES_")}
    environment |= {f"GVM_OPERATOR_{name}": str(value) for name, value in settings.items()}
    environment["KUBECONFIG"] = str(kubeconfig)
    with subprocess.Popen([sys.executable, "-m", "gvm_operator"], env=environment) as process:
        try:
            yield f"http://127.0.0.1:{metrics_port}/metrics"
        finally:
            process.kill()


def smallest_job(name: str) -> Manifest:
    """A job with a model and a data set that need not exist."""
    spec = {"model": {"path": "org/model"}, "dataset": {"path": "org/data"}}
    return {"apiVersion": API_VERSION, "kind": KIND, "metadata": {"name": name, "namespace": _NAMESPACE}, "spec": spec}


def _statuses(cluster: Cluster) -> list[Manifest]:
    return [job["status"] for job in cluster.list(KIND).items]


def _run_pods(cluster: Cluster) -> bool:
    """Make all pods ready. Returns whether all jobs are running."""
    for pod in cluster.list("Pod").items:
        if pod["status"]["phase"] == "Pending":
            cluster.patch("Pod", _NAMESPACE, pod["metadata"]["name"], _READY, subresource="status")
    return all(status.get("phase") == "Running" for status in _statuses(cluster))


def _seconds_to_status(cluster: Cluster, name: str) -> float:
    began = time.monotonic()
    cluster.create(smallest_job(name))
    _until(lambda: "phase" in cluster.get(KIND, _NAMESPACE, name)["status"], f"{name} has a status", pause_seconds=0.1)
    return time.monotonic() - began


def _num_writes(metrics_url: str) -> float:
    lines = httpx2.get(metrics_url, timeout=60).text.splitlines()
    requests = [line for line in lines if line.startswith("gvm_operator_api_requests_total")]
    return sum(float(line.split()[-1]) for line in requests if f"{KIND}/status" in line)


def _until(holds: Callable[[], bool], what: str, *, pause_seconds: float) -> None:
    deadline = time.monotonic() + _PATIENCE_SECONDS
    while not holds():
        if time.monotonic() > deadline:
            raise TimeoutError(f"not within {_PATIENCE_SECONDS:g} s: {what}")
        time.sleep(pause_seconds)


def main() -> None:
    """Run the benchmark and print its figures."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--jobs", type=int, default=200, help="number of jobs that train")
    parser.add_argument("--probes", type=int, default=20, help="number of new jobs")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="gvm-many-jobs-") as folder:
        result = measure(Path(folder), num_jobs=options.jobs, num_probes=options.probes, pause_seconds=3)
    waits = result.waits
    print(f"seconds to a new job's status: {statistics.median(waits):.1f} [{min(waits):.1f}, {max(waits):.1f}]")
    print(f"statuses written per second: {result.writes_per_second:.1f}")


if __name__ == "__main__":
    main()
