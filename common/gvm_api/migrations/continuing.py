"""A run that began with a retired field or value: what it continues with, and what it is said to have had."""

import copy
from collections.abc import Iterator
from typing import Any

from gvm_api.errors import SpecProblem
from gvm_api.migrations import first_release, staleness, table
from gvm_api.migrations.jobs import upgraded_manifest
from gvm_api.migrations.new_jobs import without_retired
from gvm_api.migrations.retired import Spec, found_at
from gvm_api.paths import value_at, with_value
from gvm_api.spec import GVMTrainingJob


def continuing(manifest: dict[str, Any], started: GVMTrainingJob | None) -> dict[str, Any]:
    """`upgraded_manifest` for the job with which a run began. `started` is the run's record of it."""
    return upgraded_manifest(_as_it_was_meant(manifest, started))


def _as_it_was_meant(manifest: dict[str, Any], started: GVMTrainingJob | None) -> dict[str, Any]:
    """Release 0.1.0 called the paper's policy gvm."""
    used = started and started.spec.allocation
    if used and used.has_two_stages and found_at(manifest, "spec.allocation.policy") == "gvm":
        manifest = copy.deepcopy(manifest)
        # Releases up to 0.12.0 changed the other two where they would have given grpo groups of one.
        meant = {"policy": used.policy, "minSamples": used.min_samples, "pilotReuse": used.pilot_reuse}
        manifest["spec"]["allocation"] |= meant
    return manifest


def successions(manifest: dict[str, Any], started: GVMTrainingJob | None) -> list[SpecProblem]:
    """A warning for each retired field or value in the job with which a run began, with what takes its place."""
    spec, warnings = copy.deepcopy(_as_it_was_meant(manifest, started).get("spec", {})), list[SpecProblem]()
    converted = without_retired(spec)  # a later row may replace what an earlier one has set
    for row in table.RETIRED:
        if row.matters_in(spec):
            section, final = (found_at(each, row.path.rpartition(".")[0]) for each in (spec, converted))
            before, error = dict(section), row.refusal(spec)
            row.remove_from(spec)
            changed = [name for name, value in section.items() if before.get(name) != value == final.get(name)]
            new = ", ".join(f"{name}: {section[name]}" for name in changed)
            way = f"with {new:.200}" if new else "without it"
            warnings.append(SpecProblem(error.field, f"{error.reason}, so the run continues {way}"))
    return [*warnings, *limitations(manifest)]


def limitations(manifest: dict[str, Any]) -> Iterator[SpecProblem]:
    """A warning for each value that is lowered or replaced, because only an earlier release could run with it."""
    for error in (*staleness.refusals(manifest.get("spec")), *first_release.refusals(manifest.get("spec"))):
        limited = found_at(upgraded_manifest(manifest), error.field)
        yield SpecProblem(error.field, f"{error.reason}, so the run continues with {limited}")


def with_retired_values(job: GVMTrainingJob, recorded: Spec) -> GVMTrainingJob:
    """The job that was read from the `recorded` spec, with the method that it names. It is only for showing."""
    for row in table.RETIRED:
        is_retired = row.values and row.matters_in(recorded)
        if is_retired and value_at(job.spec, row.path) == found_at(without_retired(recorded), row.path):
            job = with_value(job, f"spec.{row.path}", row.value_in(recorded))
    return job


def is_succession(field: str, before: object) -> bool:
    """Whether a field, such as spec.algorithm.baseline, has only changed because its value is retired."""
    return any(field == f"spec.{row.path}" and before in row.values for row in table.RETIRED)
