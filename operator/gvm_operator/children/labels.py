"""Labels and metadata by which a job's objects are found."""

import hashlib
import json
from typing import Any

from gvm_api import names
from gvm_api.spec import GVMTrainingJob
from gvm_api.spec.metadata import CommonMetadataSpec

JOB_LABEL = "gvm.rlhflow.dev/job"
"""Name of the job, on every child and pod."""
ATTEMPT_LABEL = "gvm.rlhflow.dev/attempt"
"""Number of the attempt from 0, on the learner's Jobs and pods."""
UID_LABEL = "gvm.rlhflow.dev/job-uid"
"""UID of the job, on every pod, because a deleted job may have had the same name."""
READER_ANNOTATION = "gvm.rlhflow.dev/reader"
"""On a retained claim: the part of the job's spec, as JSON, with which a pod can mount it after the job is gone."""
SETTINGS_ANNOTATION = "gvm.rlhflow.dev/settings"
"""On a job's claim: the part of its run's settings, as JSON, from which pods are built."""
IMAGE_ANNOTATION = "gvm.rlhflow.dev/image"
"""On a Deployment: the image that the operator wrote. An admission webhook may have given its pods another."""
ROLE_LABEL = "app.kubernetes.io/component"
INSTANCE_LABEL = "app.kubernetes.io/instance"
MANAGED_BY = {"app.kubernetes.io/managed-by": "gvm-operator"}


def labels(job: GVMTrainingJob, role: str) -> dict[str, str]:
    """The recommended labels, and those of the job."""
    return {
        "app.kubernetes.io/name": "gvm",
        INSTANCE_LABEL: job.metadata.name,
        ROLE_LABEL: role,
        **MANAGED_BY,
        JOB_LABEL: job.metadata.name,
    }


def job_object(
    job: GVMTrainingJob, version: str, kind: str, role: str, *, name: str = "", **body: Any
) -> dict[str, Any]:
    """An object of the job, with `body` beside its metadata. Without a name, it has that of its role."""
    name = name or names.child(job.metadata.name, role)
    metadata = {"name": name, "namespace": job.metadata.namespace, **common(job, labels(job, role))}
    return {"apiVersion": version, "kind": kind, "metadata": metadata, **body}


def common(job: GVMTrainingJob, operator_labels: dict[str, str]) -> dict[str, Any]:
    """`spec.commonMetadata` as part of an object's metadata, with the operator's own labels over it."""
    user_metadata = job.spec.common_metadata or CommonMetadataSpec()
    annotations = {"annotations": dict(user_metadata.annotations)} if user_metadata.annotations else {}
    return {"labels": {**user_metadata.labels, **operator_labels}, **annotations}


def checksum(value: object) -> str:
    """A label's value that changes with a JSON value."""
    return hashlib.sha256(json.dumps(value, sort_keys=True).encode()).hexdigest()[:16]
