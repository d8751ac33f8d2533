"""What the allocators of earlier releases stored. Up to 0.12.0, prompts could be sampled in rounds. Pure."""

from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final

from gvm_api.progress import Progress

RETIRED_COLUMNS: Final = (
    "visit_judged",
    "visit_accepted",
    "now_accepted",
    "now_rejected",
    "earlier_alike",
    "pairs",
    "pair_products",
    "pair_squares",
    "pair_shares",
    "pairs_version",
)
"""Of a prompt's row, in databases and snapshots."""

_RETIRED_KINDS: Final = ("rules", "gradients")
"""Of the requests in such a ledger. Their answers cannot be given again, so a repeated request is decided anew."""

_ADDED_TO_JOBS: Final = (("models", "TEXT NOT NULL DEFAULT '[]'"), ("family", "TEXT"))
_REQUEST_KEYS: Final = ("expectedRate", "responseTokens")
_COST_KEYS: Final = ("prefilled", "trained", "promptTokens", "promptWork")


def table_updates(version: int, jobs: set[str], prompts: set[str], *, wanted: Sequence[str]) -> Iterator[str]:
    """SQL for a database whose tables have these columns. Counters that a prompt lacks start at 0."""
    yield from (f"ALTER TABLE prompts ADD COLUMN {name} NOT NULL DEFAULT 0" for name in wanted if name not in prompts)
    yield from (f"ALTER TABLE prompts DROP COLUMN {name}" for name in RETIRED_COLUMNS if name in prompts)
    yield from (f"ALTER TABLE jobs ADD COLUMN {name} {kind}" for name, kind in _ADDED_TO_JOBS if name not in jobs)
    if "visits" in jobs:
        yield "ALTER TABLE jobs DROP COLUMN visits"
    if version < 5:
        yield f"DELETE FROM mutations WHERE kind IN {_RETIRED_KINDS}"


def current_progress(progress: Progress) -> Progress:
    """A stored report. One from release 0.1.0 names no learner, and must not be taken for the next learner's."""
    is_anonymous = "learner_id" not in progress.model_fields_set and progress.phase == "Running"
    return progress.model_copy(update={"learner_id": "of-release-0.1.0"}) if is_anonymous else progress


def current_state(state: Mapping[str, Any]) -> dict[str, Any]:
    """The `state` of a snapshot. What is damaged stays as it is, for the caller to refuse."""
    current, totals, entries = _without(state, ("visits",)), state.get("totals"), state.get("entries")
    if isinstance(totals, Mapping) and "pacing" in totals:
        current["totals"] = current_totals(totals)
        if isinstance(entries, list):
            current["entries"] = [e for e in entries if not (isinstance(e, list) and e and e[0] in _RETIRED_KINDS)]
    return current


def current_totals(totals: Mapping[str, Any]) -> dict[str, Any]:
    """A ledger's totals. A policy with pacing may have counted tokens, so its account of the budget starts anew."""
    current = _without(totals, ("pacing",))
    match totals:
        case {"pacing": {"expected": float(expected)}, "numPilot": int(pilot), "numMain": int(main)} if expected > 0:
            current["budget"] = float(pilot + main)
    return current


def current_rules_request(request: Any) -> Any:
    """A request for rules, as the journal of a checkpoint may hold it."""
    if not isinstance(request, Mapping) or not any(key in request for key in (*_REQUEST_KEYS, "costs")):
        return request
    current = _without(request, _REQUEST_KEYS)
    if isinstance(costs := request.get("costs"), Mapping):
        current["costs"] = _without(costs, _COST_KEYS)
    return current


def _without(entries: Mapping[str, Any], keys: tuple[str, ...]) -> dict[str, Any]:
    return {key: value for key, value in entries.items() if key not in keys}
