"""The Kubernetes objects of a job. Pure and deterministic; `gvm render` and the operator use the same."""

import json
import math
from collections.abc import Sequence
from functools import lru_cache

from gvm_api import names, yaml_format
from gvm_api.base import Manifest
from gvm_api.job_file.written_out import annotations_for
from gvm_api.spec import API_VERSION, KIND, GVMTrainingJob
from gvm_operator.children import colocation, containers, model_copy, network
from gvm_operator.children.defaults import JobDefaults, with_default_access_modes
from gvm_operator.children.labels import (
    ATTEMPT_LABEL,
    INSTANCE_LABEL,
    READER_ANNOTATION,
    ROLE_LABEL,
    common,
    job_object,
    labels,
)
from gvm_operator.children.pods import pod_template
from gvm_operator.children.site import JOB_FILE_NAME, PORT, RENDEZVOUS_PORT, WEIGHTS_PORT, Site
from gvm_runs.adjustments import requests_of

_PORT = {"name": "http", "containerPort": PORT}
_ALIVE_SECONDS, _NUM_FAILURES = 20, 6
_STARTED_LATE = 600
"""Seconds, in addition to the startup deadline, after which Kubernetes reports a Deployment as stuck."""
WORKLOADS = ("Deployment", "Job")
"""Kinds of objects that create pods."""


def children(
    job: GVMTrainingJob,
    site: Site,
    *,
    token: str,
    attempt: int = 0,
    neighbours: network.Neighbours | None = None,
    defaults: JobDefaults | None = None,
) -> list[Manifest]:
    """All objects of a job, in the order in which they must be created.

    Args:
        token: bearer token between the job's own pods.
        attempt: number of the learner's gang, from 0.
        neighbours: who may connect to the pods. If None, no NetworkPolicies are created.
        defaults: the administrator's settings. The job file, which is compared with the job, only gets access modes.
    """
    job = model_copy.with_copies(job)
    name, file = job.metadata.name, job_file(with_default_access_modes(job, defaults.access_modes if defaults else ()))
    job = defaults.applied_to(job) if defaults else job
    policies = network.policies(job, neighbours) if neighbours is not None else []
    secret: Manifest = {"type": "Opaque", "stringData": {containers.TOKEN_KEY: token}}
    objects = [
        job_object(job, "v1", "ConfigMap", "config", name=names.config(name), data={JOB_FILE_NAME: file}),
        job_object(job, "v1", "Secret", names.ALLOCATOR, name=names.token_secret(name), **secret),
        *claims(job, site),
        *policies,
        _service(job, names.ALLOCATOR, {"http": PORT}, headless=False),
        # Headless, because the learner needs the address of every server to send it weights.
        _service(job, names.ROLLOUT, {"http": PORT}, headless=True),
        _service(job, names.LEARNER, {"rendezvous": RENDEZVOUS_PORT, "weights": WEIGHTS_PORT}, headless=True),
        _deployment(job, names.ALLOCATOR, 1, containers.allocator(job, site), site),
        _deployment(job, names.ROLLOUT, job.spec.rollout.replicas, containers.rollout(job, site), site),
        learner_job(job, site, attempt),
        # Last, because pods can do without them.
        *(_disruption_budget(job, role) for role in names.ROLES if getattr(job.spec, role).max_unavailable is not None),
    ]
    if _shares_a_pod(job, site):
        return [child for child in objects if child["metadata"]["labels"][ROLE_LABEL] != names.ROLLOUT]
    return objects


def _shares_a_pod(job: GVMTrainingJob, site: Site) -> bool:
    return job.spec.rollout.colocate and site.has_pods


def main_containers(children: Sequence[Manifest]) -> dict[str, Manifest]:
    """The main container of each role among `children`, merged with the user's podTemplate."""
    templates = (child["spec"]["template"] for child in children if child["kind"] in WORKLOADS)
    return {template["metadata"]["labels"][ROLE_LABEL]: template["spec"]["containers"][0] for template in templates}


def job_file(job: GVMTrainingJob) -> str:
    """The job as a file, with all defaults written out."""
    spec, annotations = job.spec.model_dump_json(exclude_none=True), requests_of(job) | annotations_for(job.spec)
    return _job_file(job.metadata.name, job.metadata.namespace, spec, tuple(annotations.items()))


@lru_cache(maxsize=1024)  # called whenever a job is compared, and YAML is slow
def _job_file(name: str, namespace: str, spec: str, annotations: tuple[tuple[str, str], ...]) -> str:
    metadata = {"name": name, "namespace": namespace, "annotations": dict(annotations)}
    return yaml_format.dump({"apiVersion": API_VERSION, "kind": KIND, "metadata": metadata, "spec": json.loads(spec)})


def reader_annotation(job: GVMTrainingJob, site: Site) -> dict[str, str]:
    """The annotation that lets `gvm download` read a retained claim."""
    pods = pod_template(job, names.ALLOCATOR, job.spec.allocator, containers.allocator(job, site), site)["spec"]
    kept = {"image_pull_policy", "resources", "node_selector", "affinity", "security_context"}
    allocator = job.spec.allocator.model_dump(mode="json", include=kept, exclude_defaults=True)
    allocator |= {key: pods[key] for key in ("tolerations", "imagePullSecrets") if key in pods}
    spec = job.spec.model_dump(mode="json", include={"common_metadata"}, exclude_none=True)
    return {
        READER_ANNOTATION: json.dumps({**spec, "allocator": {**allocator, "image": pods["containers"][0]["image"]}})
    }


def claims(job: GVMTrainingJob, site: Site) -> list[Manifest]:
    """The claim for the run directory, unless the job brings its own volume."""
    storage = job.spec.storage
    if storage.existing_claim or storage.volume:
        return []
    name = names.run_claim(job.metadata.name)
    claim = job_object(job, "v1", "PersistentVolumeClaim", "storage", name=name)
    if storage.claim_retention_policy == "Retain":
        # Argo CD deletes objects without an owner that carry an application's name here and are not in its sources.
        del claim["metadata"]["labels"][INSTANCE_LABEL]
        claim["metadata"].setdefault("annotations", {}).update(reader_annotation(job, site))
    return [unowned_claim(job, name, storage.size) | claim]


def unowned_claim(job: GVMTrainingJob, name: str, size: str) -> Manifest:
    """A claim of the same kind as the job's own, but without its labels, because other jobs may use it too."""
    storage = job.spec.storage
    spec: Manifest = {"accessModes": list(storage.access_modes), "resources": {"requests": {"storage": size}}}
    if storage.storage_class_name is not None:
        spec["storageClassName"] = storage.storage_class_name
    claim_metadata = {"name": name, **common(job, {})}
    return {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": claim_metadata, "spec": spec}


def _disruption_budget(job: GVMTrainingJob, role: str) -> Manifest:
    max_unavailable = getattr(job.spec, role).max_unavailable
    # By default, servers that crash would keep nodes from being drained.
    spec = {"maxUnavailable": max_unavailable, "unhealthyPodEvictionPolicy": "AlwaysAllow"}
    if role == names.LEARNER:
        # Kubernetes cannot evaluate maxUnavailable for the pods of a Job, and would then allow no disruption at all.
        spec = {"minAvailable": max(0, job.spec.learner.replicas - max_unavailable)}
    spec["selector"] = {"matchLabels": labels(job, role)}
    return job_object(job, "policy/v1", "PodDisruptionBudget", role, spec=spec)


def _service(job: GVMTrainingJob, role: str, ports: dict[str, int], *, headless: bool) -> Manifest:
    spec: Manifest = {
        "selector": labels(job, role),
        "ports": [{"name": name, "port": port, "targetPort": port} for name, port in ports.items()],
    }
    if headless:
        spec["clusterIP"] = "None"
        # Their pods are called by address. A mesh that took this for HTTP would not know the Host, and answer 503.
        spec["ports"] = [{**port, "appProtocol": "tcp"} for port in spec["ports"]]
        # The members of a gang must find each other before they are ready.
        spec["publishNotReadyAddresses"] = role == names.LEARNER
    return job_object(job, "v1", "Service", role, spec=spec)


def _deployment(job: GVMTrainingJob, role: str, replicas: int, container: Manifest, site: Site) -> Manifest:
    served = {**container, "ports": [_PORT], **_probes(job, role)}
    spec = {
        "replicas": replicas,
        # A second allocator would open the same database, and an additional server would request GPUs that are in use.
        "strategy": {"type": "Recreate"},
        # Pods that are still loading a large model are not stuck.
        "progressDeadlineSeconds": job.spec.run_policy.startup_deadline_seconds + _STARTED_LATE,
        "selector": {"matchLabels": labels(job, role)},
        "template": pod_template(job, role, getattr(job.spec, role), served, site),
    }
    return job_object(job, "apps/v1", "Deployment", role, spec=spec)


def _probes(job: GVMTrainingJob, role: str) -> Manifest:
    ready, alive = ("/readyz", "/healthz") if role == names.ALLOCATOR else ("/health", "/health")
    num_failures = _NUM_FAILURES
    if role == names.ROLLOUT:
        # This needs no token, but the engine, which is also busy during an ordinary sync. A job's own image that does
        # not know the parameter ignores it, whereas it would refuse another path.
        alive = "/health?engine=true"
        num_failures += math.ceil(job.spec.weight_sync.timeout_seconds / _ALIVE_SECONDS)
    return {
        # Loading a large model takes time, which is limited by the startup deadline.
        "startupProbe": {
            **_get(ready, period_seconds=5),
            "failureThreshold": max(1, job.spec.run_policy.startup_deadline_seconds // 5),
        },
        "readinessProbe": _get(ready, period_seconds=5),
        "livenessProbe": {
            **_get(alive, period_seconds=_ALIVE_SECONDS),
            "timeoutSeconds": _ALIVE_SECONDS,  # an engine only answers between its steps, and each miss is a warning
            "failureThreshold": num_failures,
        },
    }


def _get(path: str, *, period_seconds: int) -> Manifest:
    return {"httpGet": {"path": path, "port": "http"}, "periodSeconds": period_seconds, "timeoutSeconds": 5}


def learner_job(job: GVMTrainingJob, site: Site, attempt: int) -> Manifest:
    """The Job for one attempt of the learner."""
    if _shares_a_pod(job, site):
        job, container = colocation.shared_pod(job, site)
    else:
        container = containers.learner(job, site)
    learner = job.spec.learner
    name = names.learner_attempt(job.metadata.name, attempt)
    template = pod_template(job, names.LEARNER, learner, {**container, "ports": [_PORT]}, site, gang=name)
    spec = {
        "completionMode": "Indexed",
        "completions": learner.replicas,
        "parallelism": learner.replicas,
        "backoffLimit": 0,  # the operator restarts the whole gang after a failure
        "template": template,
    }
    manifest = job_object(job, "batch/v1", "Job", names.LEARNER, name=name, spec=spec)
    for labelled in (manifest, template):
        labelled["metadata"]["labels"][ATTEMPT_LABEL] = str(attempt)
    return manifest
