"""A Kubernetes of the tests' own: etcd, API server, controllers and scheduler, without a node."""

import contextlib
import shutil
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path

import httpx2
import yaml

from gvm_cli.run.ports import free_ports

PROGRAMS = ("etcd", "kube-apiserver", "kube-controller-manager", "kube-scheduler")
START_SECONDS = 120.0
TOKEN = "tests"
UNHINDERED = {"secure-port": 0, "leader-elect": "false", "kube-api-qps": 500, "kube-api-burst": 500}
"""At their default of 20 requests a second, controllers would still be removing one test's objects in the next."""


@contextlib.contextmanager
def control_plane(folder: Path) -> Iterator[Path]:
    """Run it with its data and logs in a folder, and yield the administrator's kubeconfig."""
    etcd, peer, port = free_ports(3)
    kubeconfig = folder / "kubeconfig"
    kubeconfig.write_text(yaml.safe_dump(administrator(f"https://127.0.0.1:{port}")))
    (folder / "tokens.csv").write_text(f"{TOKEN},admin,admin,system:masters\n")
    key = folder / "accounts.key"
    subprocess.run(["openssl", "genrsa", "-out", key, "2048"], check=True, capture_output=True, timeout=60)
    storage = {
        "data-dir": folder / "etcd",
        "unsafe-no-fsync": "true",
        "listen-client-urls": f"http://127.0.0.1:{etcd}",
        "advertise-client-urls": f"http://127.0.0.1:{etcd}",
        "listen-peer-urls": f"http://127.0.0.1:{peer}",
    }
    api_server = {
        "etcd-servers": f"http://127.0.0.1:{etcd}",
        "bind-address": "127.0.0.1",
        "secure-port": port,
        "cert-dir": folder / "certificates",
        "token-auth-file": folder / "tokens.csv",
        "authorization-mode": "RBAC",
        "service-account-issuer": "https://kubernetes.default.svc",
        "service-account-key-file": key,
        "service-account-signing-key-file": key,
        "service-cluster-ip-range": "10.96.0.0/16",
    }
    controllers = {
        "kubeconfig": kubeconfig,
        "use-service-account-credentials": "true",
        "service-account-private-key-file": key,
        "node-monitor-grace-period": "1h",  # the tests' nodes send no heartbeats
        **UNHINDERED,
    }
    with (
        running(folder, "etcd", storage),
        running(folder, "kube-apiserver", api_server) as process,
    ):
        wait_until_ready(port, process, folder / "kube-apiserver.log")
        with (
            running(folder, "kube-controller-manager", controllers),
            running(folder, "kube-scheduler", {"kubeconfig": kubeconfig, **UNHINDERED}),
        ):
            yield kubeconfig


def is_installed() -> bool:
    return all(map(shutil.which, PROGRAMS))


def administrator(url: str) -> dict[str, object]:
    return {
        "apiVersion": "v1",
        "kind": "Config",
        "clusters": [{"name": "tests", "cluster": {"server": url, "insecure-skip-tls-verify": True}}],
        "users": [{"name": "admin", "user": {"token": TOKEN}}],
        "contexts": [{"name": "tests", "context": {"cluster": "tests", "user": "admin"}}],
        "current-context": "tests",
    }


@contextlib.contextmanager
def running(folder: Path, program: str, flags: dict[str, object]) -> Iterator[subprocess.Popen[bytes]]:
    command = [program, *(f"--{name}={value}" for name, value in flags.items())]
    with (folder / f"{program}.log").open("wb") as log:
        process = subprocess.Popen(command, stdout=log, stderr=log)
    try:
        yield process
    finally:
        process.terminate()
        try:
            process.wait(timeout=20)
        finally:
            process.kill()


def wait_until_ready(port: int, process: subprocess.Popen[bytes], log: Path) -> None:
    deadline = time.monotonic() + START_SECONDS
    while True:
        with contextlib.suppress(httpx2.HTTPError):
            headers = {"Authorization": f"Bearer {TOKEN}"}
            # The server's certificate is its own.
            answer = httpx2.get(f"https://127.0.0.1:{port}/readyz", headers=headers, timeout=5, verify=False)
            if answer.status_code == 200:
                return
        assert process.poll() is None, log.read_text()[-3000:]
        assert time.monotonic() < deadline, f"the API server is not ready in time; see {log}"
        time.sleep(0.2)
