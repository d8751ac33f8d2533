"""The pod in which the files of a job without an allocator are read.

It is the allocator's pod with another command, so whatever that needed to be admitted and to mount the volume applies.
"""

import os
import secrets
from collections.abc import Mapping, Sequence
from typing import Any

from gvm_api import names
from gvm_api.spec import API_VERSION, KIND, GVMTrainingJob
from gvm_operator.children import containers
from gvm_operator.children.labels import ROLE_LABEL, labels
from gvm_operator.children.pods import Manifest, pod_template
from gvm_operator.children.site import RUN_DIR, Images, cluster_site

IMAGE = "GVM_READER_IMAGE"
"""The environment variable that chooses the image."""

_LIFE_SECONDS = 6 * 3600
"""After this time a pod that nobody has deleted ends by itself."""


def job_of(resource: Mapping[str, Any]) -> GVMTrainingJob:
    """The job in a resource from the API server."""
    metadata = {key: resource["metadata"][key] for key in ("name", "namespace")}
    content = {"apiVersion": API_VERSION, "kind": KIND, "metadata": metadata, "spec": resource["spec"]}
    return GVMTrainingJob.model_validate(content, extra="ignore")


def images_of(resource: Mapping[str, Any]) -> Images | None:
    """The allocator's image, if the caller's environment or the job's resource names it."""
    status = resource.get("status") or {}
    image = os.environ.get(IMAGE) or status.get("allocatorImage") or resource["spec"].get("allocator", {}).get("image")
    return Images(allocator=image, pull_secrets=tuple(status.get("pullSecrets") or ())) if image else None


def images_in(learners: Sequence[Manifest]) -> Images | None:
    """The image of a learner's Job that is left, for jobs that ended under an operator before 0.4.0."""
    if not learners:
        return None
    pod = learners[0]["spec"]["template"]["spec"]
    secret_names = tuple(secret["name"] for secret in pod.get("imagePullSecrets") or ())
    container = pod["containers"][0]
    return Images(allocator=container["image"], pull_policy=container["imagePullPolicy"], pull_secrets=secret_names)


def manifest(job: GVMTrainingJob, images: Images, *, uid: str, sets_user_id: bool) -> Manifest:
    """A pod with a new name that mounts the job's volume read-only and waits. `uid` is that of the job."""
    site, name = cluster_site(job, images, sets_user_id=sets_user_id), job.metadata.name
    template = pod_template(job, names.ALLOCATOR, job.spec.allocator, containers.allocator(job, site), site)
    spec = template["spec"]
    own, *sidecars = spec["containers"]
    # The token's Secret may be gone, and a reader needs no settings.
    own = {key: value for key, value in own.items() if key not in ("env", "envFrom", "args") and "Probe" not in key}
    own |= {
        "image": images.allocator,
        "command": ["python", "-c", f"import time; time.sleep({_LIFE_SECONDS})"],
        "volumeMounts": [m | {"readOnly": True} if m["mountPath"] == RUN_DIR else m for m in own["volumeMounts"]],
    }
    # It does not wait for a learner. Without the job's labels the operator and the Services ignore it.
    affinity = {kind: rule for kind, rule in spec.get("affinity", {}).items() if kind == "nodeAffinity"}
    of_job = labels(job, names.ALLOCATOR)
    kept = {key: value for key, value in template["metadata"]["labels"].items() if key not in of_job}
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": template["metadata"]
        | {
            "name": f"{name}-reader-{secrets.token_hex(3)}",
            "labels": kept | {ROLE_LABEL: "reader"},
            "ownerReferences": [{"apiVersion": API_VERSION, "kind": KIND, "name": name, "uid": uid}],
        },
        "spec": spec
        | {
            "containers": [own, *sidecars],
            "affinity": affinity,
            "restartPolicy": "Never",
            "activeDeadlineSeconds": _LIFE_SECONDS,
            "terminationGracePeriodSeconds": 1,
        },
    }
