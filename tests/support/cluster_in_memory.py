"""A cluster in memory, for tests: it stores objects, and acts as Kubernetes' controllers and a kubelet do.

So a job can live its whole life within milliseconds, under an operator that looks at it when it is told to.
"""

import copy
import json
import threading
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from typing import Any

from gvm_api.progress import Progress
from gvm_api.spec import API_VERSION, KIND
from gvm_operator.children.labels import ROLE_LABEL
from gvm_operator.children.network import Neighbours
from gvm_operator.children.site import Images
from gvm_operator.children.workload import KUEUE_WORKLOAD
from gvm_operator.clients.cluster import CHILD_KINDS, Cluster, ClusterError, Listing
from gvm_operator.decision.actions import ReconcileResult
from gvm_operator.decision.configuration import Operator
from gvm_operator.decision.objects import is_active, is_finished, stamp
from gvm_operator.decision.observed import CLAIM, Observed, read_status
from gvm_operator.decision.reconcile import desired
from gvm_operator.decision.references import references, with_referenced
from gvm_operator.runtime.cache import Cache
from gvm_operator.runtime.execution import carry_out

Manifest = dict[str, Any]
START = datetime(2026, 3, 2, 12, 0, tzinfo=UTC)
"""When every life in memory begins."""


def new_job(name: str = "a", **spec: Any) -> Manifest:
    """A GVMTrainingJob as a user writes it; sections of the spec by their names, e.g. runPolicy={...}."""
    return {
        "apiVersion": API_VERSION,
        "kind": KIND,
        "metadata": {"name": name, "namespace": "default"},
        "spec": {"model": {"path": "m"}, "dataset": {"path": "d.jsonl"}, **spec},
    }


def new_pod(
    role: str = "learner",
    name: str = "",
    *,
    phase: str = "Running",
    attempt: int | None = None,
    waiting: Manifest | None = None,
    terminated: Manifest | None = None,
    last: Manifest | None = None,
    **status: Any,
) -> Manifest:
    """A pod of job a with one container; a Running one that neither waits nor ended is ready."""
    labels = {"gvm.rlhflow.dev/job": "a", "app.kubernetes.io/component": role}
    if role == "learner":
        labels["gvm.rlhflow.dev/attempt"] = str(attempt or 0)
    state = {"waiting": waiting} if waiting else {"terminated": terminated} if terminated else {"running": {}}
    container = {"name": role, "image": f"{role}:1", "state": state, "lastState": {"terminated": last} if last else {}}
    is_up = phase == "Running" and not waiting and not terminated
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": name or f"a-{role}-x", "namespace": "default", "uid": f"uid-{name}", "labels": labels},
        "spec": {},
        "status": {
            "phase": phase,
            "containerStatuses": [container] if phase != "Pending" or waiting else [],
            "conditions": [{"type": "Ready", "status": "True" if is_up else "False"}],
            **status,
        },
    }


def use_mirror(manifest: Manifest) -> None:
    """A webhook that takes a Deployment's images from another registry, and puts a proxy before its containers."""
    if manifest["kind"] == "Deployment":
        pod = manifest["spec"]["template"]["spec"]
        own = [container for container in pod["containers"] if container["name"] != "proxy"]
        mirrored = [each | {"image": f"mirror.example/{each['image'].rpartition('/')[2]}"} for each in own]
        pod["containers"] = [{"name": "proxy", "image": "proxy:1"}, *mirrored]


_Lines = list[str]
_Manifests = list[Manifest]  # within the class, list is a method


class FakeCluster:
    """A cluster in memory, and its clock.

    The API server with the methods of the operator's `Cluster`: versions, uids, generations, preconditions, garbage
    collection. The controllers of Deployments and Jobs and one kubelet, which act when `step` is called. `fault` is
    asked before every request, and may raise or change what is there.
    """

    def __init__(self) -> None:
        self.now = START
        self.objects: dict[tuple[str, str, str], Manifest] = {}
        self.log: _Lines = []
        """Every request that changed something, e.g. create Deployment a-rollout."""
        self.fault: Callable[[str, str, str], None] = _no_fault
        self.stuck: dict[str, Manifest] = {}
        """The pod status of roles whose pods do not come up."""
        self.nodes: _Lines = []
        """The nodes, of which a pod gets the first one that it prefers most. Without any, pods have no nodeName."""
        self.lost_nodes: dict[str, datetime] = {}
        """Nodes that do not respond, and when their pods are evicted."""
        self.webhook: Callable[[Manifest], None] = lambda _: None
        """Changes each object that is created or patched, as a mutating admission webhook does."""
        self.events: _Manifests = []
        self._count = 0
        self._lock = threading.RLock()  # a controller's workers come from several threads

    # What the operator calls.

    def list(self, kind: str, selector: str = "") -> Listing:
        assert not selector, "only a real API server reads selectors"
        self.fault("list", kind, "")
        with self._lock:
            items = [copy.deepcopy(manifest) for (its, *_), manifest in self.objects.items() if its == kind]
            return Listing(items=items, resource_version=self._count)

    find = Cluster.find

    def get(self, kind: str, namespace: str, name: str) -> Manifest:
        self.fault("get", kind, name)
        with self._lock:
            return copy.deepcopy(self._at(kind, namespace, name))

    def create(self, manifest: Manifest, *, dry_run: bool = False) -> Manifest:
        kind, metadata = manifest["kind"], manifest["metadata"]
        self.fault("create", kind, metadata["name"])
        with self._lock:
            key = (kind, metadata["namespace"], metadata["name"])
            if key in self.objects:
                raise ClusterError(409, "AlreadyExists", f"{kind} {metadata['name']} already exists")
            if dry_run:
                return _plain(manifest)
            self._log("create", kind, metadata["name"])
            made = _plain(manifest)
            self.webhook(made)
            made["metadata"] |= {"uid": f"uid-{self._count + 1}", "creationTimestamp": stamp(self.now), "generation": 1}
            self.objects[key] = made
            self._touch(made)
            return copy.deepcopy(made)

    def patch(self, kind: str, namespace: str, name: str, change: Manifest, *, subresource: str = "") -> Manifest:
        self.fault("patch", f"{kind}/{subresource}" if subresource else kind, name)
        with self._lock:
            manifest = self._at(kind, namespace, name)
            version = manifest["metadata"]["resourceVersion"]
            if change.get("metadata", {}).get("resourceVersion", version) != version:
                raise ClusterError(409, "Conflict", "the object has been modified")
            if subresource:
                change = {subresource: change[subresource]}
            else:
                is_handover = change.keys() == {"metadata"} and change["metadata"].keys() == {"ownerReferences"}
                self._log("hand over" if is_handover else "patch", kind, name)
            self._change(manifest, _plain(change))
            return copy.deepcopy(manifest)

    def patch_status(self, job: Manifest, status: Manifest) -> Manifest:
        metadata = job["metadata"]
        change = {"metadata": {"resourceVersion": metadata["resourceVersion"]}, "status": status}
        return self.patch(KIND, metadata["namespace"], metadata["name"], change, subresource="status")

    def delete(self, kind: str, namespace: str, name: str, *, uid: str = "", force: bool = False) -> None:
        self.fault("delete", kind, name)
        with self._lock:
            manifest = self.objects.get((kind, namespace, name))
            if manifest is None or (uid and manifest["metadata"]["uid"] != uid):
                return
            self._log("delete", kind, name)
            self._remove(manifest, force=force)
            self._collect_garbage()

    def record(self, event: Manifest) -> None:
        self.fault("create", "Event", event["metadata"]["name"])
        with self._lock:
            self.events.append(_plain(event))

    def events_of(self, manifest: Manifest) -> tuple[Manifest, ...]:
        uid = manifest["metadata"]["uid"]
        return tuple(event for event in self.events if event["involvedObject"]["uid"] == uid)

    # What a user does.

    def apply(self, job: Manifest) -> None:
        """Create the job, or give it another spec."""
        with self._lock:
            known = self.objects.get((KIND, "default", job["metadata"]["name"]))
            if known is None:
                self.create(job)
            elif known["spec"] != job["spec"]:
                known["spec"] = _plain(job["spec"])
                known["metadata"]["generation"] += 1
                self._touch(known)

    def edit(self, section: str, name: str = "a", **fields: Any) -> None:
        """Change fields of one section of a job's spec; None removes one."""
        job = copy.deepcopy(self.job(name))
        merged = {**job["spec"].get(section, {}), **fields}
        job["spec"][section] = {key: value for key, value in merged.items() if value is not None}
        self.apply(job)

    def suspend(self, suspend: bool, name: str = "a") -> None:
        """Suspend a job, or resume it."""
        job = copy.deepcopy(self.job(name))
        job["spec"]["suspend"] = suspend
        self.apply(job)

    def add_claim(self, name: str, *modes: str) -> None:
        """Create a claim of the user's own, which gets a volume at once."""
        claim = {"kind": CLAIM, "metadata": {"name": name, "namespace": "default"}, "spec": {"accessModes": modes}}
        self.create(claim | {"status": {"phase": "Bound"}})

    def hold(self, objects: _Manifests) -> None:
        """Be a cluster that had these objects, from another cluster's `objects`."""
        self.objects = {_key(manifest): copy.deepcopy(manifest) for manifest in objects}
        self._count = max(int(manifest["metadata"]["resourceVersion"]) for manifest in objects)

    # What is there.

    def job(self, name: str = "a") -> Manifest:
        return self._at(KIND, "default", name)

    def status(self, name: str = "a") -> Manifest:
        return self.job(name).get("status") or {}

    def role(self, role: str, name: str = "a") -> Manifest:
        return next(each for each in self.status(name)["roles"] if each["name"] == role)

    def condition(self, kind: str, name: str = "a") -> Manifest:
        return next((c for c in self.status(name).get("conditions", ()) if c["type"] == kind), {})

    def names(self, *kinds: str) -> _Lines:
        return sorted(name for kind, _, name in tuple(self.objects) if kind in kinds)

    def pods(self, role: str = "") -> _Manifests:
        with self._lock:
            pods = [manifest for (kind, *_), manifest in self.objects.items() if kind == "Pod"]
        return [pod for pod in pods if role in ("", pod["metadata"]["labels"][ROLE_LABEL])]

    def active_pods(self, role: str = "") -> _Manifests:
        return [pod for pod in self.pods(role) if is_active(pod)]

    # What the rest of a cluster does.

    def wait(self, seconds: float) -> None:
        """Let time pass."""
        self.now += timedelta(seconds=seconds)

    def step(self, num_steps: int = 1) -> None:
        """Controllers and kubelet each act once, and a second passes."""
        for _ in range(num_steps):
            with self._lock:
                self._run_kubelet()
                for (kind, *_), manifest in tuple(self.objects.items()):
                    if kind == "Deployment":
                        self._run_deployment(manifest)
                    elif kind == "Job":
                        self._run_job(manifest)
                self._collect_garbage()
            self.wait(1)

    def lose_node(self, node: str, *, evicts_after: float = 300) -> None:
        """A node stops responding. Its pods are not ready, and can no longer end."""
        self.lost_nodes[node] = self.now + timedelta(seconds=evicts_after)
        unready = {"type": "Ready", "status": "False", "lastTransitionTime": stamp(self.now)}
        for pod in filter(self._is_lost, self.active_pods()):
            self.set_status(
                pod, {**pod["status"], "conditions": [{"type": "ContainersReady", "status": "True"}, unready]}
            )

    def _is_lost(self, pod: Manifest) -> bool:
        return pod["spec"].get("nodeName") in self.lost_nodes

    def _evict(self, pod: Manifest) -> None:
        target = {"type": "DisruptionTarget", "status": "True", "message": "Taint manager: deleting"}
        self.set_status(pod, {**pod["status"], "conditions": [*pod["status"]["conditions"], target]})
        self._remove(pod)

    def _placement(self, spec: Manifest) -> Manifest:
        affinity = spec.get("affinity", {}).get("nodeAffinity", {})
        terms = affinity.get("preferredDuringSchedulingIgnoredDuringExecution", ())

        def score(node: str) -> int:
            excluded = ((each, each["preference"].get("matchFields", ())) for each in terms)
            return sum(each["weight"] for each, fields in excluded if all(node not in f["values"] for f in fields))

        free = [node for node in self.nodes if node not in self.lost_nodes]
        return {"nodeName": max(free, key=score)} if free else {}

    def end(self, role: str, exit_code: int = 0, *, message: str = "", reason: str = "") -> None:
        """The containers of a role's running pods end."""
        for pod in [pod for pod in self.active_pods(role) if pod["status"]["phase"] == "Running"]:
            if self._is_lost(pod):
                continue
            end = {"exitCode": exit_code, "reason": reason or ("Error" if exit_code else "Completed")}
            end |= {"message": message, "finishedAt": stamp(self.now)}
            ended = new_pod(role, phase="Failed" if exit_code else "Succeeded", terminated=end)
            self.set_status(pod, ended["status"])

    def _run_kubelet(self) -> None:
        for pod in self.pods():
            role = pod["metadata"]["labels"][ROLE_LABEL]
            if self._is_lost(pod):
                if is_active(pod) and not _is_going(pod) and self.now >= self.lost_nodes[pod["spec"]["nodeName"]]:
                    self._evict(pod)
            elif "deletionTimestamp" in pod["metadata"]:
                self.objects.pop(_key(pod), None)
                self._count += 1
            elif is_active(pod):
                self.set_status(pod, self.stuck.get(role) or new_pod(role)["status"])

    def _run_deployment(self, deployment: Manifest) -> None:
        pods = [pod for pod in self._owned(deployment) if is_active(pod) and not _is_going(pod)]
        for _ in range(deployment["spec"]["replicas"] - len(pods)):
            self._add_pod(deployment)
        for pod in pods[deployment["spec"]["replicas"] :]:
            self._remove(pod)

    def _run_job(self, job: Manifest) -> None:
        if is_finished(job):
            ended = datetime.fromisoformat(job["status"]["conditions"][-1].get("lastTransitionTime") or stamp(self.now))
            if (self.now - ended).total_seconds() >= job["spec"].get("ttlSecondsAfterFinished", 10**9):
                self._remove(job)
            return
        size, pods = job["spec"]["completions"], self._owned(job)
        deadline = timedelta(seconds=job["spec"].get("activeDeadlineSeconds", 10**9))
        phases = [pod["status"]["phase"] for pod in pods if not _is_going(pod)]
        if not job.get("status"):
            for _ in range(size):
                self._add_pod(job)
            self.set_status(job, {"active": size})
        elif "Failed" in phases or len(phases) < size or self.now - self._made_at(job) > deadline:
            is_late = self.now - self._made_at(job) > deadline
            self._finish(job, "Failed", "DeadlineExceeded" if is_late else "BackoffLimitExceeded")
            for pod in pods:
                if is_active(pod):
                    self._remove(pod)
        elif phases == ["Succeeded"] * size:
            self._finish(job, "Complete", "CompletionsReached")

    def _made_at(self, manifest: Manifest) -> datetime:
        return datetime.fromisoformat(manifest["metadata"]["creationTimestamp"])

    def _finish(self, job: Manifest, kind: str, reason: str) -> None:
        condition = {"type": kind, "status": "True", "reason": reason, "lastTransitionTime": stamp(self.now)}
        self.set_status(job, {"conditions": [{**condition, "message": "Job has reached the specified backoff limit"}]})

    def _add_pod(self, owner: Manifest) -> None:
        template, name = owner["spec"]["template"], owner["metadata"]["name"]
        metadata = {"name": f"{name}-{self._count}", "namespace": owner["metadata"]["namespace"]}
        metadata |= {"labels": template["metadata"]["labels"], "ownerReferences": [{"uid": owner["metadata"]["uid"]}]}
        pod = {"kind": "Pod", "metadata": metadata, "status": {"phase": "Pending"}}
        pod["spec"] = self._placement(template.get("spec", {}))
        self.objects[_key(pod)] = pod = copy.deepcopy(pod)
        pod["metadata"]["uid"] = f"uid-{self._count + 1}"
        self._touch(pod)

    def _owned(self, owner: Manifest) -> _Manifests:
        return [pod for pod in self.pods() if _owner(pod) == owner["metadata"]["uid"]]

    def _collect_garbage(self) -> None:
        while True:
            uids = {manifest["metadata"]["uid"] for manifest in self.objects.values()}
            orphans = [
                manifest
                for manifest in self.objects.values()
                if _owner(manifest) and _owner(manifest) not in uids and not _is_going(manifest)
            ]
            if not orphans:
                return
            for manifest in orphans:
                self._remove(manifest)

    def _remove(self, manifest: Manifest, *, force: bool = False) -> None:
        """A pod that holds resources is told to stop; all else is gone at once."""
        if manifest["kind"] == "Pod" and is_active(manifest) and not force:
            if not _is_going(manifest):
                manifest["metadata"]["deletionTimestamp"] = stamp(self.now)
                self._touch(manifest)
        else:
            self.objects.pop(_key(manifest), None)
            self._count += 1

    def _change(self, manifest: Manifest, change: Manifest) -> None:
        before = copy.deepcopy(manifest)
        _merge_patch(manifest, change)
        self.webhook(manifest)
        if manifest != before:
            self._touch(manifest)

    def set_status(self, manifest: Manifest, status: Manifest) -> None:
        """What an object's controller says of it."""
        if manifest.get("status") != status:
            manifest["status"] = copy.deepcopy(status)
            self._touch(manifest)

    def _touch(self, manifest: Manifest) -> None:
        self._count += 1
        manifest["metadata"]["resourceVersion"] = str(self._count)

    def _at(self, kind: str, namespace: str, name: str) -> Manifest:
        try:
            return self.objects[kind, namespace, name]
        except KeyError:
            raise ClusterError(404, "NotFound", f"{kind} {name} not found") from None

    def _log(self, verb: str, kind: str, name: str) -> None:
        self.log.append(f"{verb} {kind} {name}")


class FakeOperator:
    """What the operator does at one look, without threads and in the cluster's own time.

    It sees the cluster as of its last `refresh`, save what it was answered itself.
    """

    def __init__(self, cluster: FakeCluster, **settings: Any) -> None:
        self.cluster = cluster
        self.cache = Cache()
        self.progress: Progress | None = None
        self.settings = Operator(**{"images": Images(), "neighbours": Neighbours(operator="gvm-system"), **settings})
        self.decision = ReconcileResult()

    def refresh(self) -> FakeOperator:
        for kind in (KIND, *CHILD_KINDS, KUEUE_WORKLOAD):
            listing = self.cluster.list(kind)
            self.cache.replace_all(kind, listing.items, listing.resource_version)
        return self

    def observed(self, name: str = "a") -> Observed:
        key = ("default", name)
        job, children = self.cache.job(key), self.cache.children(key)
        assert job is not None
        observed = Observed(
            job=job,
            status=read_status(job),
            now=self.cluster.now,
            children=tuple(child for child in children if child["kind"] != "Pod"),
            pods=tuple(child for child in children if child["kind"] == "Pod"),
            progress=self.progress,
            jobs=self.cache.jobs_in("default"),
        )
        objects = {
            each: self.cluster.objects.get((each.kind, "default" if each.kind == CLAIM else "", each.name))
            for each in references(observed, self.settings.job_defaults)
        }
        return with_referenced(observed, objects)

    def decide(self) -> ReconcileResult:
        return desired(self.observed(), operator=self.settings, token="t0k3n")

    def look(self) -> ReconcileResult:
        """Decide, do and say; where somebody else was faster to say something, that is all that is learned."""
        if self.cache.job(("default", "a")) is None:
            return ReconcileResult()
        self.decision = self.decide()
        try:
            _, done = carry_out(self.cluster, self.observed(), self.decision, self.cache.store)
        except ClusterError as error:
            if error.code != 409:
                raise
        else:
            assert not done.refusals
        return self.decision

    def run(self, num_rounds: int = 3) -> ReconcileResult:
        """Look and let the cluster act, some rounds."""
        for _ in range(num_rounds):
            self.refresh().look()
            self.cluster.step()
        return self.refresh().look()


def _no_fault(*_: str) -> None:
    """Every request is served."""


def _plain(manifest: Manifest) -> Manifest:
    """A copy as it comes out of JSON; NaN is none."""
    copied: Manifest = json.loads(json.dumps(manifest, allow_nan=False))
    return copied


def _merge_patch(target: Manifest, change: Manifest) -> None:
    """RFC 7396."""
    for key, value in change.items():
        if value is None:
            target.pop(key, None)
        elif isinstance(value, dict):
            if not isinstance(target.get(key), dict):
                target[key] = {}
            _merge_patch(target[key], value)
        else:
            target[key] = value


def _key(manifest: Manifest) -> tuple[str, str, str]:
    return manifest["kind"], manifest["metadata"]["namespace"], manifest["metadata"]["name"]


def _owner(manifest: Manifest) -> str:
    owners = manifest["metadata"].get("ownerReferences") or [{"uid": ""}]
    return str(owners[0]["uid"])


def _is_going(manifest: Manifest) -> bool:
    return "deletionTimestamp" in manifest["metadata"]
