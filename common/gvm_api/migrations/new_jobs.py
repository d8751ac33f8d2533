"""What a new job may not have any more."""

import copy
from typing import Any

from gvm_api.errors import SpecError, SpecProblem
from gvm_api.migrations import staleness, table


def refusals(spec: Any) -> list[SpecError]:
    """An error with the replacement for each retired field or value, unless it is harmless."""
    return [row.refusal(spec) for row in table.RETIRED if row.matters_in(spec)] + staleness.refusals(spec)


def leftovers(manifest: dict[str, Any], written: Any) -> list[SpecProblem]:
    """A warning for each retired field that is harmless. An API server may have added those that are not `written`."""
    spec = written if "uid" in manifest.get("metadata", {}) else manifest["spec"]
    rows = (row for row in table.RETIRED if row.value_in(spec) is not None and not row.matters_in(spec))
    return [SpecProblem(f"spec.{row.path}", "is retired, and has no effect", "remove it") for row in rows]


def without_retired(spec: Any) -> Any:
    """A copy of the spec with the successors of all retired fields and values."""
    spec = copy.deepcopy(spec)
    for row in table.RETIRED:
        row.remove_from(spec)
    staleness.limit_in_place(spec)
    return spec


def checked_allocation(allocation: Any) -> Any:
    """The `allocation` of a request to the allocator, without harmless retired fields.

    Raises:
        SpecError: it has one that is not harmless, or a retired policy.
    """
    if errors := refusals({"allocation": allocation}):
        raise errors[0].at(errors[0].field.removeprefix("spec.allocation."))
    return without_retired({"allocation": allocation})["allocation"]
