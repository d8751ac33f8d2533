"""The jobs of release 0.1.0, which only sampled in two stages and called that `policy: gvm`.

It had no fields for what was added since, so its records are read with the values that do what it did.
"""

import copy
from collections.abc import Iterator, Mapping
from typing import Any

from gvm_api.errors import SpecError
from gvm_api.migrations import filled_in
from gvm_api.migrations.retired import Spec, found_at
from gvm_api.paths import section_at, value_at
from gvm_api.spec import JobSpec
from gvm_api.spec.running import MAX_SECONDS

RANKS = "ranks.pt"
"""A file that only its checkpoints have."""

ALLOCATION_FIELDS = frozenset(
    {
        "policy", "samplesPerPrompt", "pilotSamples", "revisitPilotSamples", "pilotReuse", "minSamples", "maxSamples",
        "alpha", "beta", "prior", "discount", "gradNorm", "measureVariance", "parity",
    }
)  # fmt: skip
"""Later records have more, and a file written by hand has fewer."""

DEADLINES = ("activeDeadlineSeconds", "startupDeadlineSeconds", "ttlSecondsAfterFinished")
"""Fields of `runPolicy` that had no maximum."""

_ADDED: Mapping[str, object] = {
    "allocation.prior.source": "fixed",
    "algorithm.importance_cap": 0.0,
    "algorithm.replay.responses_per_iteration": 0,
}
"""Fields that it did not have, with the values that do what it did."""
_OTHER_DEFAULTS = ("allocation.discount", "algorithm.old_logprobs")


def has_recorded(allocation: Any) -> bool:
    """Whether it wrote this `allocation`."""
    is_complete = isinstance(allocation, Mapping) and allocation.keys() == ALLOCATION_FIELDS
    return is_complete and isinstance(allocation["prior"], Mapping)


def as_it_sampled(allocation: Mapping[str, Any]) -> dict[str, Any]:
    """The `allocation` of one of its runs, in today's words."""
    policy = "gvm_paper" if allocation["policy"] == "gvm" else allocation["policy"]
    return {**allocation, "policy": policy, "prior": {**allocation["prior"], "source": "fixed"}}


def as_it_ran(manifest: dict[str, Any]) -> dict[str, Any]:
    """The recorded job of one of its runs, in today's words."""
    spec = copy.deepcopy(manifest["spec"])
    spec["allocation"] = as_it_sampled(spec["allocation"])
    if isinstance(spec.get("algorithm"), dict):
        spec["algorithm"] |= {"importanceCap": 0.0, "replay": {"responsesPerIteration": 0}}
    return {**manifest, "spec": spec}


def refusals(spec: Any) -> Iterator[SpecError]:
    """An error for each value that only it accepted."""
    for name in DEADLINES:
        if isinstance(seconds := found_at(spec, f"runPolicy.{name}"), int) and seconds > MAX_SECONDS:
            yield SpecError(f"spec.runPolicy.{name}", f"{seconds} is more than {MAX_SECONDS}", "lower it")
    modes = found_at(spec, "storage.accessModes")
    if isinstance(modes, list) and ("ReadWriteOncePod" in modes or len(modes) == 3):
        reason = f"{modes} is not valid, because several pods mount the volume"
        yield SpecError("spec.storage.accessModes", reason, "use ReadWriteOnce or ReadWriteMany")


def limit_in_place(spec: Spec) -> None:
    """Replace those values."""
    for error in list(refusals(spec)):
        _, section, name = error.field.split(".")
        if name in DEADLINES:
            spec[section][name] = MAX_SECONDS
        else:
            spec[section][name] = list(dict.fromkeys(str(mode).removesuffix("Pod") for mode in spec[section][name]))


def filled_in_later(written: JobSpec, started: JobSpec) -> Iterator[str]:
    """The fields that only look as if they were set, if it began the run: they have the defaults of a later release."""
    if filled_in.was_filled_in(written) and all(value_at(started, path) == value for path, value in _ADDED.items()):
        for path in (*_ADDED, *_OTHER_DEFAULTS):
            field = type(section_at(written, path)).model_fields[path.rpartition(".")[2]]
            if value_at(written, path) == field.default:
                yield path
