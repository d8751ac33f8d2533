"""The job that `gvm eval` runs for a model: the user's own, with another model and perhaps other evaluation sets."""

import re
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from gvm_api import names
from gvm_api.base import Manifest
from gvm_api.load import validate_job
from gvm_api.spec import GVMTrainingJob
from gvm_cli.terminal import invalid_job
from gvm_host.model_folder import has_model_in_code
from gvm_operator.children import model_copy, placement
from gvm_operator.children.site import CODE_DIR, RUN_DIR

_ROW_FIELDS = ("name", "path", "config", "split", "limit", "holdOut")
"""Fields of an evaluation set that say which rows it has, and not how they are read and answered."""
_COLUMNS = ("promptField", "answerField", "idField", "imageField")


def with_sets(job: GVMTrainingJob, datasets: Sequence[str], fields: Mapping[str, object]) -> GVMTrainingJob:
    """The job with these evaluation sets, by default its own, in all of which `fields` are changed unless None.

    `datasets` are names of the job's sets, or paths, which are read and answered like its first set.

    Raises:
        InvalidJobError: there is no set, or the fields do not fit together.
    """
    manifest = _manifest(job)
    job_sets = {data.name: _manifest(data) for data in job.spec.evaluation.datasets}
    chosen = {} if datasets else job_sets
    for dataset in dict.fromkeys(datasets):
        name = _free_name(dataset, taken=[*chosen, *job_sets]) if dataset not in job_sets else dataset
        chosen[name] = job_sets.get(dataset) or {**_inherited_fields(job), "name": name, "path": dataset}
    if not chosen:
        raise invalid_job("--dataset", "is missing, and the job has no spec.evaluation.datasets", "give one of them")
    changes = {name: value for name, value in fields.items() if value is not None}
    # A limit would change which rows holdOut chooses, so the learner applies it to the chosen ones.
    without_limit = {name: value for name, value in changes.items() if name != "limit"}
    sets: list[dict[str, Any]] = [
        data | (without_limit if _holds_out(data | changes) else changes) for data in chosen.values()
    ]
    if "samples" in changes:
        sets = [data | {"passAt": [k for k in data.get("passAt", ()) if k <= data["samples"]]} for data in sets]
    manifest["spec"]["evaluation"] = {"datasets": sets, **_manifest(job.spec.evaluation, "metric")}
    manifest["spec"].get("allocation", {}).pop("knownRates", None)  # unused, and their source may be gone
    manifest["spec"].pop("sft", None)  # likewise
    manifest["spec"].get("algorithm", {}).pop("maxIterations", None)  # 0 would need sft
    return validate_job(manifest)


def _holds_out(data: Manifest) -> bool:
    return "holdOut" in data or not data.keys() & {"path", "split"}


def _inherited_fields(job: GVMTrainingJob) -> Manifest:
    dataset, sets = job.spec.dataset, job.spec.evaluation.datasets
    if not sets:
        return {name: value for name, value in _manifest(dataset).items() if name in _COLUMNS}
    source = sets[0].source_in(dataset)
    fields = {name: value for name, value in _manifest(sets[0].located(dataset)).items() if name not in _ROW_FIELDS}
    return fields if source is None else fields | {"source": dataset.sources[source].name}


def _free_name(path: str, *, taken: Sequence[str]) -> str:
    stem = re.sub(r"[^a-z0-9_]+", "-", Path(path).name.lower().partition(".")[0])[:36].strip("-_") or "data"
    candidates = (stem, *(f"{stem}-{number}" for number in range(2, len(taken) + 2)))
    return next(name for name in candidates if name not in taken)


def with_model(job: GVMTrainingJob, path: str, *, volume_of: str | None = None) -> GVMTrainingJob:
    """The job with another model. In a cluster, it uses the volume of the job `volume_of`."""
    if volume_of is not None:  # it has the copies of other jobs' models, and those jobs may be gone
        is_start = path == job.spec.model.path
        job = model_copy.with_copies(job, run=volume_of)
        path = job.spec.model.path if is_start else path
    manifest = _manifest(job)
    spec = manifest["spec"]
    if path != job.spec.model.path:
        spec["model"] = {name: value for name, value in spec["model"].items() if name != "revision"} | {"path": path}
        if job.spec.model.lora is not None:  # an adapter brings its own; the job's resources may not suffice without
            spec["model"]["lora"] = {"serving": job.spec.model.lora.serving}
    if volume_of is not None:
        if not (job.spec.storage.existing_claim or job.spec.storage.volume):
            spec.setdefault("storage", {})["existingClaim"] = names.run_claim(volume_of)
        mounts = [mount for mount in job.spec.rollout.volume_mounts if mount["mountPath"] != RUN_DIR]
        spec.setdefault("rollout", {})["volumeMounts"] = [
            *mounts,
            {"name": "run", "mountPath": RUN_DIR, "readOnly": True},
        ]
        # The claim may be ReadWriteOnce, whatever the job says.
        placement.prefer_node_of(spec.setdefault("learner", {}), volume_of)
        may_be_adapter = job.spec.model.lora is not None and path.startswith(RUN_DIR)
        needs_upload = may_be_adapter and has_model_in_code(job.spec) and not job.spec.rollout.colocate
        if needs_upload and (volume := spec["code"].get("volume")):
            spec["rollout"].setdefault("volumes", []).append({"name": "gvm-base-model", **volume})
            spec["rollout"]["volumeMounts"].append({"name": "gvm-base-model", "mountPath": CODE_DIR, "readOnly": True})
    return validate_job(manifest)


def _manifest(part: Any, *only: str) -> Manifest:
    return dict(part.model_dump(mode="json", include=set(only) or None, exclude_unset=True, exclude_none=True))
