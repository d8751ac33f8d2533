"""Decides how strongly policy gvm_select favours the prompts that are worth most. Pure.

If a prompt's accepted responses vary a lot, each is mostly noise, and the best prompts repay many visits. If they are
nearly alike, a second one teaches little, and a sharp choice trains worse than a random one. Their entropy measures
this without a second sample. It is about 9 nats on a task where the sharp choice loses, with r = 0.5. Reasoning in
words has several times as much.
"""

from gvm_api.iteration import Decision

_ALIKE, _VARIED = 10.0, 40.0
"""Entropies in nats, between which the focus rises from 0 to 1."""


def choose_focus(entropy: float) -> Decision:
    """The focus for this mean of −log π over accepted responses."""
    focus = round(min(max((entropy - _ALIKE) / (_VARIED - _ALIKE), 0.0), 1.0), 2)
    reason = (
        "correct responses to a prompt are alike, so training is spread over many prompts"
        if focus < 0.5
        else "correct responses to a prompt differ, so training returns to the most useful prompts"
    )
    return Decision(value=focus, reason=reason, measured={"entropy": entropy})
