"""Makes a job the owner of its objects: of new ones, and of those that a restore has left without one. Pure."""

from gvm_api import names
from gvm_api.spec import GVMTrainingJob
from gvm_operator.children.labels import UID_LABEL
from gvm_operator.children.manifests import WORKLOADS
from gvm_operator.children.merge import overlaid
from gvm_operator.decision.actions import Action, Adopt, deletions
from gvm_operator.decision.objects import is_active, is_finished, is_leaving, role_of
from gvm_operator.decision.observed import Manifest, Observed


def owner_reference(job: Manifest) -> Manifest:
    """The owner reference that makes Kubernetes delete an object together with the job."""
    return {
        "apiVersion": job["apiVersion"],
        "kind": job["kind"],
        "name": job["metadata"]["name"],
        "uid": job["metadata"]["uid"],
        "controller": True,
        "blockOwnerDeletion": True,
    }


def with_owner(manifest: Manifest, job: Manifest, spec: GVMTrainingJob) -> Manifest:
    """The manifest with the job as its owner, so that both are deleted together."""
    if manifest["kind"] == "PersistentVolumeClaim" and spec.spec.storage.claim_retention_policy == "Retain":
        return manifest
    owned: Manifest = {"metadata": {"ownerReferences": [owner_reference(job)]}}
    if manifest["kind"] in WORKLOADS:
        owned["spec"] = {"template": {"metadata": {"labels": {UID_LABEL: job["metadata"]["uid"]}}}}
    return overlaid(manifest, owned)


def adoptions(observed: Observed) -> list[Adopt]:
    """Become the owner of children without one.

    A claim is never adopted, because it may have been detached to keep its checkpoints.
    """
    if is_leaving(observed.job):
        return []
    orphans = [child for child in observed.children if _is_orphan(child) and child["kind"] != "PersistentVolumeClaim"]
    return [
        Adopt(kind=child["kind"], name=child["metadata"]["name"], version=child["metadata"]["resourceVersion"])
        for child in orphans
    ]


def duplicates(observed: Observed, *, may_delete_pods: bool) -> list[Action]:
    """Delete learners that a restore has started next to the current attempt.

    A backup has no statuses, so failed Jobs run again. Its pods also return, but no Job controls them.
    """
    jobs = [
        job
        for attempt, job in observed.learner_jobs.items()
        if attempt < observed.attempt
        and not is_finished(job)
        and not is_leaving(job)
        and any(map(is_active, observed.learners_of(attempt)))
    ]
    pods = [
        pod
        for pod in (observed.pods if may_delete_pods else ())
        if role_of(pod) == names.LEARNER and is_active(pod) and _is_orphan(pod) and observed.is_inherited(pod)
    ]
    return deletions(jobs + pods)


def _is_orphan(child: Manifest) -> bool:
    return not child["metadata"].get("ownerReferences") and not is_leaving(child)
