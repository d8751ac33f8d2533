"""Recognises a job that cannot start until somebody steps in, so that its servers do not hold GPUs meanwhile. Pure.

Such a job does not fail at once, because an administrator may still add the storage class or change the policy.
"""

import re
from collections.abc import Sequence

from gvm_api import names
from gvm_api.status import Condition
from gvm_operator.decision import claims, conditions
from gvm_operator.decision.observed import Observed

_FOR_GOOD = "violates PodSecurity|must specify|denied|usage per|is invalid|cannot be handled as"
"""The API server's words for a refusal that, unlike an exhausted quota, does not pass."""
LASTING = {
    **dict.fromkeys((claims.UNSUPPORTED, "InvalidImageName", "ErrImageNeverPull"), ""),
    **dict.fromkeys(("FailedCreate", "Refused"), _FOR_GOOD),
}
"""Reasons of conditions, and patterns of their messages, for which waiting does not help."""
_IN_ORDER = (conditions.CREATED, conditions.LEARNER_RUNNING, conditions.ALLOCATOR_READY, conditions.ROLLOUT_READY)
_OBJECT = re.compile(r"(\w+) (\S+): ")
"""The beginning of the message about a refused object."""


def find(observed: Observed, current: Sequence[Condition]) -> Condition | None:
    """The one of these conditions that keeps the job from ever starting. None if there is none."""
    if conditions.is_true(current, conditions.LEARNER_RUNNING):
        return None
    in_order = filter(None, (conditions.find(current, kind) for kind in _IN_ORDER))
    return next((condition for condition in in_order if _is_dead_end(observed, condition)), None)


def stopped_roles(observed: Observed, current: Sequence[Condition]) -> tuple[str, ...]:
    """The roles that get no pods. A server that has the trouble itself stays, because only it shows when that ends."""
    refusals = [condition for condition in observed.status.conditions if condition.type == conditions.CREATED]
    dead_end = find(observed, [*refusals, *current])  # `current` is from before this pass has tried again
    return () if dead_end is None or dead_end.type == conditions.ROLLOUT_READY else (names.ROLLOUT,)


def _is_dead_end(observed: Observed, condition: Condition) -> bool:
    pattern = LASTING.get(condition.reason)
    if condition.status == "True" or pattern is None or not re.search(pattern, condition.message):
        return False
    if condition.type != conditions.CREATED:
        return True
    refused = _OBJECT.match(condition.message)
    if refused is None or refused[1] == "PodDisruptionBudget":  # pods can do without it
        return False
    return observed.child(refused[1], refused[2]) is None
