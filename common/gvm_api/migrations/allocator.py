"""What an allocator stored up to release 0.12.0, when prompts could be sampled in rounds. Pure."""

from collections.abc import Mapping
from typing import Any, Final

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

RETIRED_KINDS: Final = ("rules", "gradients")
"""Of the requests in such a ledger. Their answers cannot be given again, so a repeated request is decided anew."""

_REQUEST_KEYS: Final = ("expectedRate", "responseTokens")
_COST_KEYS: Final = ("prefilled", "trained", "promptTokens", "promptWork")


def current_state(state: Mapping[str, Any]) -> dict[str, Any]:
    """The `state` of a snapshot. What is damaged stays as it is, for the caller to refuse."""
    current, totals, entries = _without(state, ("visits",)), state.get("totals"), state.get("entries")
    if isinstance(totals, Mapping) and "pacing" in totals:
        current["totals"] = current_totals(totals)
        if isinstance(entries, list):
            current["entries"] = [e for e in entries if not (isinstance(e, list) and e and e[0] in RETIRED_KINDS)]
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
