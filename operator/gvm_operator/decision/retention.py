"""Lets a job's claim outlive the job, unless the job has chosen otherwise. Pure."""

from gvm_api import names
from gvm_api.spec import GVMTrainingJob
from gvm_api.status import ClaimRetention
from gvm_operator.children import manifests
from gvm_operator.children.labels import INSTANCE_LABEL
from gvm_operator.children.site import cluster_site
from gvm_operator.decision import kept_claim
from gvm_operator.decision.actions import Action, Patch
from gvm_operator.decision.configuration import Operator
from gvm_operator.decision.dropped_keys import last_applied
from gvm_operator.decision.observed import CLAIM, Manifest, Observed


def in_effect(observed: Observed) -> ClaimRetention:
    """What deleting the job does to its claim.

    Up to release 0.12.0 the API server filled in Delete, which looks the same as a Delete that the user chose. A claim
    without an owner never gets one: it may be from an earlier job, or the user has taken it away.
    """
    if _policy_in(observed.job) != "Delete":
        return "Retain"
    recorded, claim = observed.status.claim_retention, _claim(observed)
    if recorded == "RetainedByUpgrade" or (recorded is None and _is_of_earlier_release(observed)):
        return "RetainedByUpgrade"
    return "Delete" if claim is None or claim["metadata"].get("ownerReferences") else "Retain"


def owner_update(observed: Observed, job: GVMTrainingJob | None, operator: Operator) -> list[Action]:
    """Release a claim that is to outlive its job, in any phase, and even if the job's spec cannot be used."""
    owners = _owners_after_retaining(observed)
    if owners is None:
        return []
    annotations = _reader_annotation(job, operator) if job is not None else {}
    metadata = {"ownerReferences": owners or None, "labels": {INSTANCE_LABEL: None}, "annotations": annotations}
    return [Patch(kind=CLAIM, name=names.run_claim(observed.job["metadata"]["name"]), change={"metadata": metadata})]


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
    return [
        Patch(kind=claim["kind"], name=claim["metadata"]["name"], change={"metadata": {"annotations": annotations}})
    ]


def _reader_annotation(job: GVMTrainingJob, operator: Operator) -> dict[str, str]:
    return manifests.reader_annotation(operator.job_defaults.applied_to(job), cluster_site(job, operator.images))


def _is_of_earlier_release(observed: Observed) -> bool:
    """Whether an earlier operator has written the status, or the API server has added Delete to the applied file."""
    applied = last_applied(observed.job)
    return bool(observed.status.conditions) or (bool(applied) and _policy_in(applied) != "Delete")


def _policy_in(manifest: Manifest) -> object:
    storage = manifest["spec"].get("storage")
    return storage.get("claimRetentionPolicy") if isinstance(storage, dict) else None


def _claim(observed: Observed) -> Manifest | None:
    return observed.child(CLAIM, names.run_claim(observed.job["metadata"]["name"]))


def _owners_after_retaining(observed: Observed) -> list[Manifest] | None:
    """The other owners of a claim that the job owns although it is to be retained. Otherwise None."""
    claim = _claim(observed)
    if claim is None or in_effect(observed) == "Delete":
        return None
    owners = claim["metadata"].get("ownerReferences") or ()
    others = [owner for owner in owners if owner["uid"] != observed.job["metadata"]["uid"]]
    return others if len(others) < len(owners) else None
