"""What a job gets from a claim that exists, whatever its `storage` asks for. Pure."""

from collections.abc import Iterator, Sequence

from gvm_api import names
from gvm_api.errors import SpecProblem
from gvm_api.spec import GVMTrainingJob
from gvm_operator.children import placement
from gvm_operator.decision.observed import Manifest, Observed, is_leaving


def claim_of(observed: Observed, job: GVMTrainingJob) -> Manifest | None:
    """The claim that was created for a job of this name, if it exists and this job uses it."""
    claim, storage = observed.child("PersistentVolumeClaim", names.run_claim(job.metadata.name)), job.spec.storage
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
