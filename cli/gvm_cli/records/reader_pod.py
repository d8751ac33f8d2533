"""The pods in which the files of a job without an allocator are read, and those of `gvm upload` are written.

Each is the allocator's pod with another command, so whatever that needed to be admitted and to mount a volume applies.
"""

import json
import os
import secrets
import sys
from collections.abc import Mapping
from typing import Any

from gvm_api import names
from gvm_api.load import one_line, stored_job
from gvm_api.paths import with_value
from gvm_api.spec import GVMTrainingJob
from gvm_cli.records.cluster_session import LIFE_SECONDS, ClusterFilesError, ClusterSession
from gvm_operator.children import containers
from gvm_operator.children.defaults import recorded_in
from gvm_operator.children.labels import READER_ANNOTATION, ROLE_LABEL, labels
from gvm_operator.children.pods import Manifest, pod_template
from gvm_operator.children.site import RUN_DIR, Images, cluster_site
from gvm_operator.decision.acceptance import INVALID_JOB_DEFAULTS

IMAGE = "GVM_READER_IMAGE"
"""The environment variable that chooses the image."""

_PLACEMENT = ("nodeSelector", "affinity", "nodeName")


def job_of_claim(name: str, claim: Manifest) -> GVMTrainingJob:
    """A stand-in for a deleted job, with what its retained claim says about the pods that mounted it."""
    recorded = json.loads((claim["metadata"].get("annotations") or {}).get(READER_ANNOTATION) or "{}")
    spec = {"model": {"path": "none"}, "dataset": {"path": "none"}, **recorded}
    spec["storage"] = {"existingClaim": claim["metadata"]["name"]}
    return stored_job({"metadata": {"name": name, "namespace": claim["metadata"]["namespace"]}, "spec": spec})


def as_operator_would_run(job: GVMTrainingJob, session: ClusterSession) -> tuple[GVMTrainingJob, Images]:
    """A job that need not exist in the cluster with the operator's defaults, and its allocator's image.

    Raises:
        ClusterFilesError: neither the caller's environment, nor the job, nor an operator names the image. Or the
            operator's defaults are invalid.
    """
    if image := os.environ.get(IMAGE):
        return job, Images(allocator=image)
    try:
        answer = session.operator_defaults()
    except ClusterFilesError:
        if not job.spec.allocator.image:
            raise
        answer = None  # with its own image, it needs neither the operator nor access to jobs
    for condition in answer["status"].get("conditions", ()) if answer else ():
        if condition["reason"] == INVALID_JOB_DEFAULTS and condition.get("message"):
            raise ClusterFilesError(condition["message"])
    images = Images(allocator=job.spec.allocator.image) if job.spec.allocator.image else images_of(answer or {})
    if images is None:
        raise ClusterFilesError(
            f"no operator has named its container image in that namespace; set {IMAGE} to that of the allocator"
        )
    return (with_defaults_of(answer["metadata"]["name"], job, session) if answer else job), images


def fallbacks(
    job: GVMTrainingJob, tried: GVMTrainingJob, session: ClusterSession
) -> tuple[GVMTrainingJob, GVMTrainingJob]:
    """For a reader that cannot be placed as in `tried`: the job with today's defaults, and the job for any node.

    A claim leads the scheduler to a node that can mount it. Another volume, such as a hostPath, may hold other files on
    other nodes, so its choice of nodes stays. Both have today's tolerations and service account, which the image or the
    volume may need.
    """
    if not job.spec.storage.volume:
        template = job.spec.allocator.pod_template
        pod = {key: value for key, value in template.get("spec", {}).items() if key not in _PLACEMENT}
        job = _with_allocator(
            job, node_selector={}, affinity={}, priority_class_name=None, pod_template=template | {"spec": pod}
        )
    today = job = _with_allocator(job, tolerations=tried.spec.allocator.tolerations)
    try:
        if answer := session.operator_defaults():
            today = with_defaults_of(answer["metadata"]["name"], job, session)
    except ClusterFilesError as error:
        sys.stderr.write(f"gvm: continuing without the operator's jobDefaults: {one_line(str(error))}\n")
    if job.spec.storage.volume:
        return today, today
    current = today.spec.allocator
    return today, _with_allocator(job, tolerations=current.tolerations, pod_template=current.pod_template)


def _with_allocator(job: GVMTrainingJob, **fields: object) -> GVMTrainingJob:
    return with_value(job, "spec.allocator", job.spec.allocator.model_copy(update=fields))


def with_defaults_of(name: str, job: GVMTrainingJob, session: ClusterSession) -> GVMTrainingJob:
    """`job` with the defaults that the operator has recorded for the job `name`, such as tolerations."""
    try:
        return recorded_in(session.get("ConfigMap", names.defaults(name))).applied_to(job)
    except (ClusterFilesError, ValueError) as error:  # reading files needs no permission to read ConfigMaps
        sys.stderr.write(f"gvm: continuing without the operator's jobDefaults: {one_line(str(error))}\n")
        return job


def images_of(resource: Mapping[str, Any]) -> Images | None:
    """The allocator's image, if the caller's environment or the job's resource names it."""
    status = resource.get("status") or {}
    allocator = resource.get("spec", {}).get("allocator", {})
    image = os.environ.get(IMAGE) or status.get("allocatorImage") or allocator.get("image")
    return Images(allocator=image, pull_secrets=tuple(status.get("pullSecrets") or ())) if image else None


def uploader(job: GVMTrainingJob, images: Images, *, claim: Manifest, sets_user_id: bool) -> Manifest:
    """A pod that mounts another claim in place of the job's volume, and may write to it.

    It runs as the learner's user and on its nodes, because a new volume may be bound to the zone of its first pod.
    """
    spec = job.spec
    shared = ("node_selector", "affinity", "security_context")
    allocator = spec.allocator.model_copy(update={name: getattr(spec.learner, name) for name in shared})
    # With ReadWriteOnce, the pod gets the learner's tolerations.
    mounted = {"existing_claim": claim["metadata"]["name"], "volume": {}, "access_modes": ("ReadWriteOnce",)}
    parts = {"allocator": allocator, "storage": spec.storage.model_copy(update=mounted)}
    metadata = job.metadata.model_copy(update={"namespace": claim["metadata"]["namespace"]})
    writing = job.model_copy(update={"metadata": metadata, "spec": spec.model_copy(update=parts)})
    return manifest(writing, images, owner=claim, sets_user_id=sets_user_id, role="uploader")


def manifest(
    job: GVMTrainingJob, images: Images, *, owner: Manifest, sets_user_id: bool, role: str = "reader"
) -> Manifest:
    """A pod with a new name that mounts the job's volume and waits. It is deleted with `owner` at the latest."""
    site = cluster_site(job, images, sets_user_id=sets_user_id)
    template = pod_template(job, names.ALLOCATOR, job.spec.allocator, containers.allocator(job, site), site)
    spec = template["spec"]
    container, *sidecars = spec["containers"]
    # The token's Secret may be gone, and a reader needs no settings.
    container = {
        key: value for key, value in container.items() if key not in ("env", "envFrom", "args") and "Probe" not in key
    }
    access = {"readOnly": role == "reader"}
    container |= {
        "image": images.allocator,
        "command": ["python", "-c", f"import time; time.sleep({LIFE_SECONDS})"],
        "volumeMounts": [m | access if m["mountPath"] == RUN_DIR else m for m in container["volumeMounts"]],
    }
    # It does not wait for a learner.
    affinity = {kind: rule for kind, rule in spec.get("affinity", {}).items() if kind == "nodeAffinity"}
    spec = spec | {"containers": [container, *sidecars], "affinity": affinity}
    return standalone(job, template | {"spec": spec}, role=role, owner=owner)


def standalone(job: GVMTrainingJob, template: Manifest, *, role: str, owner: Manifest) -> Manifest:
    """A temporary pod from one of the job's templates. Without the job's labels, operator and Services ignore it."""
    kept = {key: value for key, value in template["metadata"]["labels"].items() if key not in labels(job, role)}
    reference = {key: owner[key] for key in ("apiVersion", "kind")}
    reference |= {key: owner["metadata"][key] for key in ("name", "uid")}
    name = f"{job.metadata.name}-{role}-{secrets.token_hex(3)}"
    metadata = {"name": name, "labels": kept | {ROLE_LABEL: role}, "ownerReferences": [reference]}
    lifetime = {"restartPolicy": "Never", "activeDeadlineSeconds": LIFE_SECONDS, "terminationGracePeriodSeconds": 1}
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": template["metadata"] | metadata,
        "spec": template["spec"] | lifetime,
    }
