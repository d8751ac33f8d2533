"""The claim that is created for a job: what a job gets from one that exists, and whether it outlives the job. Pure.

It has a note of the run's settings for a job that is created again, because the run's own record is on the volume,
which only its pods can read. The note has no prompts, arguments or keys.
"""

import json
from collections.abc import Iterator, Sequence
from typing import Any

from pydantic.alias_generators import to_snake

from gvm_api import limits, names
from gvm_api.errors import SpecProblem
from gvm_api.job_file import resolution
from gvm_api.job_file.lost_settings import OF_THE_OPERATOR
from gvm_api.load import validate_job
from gvm_api.paths import with_default
from gvm_api.spec import GVMTrainingJob
from gvm_api.status import ClaimRetention
from gvm_operator.children import manifests, placement
from gvm_operator.children.labels import INSTANCE_LABEL, SETTINGS_ANNOTATION
from gvm_operator.children.merge import overlaid
from gvm_operator.children.site import cluster_site
from gvm_operator.decision import migrations
from gvm_operator.decision.actions import Action, Patch
from gvm_operator.decision.configuration import Operator
from gvm_operator.decision.objects import is_leaving
from gvm_operator.decision.observed import CLAIM, Manifest, Observed

NOTED = (
    *resolution.OF_THE_PODS,
    *resolution.OF_THE_REQUESTS,
    *("algorithm.seed", "evaluation.datasets", "storage.size"),
    *OF_THE_OPERATOR,
)
"""The fields on which a job's objects depend, unless leaving them out removes them."""


def claim_of(observed: Observed, job: GVMTrainingJob) -> Manifest | None:
    """The claim that was created for a job of this name, if it exists and this job uses it."""
    claim, storage = _claim(observed), job.spec.storage
    return None if claim is None or is_leaving(claim) or storage.existing_claim or storage.volume else claim


def access_modes(observed: Observed, job: GVMTrainingJob) -> list[str]:
    """The access modes of the job's claim, without those that a job cannot ask for. Empty if it has none yet."""
    modes = (claim_of(observed, job) or {}).get("spec", {}).get("accessModes", ())
    return [mode for mode in modes if mode in ("ReadWriteOnce", "ReadWriteMany")]


def unapplied_settings(observed: Observed, job: GVMTrainingJob) -> Iterator[SpecProblem]:
    """A warning for each field of `storage` that the claim does not follow."""
    from kubernetes.utils import parse_quantity  # slow to import, and most commands do not need it

    yield from _unapplied_access_modes(observed, job)
    if (claim := claim_of(observed, job)) is None:
        return
    storage, spec, name = job.spec.storage, claim.get("spec", {}), claim["metadata"]["name"]

    def warning(
        field: str, wanted: str, actual: str, fix: str = "for a new claim, give the job another name"
    ) -> SpecProblem:
        return SpecProblem(f"spec.storage.{field}", f"{wanted} was not applied, because claim {name} has {actual}", fix)

    size = spec.get("resources", {}).get("requests", {}).get("storage", storage.size)
    if parse_quantity(size) < parse_quantity(storage.size):
        fix = f"raise its request with kubectl edit pvc {name} if its class allows expansion, or use another job name"
        yield warning("size", storage.size, size, fix)
    if storage.storage_class_name and storage.storage_class_name != spec.get("storageClassName"):
        yield warning("storageClassName", storage.storage_class_name, spec.get("storageClassName") or "none")


def _unapplied_access_modes(observed: Observed, job: GVMTrainingJob) -> Iterator[SpecProblem]:
    """The stored job is compared, because `job` keeps the modes with which it started."""
    stored = (observed.job["spec"].get("storage") or {}).get("accessModes") or ()
    name = placement.claim_in(placement.run_volume(job))
    modes = observed.access_modes.get(name, job.spec.storage.access_modes)
    if set(modes) == {"ReadWriteOncePod"}:
        reason = f"claim {name} is ReadWriteOncePod, but both the learner and the allocator have to mount it"
        yield SpecProblem("spec.storage", reason, "use a claim with ReadWriteOnce or ReadWriteMany")
    elif set(modes) == {"ReadOnlyMany"}:
        reason = f"claim {name} is ReadOnlyMany, but the job has to write its run directory there"
        yield SpecProblem("spec.storage", reason, "create the job again, with a claim that can be written")
    elif stored and not job.spec.storage.volume and not _are_met(stored, modes):
        yield SpecProblem(
            "spec.storage.accessModes",
            f"{', '.join(stored)} was not applied, because claim {name} has {', '.join(modes)}",
            "the pods are placed to suit the claim; for other modes, create the job again with a new claim",
        )


def _are_met(wanted: Sequence[str], modes: Sequence[str]) -> bool:
    same_placement = ("ReadWriteMany" in wanted) == ("ReadWriteMany" in modes)
    return same_placement and {mode.removesuffix("Pod") for mode in wanted} <= set(modes)


def note_update(observed: Observed, job: GVMTrainingJob) -> list[Action]:
    """Note the fields that the job states, once it has trained. Before that, its learner may still refuse them."""
    claim = claim_of(observed, job)
    if claim is None or not observed.status.progress.iteration or is_leaving(observed.job):
        return []
    stated = job.spec.model_dump(mode="json", include=_noted_attributes(), exclude_unset=True, exclude_none=True)
    note = json.dumps({name: section for name, section in stated.items() if section}, sort_keys=True)
    return [] if note == _note_on(claim) else _annotate(claim, {SETTINGS_ANNOTATION: note})


def recorded_job(observed: Observed, job: GVMTrainingJob) -> GVMTrainingJob | None:
    """The job with the noted values. None if its claim has no note that can be read; the learner then checks them."""
    if (claim := claim_of(observed, job)) is None:
        return None
    manifest = job.model_dump(mode="json", exclude_unset=True, exclude_none=True)
    try:
        manifest = overlaid(manifest, {"spec": limits.parse_json(_note_on(claim))})
        noted = validate_job(manifest, is_recorded=True, skips_unknown=True)
    except ValueError:  # edited by hand; `note_update` writes it again
        return None
    if job.spec.learner.resources.num_gpus:  # the note does not say how many the run had
        return with_default(noted, "spec.learner.processesPerNode", job.spec.learner.processes_per_node)
    return noted


def _noted_attributes() -> dict[str, Any]:
    tree: dict[str, Any] = {}
    for path in NOTED:
        *sections, name = map(to_snake, path.split("."))
        part = tree
        for section in sections:
            part = part.setdefault(section, {})
        part[name] = True
    return tree


def _note_on(claim: Manifest) -> str:
    return str((claim["metadata"].get("annotations") or {}).get(SETTINGS_ANNOTATION, "{}"))


def retention(observed: Observed) -> ClaimRetention:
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


def awaits_release(observed: Observed) -> bool:
    """Whether a claim that is to be retained would still be deleted with the job."""
    return _owners_after_retaining(observed) is not None


def reader_update(observed: Observed, job: GVMTrainingJob, operator: Operator) -> list[Action]:
    """Keep a retained claim's note on how to mount it current. Placement only changes while the job has no pods."""
    claim = claim_of(observed, job)
    if claim is None or claim["metadata"].get("ownerReferences") or observed.status.phase == "Running":
        return []
    return _annotate(claim, _reader_annotation(job, operator))


def _annotate(claim: Manifest, annotations: dict[str, str]) -> list[Action]:
    if annotations.items() <= (claim["metadata"].get("annotations") or {}).items():
        return []
    return [Patch(kind=CLAIM, name=claim["metadata"]["name"], change={"metadata": {"annotations": annotations}})]


def _reader_annotation(job: GVMTrainingJob, operator: Operator) -> dict[str, str]:
    return manifests.reader_annotation(operator.job_defaults.applied_to(job), cluster_site(job, operator.images))


def _claim(observed: Observed) -> Manifest | None:
    return observed.child(CLAIM, names.run_claim(observed.name))


def _owners_after_retaining(observed: Observed) -> list[Manifest] | None:
    """The other owners of a claim that the job owns although it is to be retained. Otherwise None."""
    claim = _claim(observed)
    if claim is None or retention(observed) == "Delete":
        return None
    owners = claim["metadata"].get("ownerReferences") or ()
    others = [owner for owner in owners if owner["uid"] != observed.job["metadata"]["uid"]]
    return others if len(others) < len(owners) else None
