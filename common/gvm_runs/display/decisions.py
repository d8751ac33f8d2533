"""The settings that a run chooses by itself, in words."""

from gvm_api.iteration import Decision
from gvm_api.wording import MISSING, shortened

_DECISION_NAMES = {
    "predictor": "prompts whose hidden states are used to predict difficulty",
    "width": "samples per chosen prompt",
    "focus": "preference for repeating useful prompts (0 to 1)",
    "replay": "stored responses trained on again",
    "baseline": "baseline for the advantages",
}


def decision_text(name: str, decision: Decision) -> str:
    """What was decided and why. For example: samples per chosen prompt: 2 (they share the cost of reading it)."""
    value = f"{decision.value:,.10g}" if isinstance(decision.value, int | float) else decision.value or MISSING
    reason = f" ({shortened(decision.reason)})" if decision.reason else ""
    return f"{_DECISION_NAMES.get(name, name.replace('_', ' '))}: {value}{reason}"
