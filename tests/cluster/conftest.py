"""A cluster for the operator's tests: that of KUBECONFIG, or a control plane of their own.

The tests bring namespace, operator and kubelet. Their pods never reach a node (none has the label that they select), so
that the tests can say in the kubelet's place what becomes of them; Deployments, Jobs, scheduling and garbage collection
are the cluster's own. It must be Kubernetes 1.25 or later; `drop_rules` stands for an older one.
"""

import contextlib
import json
import os
import subprocess
import sys
import time
import uuid
from collections.abc import Callable, Iterator
from datetime import UTC, datetime
from multiprocessing.process import BaseProcess
from pathlib import Path
from typing import Any

import httpx2
import pytest
import yaml
from control_plane import control_plane
from forked import Start, preloaded
from kubernetes import client
from needed import HAS_CLUSTER, NO_CLUSTER

from gvm_cli.run.ports import free_ports
from gvm_operator.children.tokens import token
from gvm_operator.clients.cluster import Cluster, ClusterError, connect

ROOT = Path(__file__).parents[2]
DEFINITION = ROOT / "crds/gvmtrainingjobs.yaml"
KEY = b"a key of the tests, of some length"
Manifest = dict[str, Any]


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    for item in items:
        if Path(__file__).parent in item.path.parents:
            item.add_marker(pytest.mark.cluster)
            item.add_marker(pytest.mark.skipif(not HAS_CLUSTER, reason=NO_CLUSTER))


def kubectl(*arguments: str, stdin: str | None = None) -> str:
    done = subprocess.run(
        ["kubectl", "--request-timeout=20s", *arguments], input=stdin, text=True, capture_output=True, timeout=150
    )
    assert done.returncode == 0, done.stderr
    return done.stdout


PATIENCE = 120.0
"""Seconds to wait for anything. A cluster's garbage collector learns of a new kind only after half a minute."""


def eventually(check: Callable[[], Any], *, what: str = "") -> Any:
    """The first true answer of `check`; an AssertionError with the last one when there is none in time."""
    end, answer, pause = time.monotonic() + PATIENCE, None, 0.05
    while time.monotonic() < end:
        answer = check()
        if answer:
            return answer
        time.sleep(pause)
        pause = min(1.3 * pause, 0.5)  # asking takes processor time from those whom we wait for
    raise AssertionError(f"not within {PATIENCE:g} s: {what or check} (last answer: {answer!r})")


WITHOUT_PODS = ("ConfigMap", "Deployment", "Job", "NetworkPolicy", "PersistentVolumeClaim", "Service")


def all_objects(name: str) -> list[str]:
    """What a job that runs its first attempt owns, Secret and pods left out."""
    return [
        f"ConfigMap/{name}-job",
        f"Deployment/{name}-allocator",
        f"Deployment/{name}-rollout",
        f"Job/{name}-learner-0",
        f"NetworkPolicy/{name}-allocator",
        f"NetworkPolicy/{name}-learner",
        f"NetworkPolicy/{name}-rollout",
        f"PersistentVolumeClaim/{name}-run",
        f"Service/{name}-allocator",
        f"Service/{name}-learner",
        f"Service/{name}-rollout",
    ]


class Bench:
    """A namespace, and hands to work in it."""

    def __init__(self, namespace: str) -> None:
        self.namespace = namespace
        self.cluster = Cluster(connect(), namespaces=[namespace])
        self._core = client.CoreV1Api(connect())

    def apply(self, *names: str, spec: Manifest | None = None, labels: dict[str, str] | None = None) -> None:
        """Create jobs of two servers; `spec` is laid over, section by section."""
        documents = yaml.safe_dump_all([job(name, spec, labels) for name in names])
        self.kubectl("apply", "-f", "-", stdin=documents)

    def is_refused(self, name: str, spec: Manifest, *, naming: str) -> bool:
        """Apply a job. Whether the API server refused it, with `naming` in its message."""
        try:
            self.apply(name, spec=spec)
        except AssertionError as error:
            if naming not in str(error):
                raise
            return True
        return False

    def kubectl(self, *arguments: str, stdin: str | None = None) -> str:
        return kubectl("-n", self.namespace, *arguments, stdin=stdin)

    def patch(self, name: str, spec: Manifest) -> None:
        self.cluster.patch("GVMTrainingJob", self.namespace, name, {"spec": spec})

    def role(self, name: str, role: str) -> Manifest:
        return next(each for each in self.status(name)["roles"] if each["name"] == role)

    def job(self, name: str) -> Manifest:
        return self.cluster.get("GVMTrainingJob", self.namespace, name)

    def exists(self, kind: str, name: str) -> bool:
        try:
            self.cluster.get(kind, self.namespace, name)
        except ClusterError as error:
            if error.code != 404:
                raise
            return False
        return True

    def status(self, name: str) -> Manifest:
        status: Manifest = self.job(name).get("status") or {}
        return status

    def phase(self, name: str) -> str:
        return str(self.status(name).get("phase", ""))

    def until_phase(self, name: str, phase: str) -> Manifest:
        eventually(lambda: self.phase(name) == phase, what=f"{name} is {phase}: {self.status(name)}")
        return self.status(name)

    def condition(self, name: str, kind: str) -> Manifest:
        conditions = [c for c in self.status(name).get("conditions", []) if c["type"] == kind]
        return conditions[0] if conditions else {}

    def until_condition(self, name: str, kind: str, **wanted: str) -> Manifest:
        """The condition as it was when it matched. It may have changed again since."""
        seen: Manifest = {}

        def check() -> bool:
            nonlocal seen
            seen = self.condition(name, kind)
            return wanted.items() <= seen.items()

        eventually(check, what=f"{name} {kind} {wanted}")
        return seen

    def children(self, name: str, *kinds: str) -> list[str]:
        """Kind/name of all that carries the job's label, in order."""
        wanted = kinds or (*WITHOUT_PODS, "Pod")
        return sorted(
            f"{kind}/{item['metadata']['name']}"
            for kind in wanted
            for item in self.cluster.list(kind).items
            if item["metadata"]["labels"]["gvm.rlhflow.dev/job"] == name
        )

    def objects(self, name: str) -> list[str]:
        """The same without pods."""
        return self.children(name, *WITHOUT_PODS)

    def pods(self, name: str, role: str) -> list[Manifest]:
        return [
            pod
            for pod in self.cluster.list("Pod").items
            if pod["metadata"]["labels"]["gvm.rlhflow.dev/job"] == name
            and pod["metadata"]["labels"]["app.kubernetes.io/component"] == role
        ]

    def live_pods(self, name: str, role: str) -> list[Manifest]:
        return [pod for pod in self.pods(name, role) if pod["status"]["phase"] not in ("Failed", "Succeeded")]

    def set_pod(self, pod: Manifest, **status: Any) -> None:
        """Say of a pod what its kubelet would. One that is gone by now is passed over."""
        try:
            self._core.patch_namespaced_pod_status(pod["metadata"]["name"], self.namespace, {"status": status})
        except client.ApiException as error:
            if error.status != 404:
                raise

    def hold(self, pod: str) -> None:
        """Keep a pod that is deleted, as a node does that takes its time."""
        self._core.patch_namespaced_pod(pod, self.namespace, {"metadata": {"finalizers": ["gvm.rlhflow.dev/test"]}})

    def release(self, pod: str) -> None:
        """Let it go."""
        self._core.patch_namespaced_pod(pod, self.namespace, {"metadata": {"finalizers": None}})

    def run_pods(self, name: str, role: str, num_pods: int = 1) -> None:
        """Wait for a role's pods, and make them ready."""
        for pod in self.wait_for_pods(name, role, num_pods):
            self.set_pod(pod, phase="Running", conditions=[{"type": "Ready", "status": "True"}])

    def wait_for_pods(self, name: str, role: str, num_pods: int) -> list[Manifest]:
        eventually(lambda: len(self.live_pods(name, role)) >= num_pods, what=f"{num_pods} pods of {name} {role}")
        return self.live_pods(name, role)

    def run_all(self, name: str, *, num_servers: int = 2) -> None:
        self.run_pods(name, "allocator")
        self.run_pods(name, "learner")  # before the servers, which a job without a volume does not get
        self.run_pods(name, "rollout", num_servers)

    def run_next_attempt(self, name: str) -> Manifest:
        """The status of a job that runs again. Its allocator is replaced too, to follow the learner to its node."""

        def is_running() -> bool:
            self.run_pods(name, "learner")
            self.run_pods(name, "allocator")
            return self.phase(name) == "Running"

        eventually(is_running, what=f"{name} runs again")
        return self.status(name)

    def end_learner(self, name: str, *, exit_code: int, message: str = "") -> None:
        """End the learner's pods that run."""
        end = {"exitCode": exit_code, "reason": "Completed" if exit_code == 0 else "Error"}
        end |= {"message": message} if message else {}
        statuses = [container_status("learner", {"terminated": end})]
        phase = "Succeeded" if exit_code == 0 else "Failed"
        for pod in self.live_pods(name, "learner"):
            self.set_pod(
                pod, phase=phase, containerStatuses=statuses, conditions=[{"type": "Ready", "status": "False"}]
            )

    def end_beside_proxy(self, name: str, *, exit_code: int) -> None:
        """End the learner's container, while another one of its pods runs on."""
        ended_at = datetime.now(UTC).isoformat(timespec="seconds")
        end = {"exitCode": exit_code, "reason": "Error" if exit_code else "Completed", "finishedAt": ended_at}
        statuses = [container_status("learner", {"terminated": end}), container_status("proxy", {"running": {}})]
        for pod in self.live_pods(name, "learner"):
            conditions = [{"type": "Ready", "status": "False"}]
            self.set_pod(pod, phase="Running", containerStatuses=statuses, conditions=conditions)

    def has_all_objects(self, name: str) -> bool:
        return self.objects(name) == all_objects(name)

    def events(self, name: str) -> list[Manifest]:
        events = self._core.list_namespaced_event(self.namespace, field_selector=f"involvedObject.name={name}")
        return [
            {"reason": e.reason, "type": e.type, "message": e.message, "count": e.count}
            for e in events.items
            if e.involved_object.kind == "GVMTrainingJob"
        ]


def container_status(name: str, state: Manifest) -> Manifest:
    return {"name": name, "image": "x", "imageID": "", "ready": False, "restartCount": 0, "state": state}


def job(name: str, spec: Manifest | None = None, labels: dict[str, str] | None = None) -> Manifest:
    base: Manifest = {
        "model": {"path": "examples/arithmetic/policy"},
        "dataset": {"path": "examples/arithmetic/train.jsonl"},
        "rollout": {"replicas": 2},
    }
    for section, fields in (spec or {}).items():
        base[section] = {**base.get(section, {}), **fields} if isinstance(fields, dict) else fields
    for role in ("rollout", "learner", "allocator"):
        base[role] = {"nodeSelector": {"gvm-test": "no-node-has-this"}, **base.get(role, {})}
    return {
        "apiVersion": "gvm.rlhflow.dev/v1alpha1",
        "kind": "GVMTrainingJob",
        "metadata": {"name": name, "labels": labels or {}},
        "spec": base,
    }


class OperatorProcess:
    """`python -m gvm_operator` over one namespace."""

    def __init__(
        self,
        fork: Start,
        namespace: str,
        folder: Path,
        *,
        allocator_url: str = "http://127.0.0.1:1",
        own_namespace: str = "",
        kueue: bool = False,
        **more: str,
    ) -> None:
        self._fork = fork
        self.metrics_port, self.health_port = free_ports(2)
        key = folder / "key"
        key.write_bytes(KEY)
        self.log = folder / f"operator-{uuid.uuid4().hex[:6]}.log"
        settings = {
            "WATCH_NAMESPACES": namespace,
            "NAMESPACE": own_namespace,
            "KUEUE": str(kueue),
            "TOKEN_KEY_FILE": str(key),
            "ALLOCATOR_URL": allocator_url,
            "PROGRESS_SECONDS": "0.5",
            "RESYNC_SECONDS": "5",
            "METRICS_PORT": str(self.metrics_port),
            "HEALTH_PORT": str(self.health_port),
            **more,
        }
        self._environment = {**os.environ, **{f"GVM_OPERATOR_{name}": value for name, value in settings.items()}}
        self.process: BaseProcess | None = None

    def start(self) -> OperatorProcess:
        self.process = self._fork(self._environment, self.log)
        eventually(self.is_healthy, what=f"the operator is healthy; see {self.log}")
        return self

    def is_healthy(self) -> bool:
        assert self.process is not None
        assert self.process.is_alive(), self.log.read_text()
        with contextlib.suppress(httpx2.HTTPError):
            return httpx2.get(f"http://127.0.0.1:{self.health_port}/healthz", timeout=5).status_code == 200
        return False

    def kill(self) -> None:
        """SIGKILL: no time to put anything in order."""
        if self.process is not None:
            self.process.kill()
            self.process.join()

    def stop(self) -> None:
        if self.process is not None:
            self.process.terminate()
            self.process.join(timeout=30)
            has_ended = not self.process.is_alive()
            self.kill()
            assert has_ended, f"the operator does not end on SIGTERM; see {self.log}"

    def metrics(self) -> dict[str, float]:
        text = httpx2.get(f"http://127.0.0.1:{self.metrics_port}/metrics", timeout=5).text
        lines = (line.rpartition(" ") for line in text.splitlines() if not line.startswith("#"))
        return {name: float(value) for name, _, value in lines}


class Allocator:
    """A real allocator on this machine that stands for those of a namespace's jobs."""

    def __init__(self, namespace: str, folder: Path) -> None:
        self._namespace, self._folder, self.port = namespace, folder, free_ports(1)[0]
        self._process: subprocess.Popen[bytes] | None = None
        self._token = ""

    def start(self, name: str) -> None:
        """Serve the job of this name, whose token the operator derives."""
        self.stop()
        self._token = token(KEY, self._namespace, name)
        variables = {
            "GVM_RUN_DIR": str(self._folder),
            "GVM_HOST": "127.0.0.1",
            "GVM_PORT": str(self.port),
            "GVM_ALLOCATOR_TOKEN": self._token,
            "GVM_NAMESPACE": self._namespace,
        }
        self._process = subprocess.Popen([sys.executable, "-m", "gvm_allocator"], env={**os.environ, **variables})

        def is_up() -> bool:
            with contextlib.suppress(httpx2.HTTPError):
                return httpx2.get(f"http://127.0.0.1:{self.port}/readyz", timeout=2).status_code == 200
            return False

        eventually(is_up, what="the allocator answers")
        self._put(name, "", {"allocation": {}})

    def report(self, name: str, **progress: Any) -> None:
        """What the learner would say of its progress."""
        self._put(name, "/progress", progress)

    def _put(self, name: str, path: str, body: Manifest) -> None:
        url = f"http://127.0.0.1:{self.port}/v1/jobs/{name}{path}"
        answer = httpx2.put(url, json=body, headers={"Authorization": f"Bearer {self._token}"}, timeout=5)
        assert answer.status_code == 200, answer.text

    def stop(self) -> None:
        if self._process is not None:
            self._process.kill()
            self._process.wait()


@pytest.fixture
def wait() -> Callable[..., Any]:
    return eventually


@pytest.fixture(scope="session", autouse=True)
def _kubernetes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[None]:
    if os.environ.get("KUBECONFIG"):
        yield
        return
    with control_plane(tmp_path_factory.mktemp("kubernetes")) as path, pytest.MonkeyPatch.context() as patch:
        patch.setenv("KUBECONFIG", str(path))
        yield


@pytest.fixture(scope="session")
def crd(_kubernetes: None) -> None:
    """The CustomResourceDefinition of this tree."""
    kubectl("apply", "-f", str(DEFINITION))
    # Not `kubectl wait`, which takes a definition that has no status yet for an error.
    eventually(lambda: "Established=True" in _conditions_of_the_crd())


def _conditions_of_the_crd() -> str:
    template = "{range .status.conditions[*]}{.type}={.status} {end}"
    return kubectl("get", "crd", "gvmtrainingjobs.gvm.rlhflow.dev", "-o", f"jsonpath={template}")


def _without_rules(node: Any) -> Any:
    if isinstance(node, dict):
        return {key: _without_rules(value) for key, value in node.items() if key != "x-kubernetes-validations"}
    return [_without_rules(each) for each in node] if isinstance(node, list) else node


def _has_rules() -> bool:
    """Whether the API server refuses a job by a validation rule. It takes up a changed definition after a moment."""
    document = json.dumps(job("probe", {"rollout": {"topP": 0.7}}))
    command = ["kubectl", "--request-timeout=20s", "create", "-n", "default", "--dry-run=server", "-f", "-"]
    done = subprocess.run(command, input=document, text=True, capture_output=True, timeout=150)
    assert done.returncode == 0 or "set topP: 1" in done.stderr, done.stderr
    return done.returncode != 0


@pytest.fixture
def drop_rules(crd: None) -> Iterator[Callable[[], Callable[[], None]]]:
    """Call it to make the API server admit what one before Kubernetes 1.25 does, which knows no validation rules.

    The call returns a function that restores them before the test ends.
    """

    def restore() -> None:
        kubectl("apply", "-f", str(DEFINITION))
        eventually(_has_rules, what="the rules are back")

    def drop() -> Callable[[], None]:
        kubectl("apply", "-f", "-", stdin=json.dumps(_without_rules(yaml.safe_load(DEFINITION.read_text()))))
        eventually(lambda: not _has_rules(), what="the rules are gone")
        return restore

    yield drop
    restore()


@pytest.fixture(scope="session")
def storage_class(_kubernetes: None) -> None:
    """A default StorageClass, without which no job could ever start. Its provisioner does not exist."""
    key = "storageclass.kubernetes.io/is-default-class"
    existing = json.loads(kubectl("get", "storageclasses", "-o", "json"))["items"]
    if not any(each["metadata"].get("annotations", {}).get(key) == "true" for each in existing):
        metadata = {"name": "gvm-test", "annotations": {key: "true"}}
        manifest = {"apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "provisioner": "example.com/none"}
        kubectl("apply", "-f", "-", stdin=json.dumps(manifest | {"metadata": metadata}))


@pytest.fixture
def bench(crd: None, storage_class: None) -> Iterator[Bench]:
    """A namespace of its own."""
    name = f"gvm-test-{uuid.uuid4().hex[:8]}"
    kubectl("create", "namespace", name)
    yield Bench(name)
    kubectl("delete", "namespace", name, "--wait=false", "--ignore-not-found")


@pytest.fixture
def allocator(bench: Bench, tmp_path: Path) -> Iterator[Allocator]:
    running_allocator = Allocator(bench.namespace, tmp_path)
    yield running_allocator
    running_allocator.stop()


@pytest.fixture(scope="session")
def fork(_kubernetes: None) -> Iterator[Start]:
    """Starts an operator."""
    with preloaded("gvm_operator") as start:
        yield start


@pytest.fixture
def operator(fork: Start, bench: Bench, allocator: Allocator, tmp_path: Path) -> Iterator[OperatorProcess]:
    """An operator over the namespace."""
    process = OperatorProcess(
        fork, bench.namespace, tmp_path, allocator_url=f"http://127.0.0.1:{allocator.port}"
    ).start()
    yield process
    process.stop()
    log = process.log.read_text()
    assert "Traceback" not in log, log


@pytest.fixture
def start_operator(fork: Start, bench: Bench, tmp_path: Path) -> Iterator[Callable[..., OperatorProcess]]:
    """Starts an operator with other settings, named as its variables."""
    with contextlib.ExitStack() as stack:

        def start(**settings: str) -> OperatorProcess:
            process = OperatorProcess(fork, bench.namespace, tmp_path, **settings)
            stack.callback(process.stop)
            return process.start()

        yield start


@pytest.fixture
def operator_within(fork: Start, bench: Bench, tmp_path: Path) -> Iterator[OperatorProcess]:
    """An operator that lives in the namespace that it serves."""
    process = OperatorProcess(fork, bench.namespace, tmp_path, own_namespace=bench.namespace).start()
    yield process
    process.stop()


@pytest.fixture
def operator_with_kueue(fork: Start, bench: Bench, allocator: Allocator, tmp_path: Path) -> Iterator[OperatorProcess]:
    """An operator that leaves it to Kueue when a job may run."""
    url = f"http://127.0.0.1:{allocator.port}"
    process = OperatorProcess(fork, bench.namespace, tmp_path, allocator_url=url, kueue=True).start()
    yield process
    process.stop()


@pytest.fixture
def second_operator(fork: Start, bench: Bench, allocator: Allocator, tmp_path: Path) -> Iterator[OperatorProcess]:
    """Another one, over the same namespace."""
    process = OperatorProcess(
        fork, bench.namespace, tmp_path, allocator_url=f"http://127.0.0.1:{allocator.port}"
    ).start()
    yield process
    process.stop()
