"""The settings that a run chooses by itself, in words."""

from gvm_api.iteration import Decision, IterationRecord
from gvm_api.wording import MISSING, shortened, without_numbers

_DECISION_NAMES = {
    "predictor": "prompts whose hidden states are used to predict difficulty",
    "width": "samples per chosen prompt",
    "focus": "preference for repeating useful prompts (0 to 1)",
    "replay": "stored responses trained on again",
    "baseline": "baseline for the advantages",
}


def changed_decisions(line: IterationRecord, before: IterationRecord | None) -> dict[str, Decision]:
    """The decisions that differ from those of the record before by more than their numbers."""
    earlier = {
        name: _signature(name, decision) for name, decision in ((before.decisions if before else None) or {}).items()
    }
    return {
        name: decision
        for name, decision in (line.decisions or {}).items()
        if _signature(name, decision) != earlier.get(name)
    }


def _signature(name: str, decision: Decision) -> tuple[object, str]:
    # The predictor saves up for its trials, so it reads prompts in some iterations and none in others.
    value = None if name == "predictor" else decision.value
    return value if isinstance(value, str) else bool(value), without_numbers(decision.reason)


def decision_value(decision: Decision) -> str:
    """What was chosen, as text."""
    if isinstance(decision.value, int | float):
        return f"{decision.value:,.10g}"
    return MISSING if decision.value is None else decision.value


def decision_text(name: str, decision: Decision) -> str:
    """What was decided and why. For example: samples per chosen prompt: 2 (they share the cost of reading it)."""
    reason = f" ({shortened(decision.reason)})" if decision.reason else ""
    return f"{decision_name(name)}: {decision_value(decision)}{reason}"


def decision_name(name: str) -> str:
    """The display name of a key of `decisions`."""
    return _DECISION_NAMES.get(name, name.replace("_", " "))
