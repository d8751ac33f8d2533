"""Lets a job's claim outlive the job, if claimRetentionPolicy says so. Pure."""

from gvm_api import names
from gvm_api.spec import GVMTrainingJob
from gvm_operator.children import manifests
from gvm_operator.children.labels import INSTANCE_LABEL
from gvm_operator.children.site import cluster_site
from gvm_operator.decision import kept_claim
from gvm_operator.decision.actions import Action, Patch
from gvm_operator.decision.configuration import Operator
from gvm_operator.decision.observed import Manifest, Observed


def owner_update(observed: Observed, job: GVMTrainingJob, operator: Operator) -> list[Action]:
    """Make the claim's owner follow claimRetentionPolicy, in any phase.

    A claim without an owner never gets one: it may be from an earlier job, or the user has taken it away.
    """
    owners = _owners_after_retaining(observed, job)
    if owners is None:
        return []
    annotations = _reader_annotation(job, operator)
    metadata = {"ownerReferences": owners or None, "labels": {INSTANCE_LABEL: None}, "annotations": annotations}
    return [Patch(kind="PersistentVolumeClaim", name=names.run_claim(job.metadata.name), change={"metadata": metadata})]


def is_pending(observed: Observed, job: GVMTrainingJob) -> bool:
    """Whether a claim that is to be retained would still be deleted with the job."""
    return _owners_after_retaining(observed, job) is not None


def reader_update(observed: Observed, job: GVMTrainingJob, operator: Operator) -> list[Action]:
    """Keep a retained claim's note on how to mount it current. Placement only changes while the job has no pods."""
    claim = kept_claim.claim_of(observed, job)
    if claim is None or claim["metadata"].get("ownerReferences") or observed.status.phase == "Running":
        return []
    annotations = _reader_annotation(job, operator)
    if annotations.items() <= claim["metadata"].get("annotations", {}).items():
        return []
    return [
        Patch(kind=claim["kind"], name=claim["metadata"]["name"], change={"metadata": {"annotations": annotations}})
    ]


def _reader_annotation(job: GVMTrainingJob, operator: Operator) -> dict[str, str]:
    return manifests.reader_annotation(operator.job_defaults.applied_to(job), cluster_site(job, operator.images))


def _owners_after_retaining(observed: Observed, job: GVMTrainingJob) -> list[Manifest] | None:
    """The other owners of a claim that the job owns although it is to be retained. Otherwise None."""
    claim = observed.child("PersistentVolumeClaim", names.run_claim(job.metadata.name))
    if claim is None or job.spec.storage.claim_retention_policy != "Retain":
        return None
    owners = claim["metadata"].get("ownerReferences") or ()
    others = [owner for owner in owners if owner["uid"] != observed.job["metadata"]["uid"]]
    return others if len(others) < len(owners) else None
