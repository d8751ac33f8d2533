"""What a job that has started keeps, although a later release has other defaults.

A run records its job with all defaults written out. Release 0.1.0 only sampled in two stages, called that `policy:
gvm`, and had no fields for what was added since. Its records are read with the values that do what it did.
"""

import copy
from collections.abc import Mapping
from typing import Any

from pydantic import BaseModel

from gvm_api.spec import GVMTrainingJob

_FIRST_FIELDS = frozenset(
    {
        "policy", "samplesPerPrompt", "pilotSamples", "revisitPilotSamples", "pilotReuse", "minSamples", "maxSamples",
        "alpha", "beta", "prior", "discount", "gradNorm", "measureVariance", "parity",
    }
)  # fmt: skip
"""The fields of `allocation` in 0.1.0. Later records have more, and a file written by hand has fewer."""

_ADDED = (
    "allocation.schedule",
    "allocation.prior.source",
    "allocation.discount_per",
    "algorithm.importance_cap",
    "algorithm.replay.responses_per_iteration",
)
"""Fields that 0.1.0 did not have, and whose default does something that it did not do."""

_OTHER_DEFAULTS = ("allocation.discount", "algorithm.old_logprobs")
"""Fields that had another default in 0.1.0."""


def upgraded_allocation(allocation: Any) -> Any:
    """An `allocation` in a job file, a database or a snapshot of any release, with today's fields."""
    if not _is_of_first_release(allocation):
        return allocation
    return {
        **allocation,
        "policy": "gvm_paper" if allocation["policy"] == "gvm" else allocation["policy"],
        "schedule": "two_stage",
        "prior": {"source": "fixed", **allocation["prior"]},
        "discountPer": "visit",
    }


def upgraded_job(manifest: dict[str, Any]) -> dict[str, Any]:
    """A job that any release recorded, with the values that make today's release do the same."""
    spec = manifest.get("spec")
    if not isinstance(spec, dict) or not _is_of_first_release(spec.get("allocation")):
        return manifest
    spec = copy.deepcopy(spec)
    spec["allocation"] = upgraded_allocation(spec["allocation"])
    if isinstance(spec.setdefault("algorithm", {}), dict):
        spec["algorithm"] = {"importanceCap": 0.0, "replay": {"responsesPerIteration": 0}, **spec["algorithm"]}
    return {**manifest, "spec": spec}


def _is_of_first_release(allocation: Any) -> bool:
    is_complete = isinstance(allocation, Mapping) and allocation.keys() == _FIRST_FIELDS
    return is_complete and isinstance(allocation["prior"], Mapping)


def resuming(job: GVMTrainingJob, started: GVMTrainingJob) -> GVMTrainingJob:
    """`job` as it continues the run that recorded `started`: what it leaves to defaults stays as it was then."""
    kept = [] if _is_set(job.spec, "allocation.samples_per_prompt") else ["allocation.samples_per_prompt"]
    if started.spec.allocation.discount_per == "visit":
        # The API server fills in the defaults of new fields, so in a cluster they only look as if they were set.
        kept += [path for path in _ADDED if _is_default(job.spec, path)]
        kept += [path for path in _OTHER_DEFAULTS if not _is_set(job.spec, path)]
        if (job.spec.allocation.policy, started.spec.allocation.policy) == ("gvm", "gvm_paper"):
            kept.append("allocation.policy")
    spec = job.spec
    for path in kept:
        spec = _with(spec, path, getattr(*_place(started.spec, path)))
    return job.model_copy(update={"spec": spec})


def _place(model: BaseModel, path: str) -> tuple[BaseModel, str]:
    """The model that has the field at the end of a path, and the field's name."""
    name, _, rest = path.partition(".")
    return _place(getattr(model, name), rest) if rest else (model, name)


def _is_set(model: BaseModel, path: str) -> bool:
    part, name = _place(model, path)
    return name in part.model_fields_set


def _is_default(model: BaseModel, path: str) -> bool:
    part, name = _place(model, path)
    return bool(getattr(part, name) == type(part).model_fields[name].default)


def _with(model: Any, path: str, value: object) -> Any:
    name, _, rest = path.partition(".")
    return model.model_copy(update={name: _with(getattr(model, name), rest, value) if rest else value})
