"""Recognises a job that cannot start until somebody steps in, so that its servers do not hold GPUs meanwhile. Pure.

Such a job does not fail at once, because an administrator may still add the storage class or change the policy.
"""

import re
from collections.abc import Sequence

from gvm_api import names
from gvm_api.status import Condition
from gvm_operator.decision import claims, conditions
from gvm_operator.decision.actions import Create, Refusal
from gvm_operator.decision.observed import Observed

REFUSED = "Refused"
FOR_GOOD = "violates PodSecurity|must specify|denied (the )?request|usage per|is invalid|cannot be handled as"
"""The API server's words for a refusal that, unlike an exhausted quota, does not pass. Its codes do not tell the two
apart. Each phrase has a space, so that it cannot match an object's name."""
LASTING = {
    **dict.fromkeys((claims.UNSUPPORTED, "InvalidImageName", "ErrImageNeverPull"), ""),
    "FailedCreate": FOR_GOOD,
}
"""Reasons of the roles' conditions, and patterns of Kubernetes' words in them, for which waiting does not help."""
_IN_ORDER = (conditions.LEARNER_RUNNING, conditions.ALLOCATOR_READY, conditions.ROLLOUT_READY)


def find(current: Sequence[Condition]) -> Condition | None:
    """The role's condition that keeps the job from ever starting. None if there is none."""
    if conditions.is_true(current, conditions.LEARNER_RUNNING):
        return None
    in_order = filter(None, (conditions.find(current, kind) for kind in _IN_ORDER))
    return next(filter(_is_dead_end, in_order), None)


def find_refusal(refusals: Sequence[Refusal], current: Sequence[Condition]) -> Refusal | None:
    """The refusal that keeps the job from ever starting. None if there is none."""
    if conditions.is_true(current, conditions.LEARNER_RUNNING):
        return None
    return next((each for each in refusals if _is_needed(each) and re.search(FOR_GOOD, each.cause)), None)


def stopped_roles(observed: Observed, current: Sequence[Condition]) -> tuple[str, ...]:
    """The roles that get no pods. A server that has the trouble itself stays, because only it shows when that ends."""
    # This pass has not tried to create anything yet, so the last one's verdict stands.
    stalled = conditions.find(observed.status.conditions, conditions.STALLED)
    was_refused = stalled is not None and (stalled.status, stalled.reason) == ("True", REFUSED)
    if was_refused and not conditions.is_true(current, conditions.LEARNER_RUNNING):
        return (names.ROLLOUT,)
    dead_end = find(current)
    return () if dead_end is None or dead_end.type == conditions.ROLLOUT_READY else (names.ROLLOUT,)


def _is_dead_end(condition: Condition) -> bool:
    pattern = LASTING.get(condition.reason)
    return condition.status != "True" and pattern is not None and bool(re.search(pattern, condition.message))


def _is_needed(refusal: Refusal) -> bool:
    """Whether the job lacks an object because of it. Pods can do without a disruption budget."""
    return isinstance(refusal.action, Create) and refusal.action.manifest["kind"] != "PodDisruptionBudget"
