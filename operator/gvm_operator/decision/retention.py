"""Lets a job's claim outlive the job, unless the job has chosen otherwise. Pure."""

from gvm_api import names
from gvm_api.spec import GVMTrainingJob
from gvm_api.status import ClaimRetention
from gvm_operator.children import manifests
from gvm_operator.children.labels import INSTANCE_LABEL
from gvm_operator.children.site import cluster_site
from gvm_operator.decision import kept_claim, migrations
from gvm_operator.decision.actions import Action, Patch
from gvm_operator.decision.configuration import Operator
from gvm_operator.decision.observed import CLAIM, Manifest, Observed


def in_effect(observed: Observed) -> ClaimRetention:
    """What deleting the job does to its claim.

    A claim without an owner never gets one: it may be from an earlier job, or the user has taken it away.
    """
    if (observed.job["spec"].get("storage") or {}).get("claimRetentionPolicy") != "Delete":
        return "Retain"
    if migrations.is_deletion_filled_in(observed):
        return "RetainedByUpgrade"
    claim = _claim(observed)
    return "Delete" if claim is None or claim["metadata"].get("ownerReferences") else "Retain"


def owner_update(observed: Observed, job: GVMTrainingJob | None, operator: Operator) -> list[Action]:
    """Release a claim that is to outlive its job, in any phase, and even if the job's spec cannot be used."""
    owners = _owners_after_retaining(observed)
    if owners is None:
        return []
    annotations = _reader_annotation(job, operator) if job is not None else {}
    metadata = {"ownerReferences": owners or None, "labels": {INSTANCE_LABEL: None}, "annotations": annotations}
    return [Patch(kind=CLAIM, name=names.run_claim(observed.name), change={"metadata": metadata})]


def is_pending(observed: Observed) -> bool:
    """Whether a claim that is to be retained would still be deleted with the job."""
    return _owners_after_retaining(observed) is not None


def reader_update(observed: Observed, job: GVMTrainingJob, operator: Operator) -> list[Action]:
    """Keep a retained claim's note on how to mount it current. Placement only changes while the job has no pods."""
    claim = kept_claim.claim_of(observed, job)
    if claim is None or claim["metadata"].get("ownerReferences") or observed.status.phase == "Running":
        return []
    annotations = _reader_annotation(job, operator)
    if annotations.items() <= claim["metadata"].get("annotations", {}).items():
        return []
    return [Patch(kind=CLAIM, name=claim["metadata"]["name"], change={"metadata": {"annotations": annotations}})]


def _reader_annotation(job: GVMTrainingJob, operator: Operator) -> dict[str, str]:
    return manifests.reader_annotation(operator.job_defaults.applied_to(job), cluster_site(job, operator.images))


def _claim(observed: Observed) -> Manifest | None:
    return observed.child(CLAIM, names.run_claim(observed.name))


def _owners_after_retaining(observed: Observed) -> list[Manifest] | None:
    """The other owners of a claim that the job owns although it is to be retained. Otherwise None."""
    claim = _claim(observed)
    if claim is None or in_effect(observed) == "Delete":
        return None
    owners = claim["metadata"].get("ownerReferences") or ()
    others = [owner for owner in owners if owner["uid"] != observed.job["metadata"]["uid"]]
    return others if len(others) < len(owners) else None
