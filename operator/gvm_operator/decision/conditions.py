"""Kubernetes conditions: one per type, with a transition time that moves only when the status changes. Pure."""

from collections.abc import Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import Literal

from gvm_api.status import Condition
from gvm_operator.decision.objects import stamp, time_of

ACCEPTED = "Accepted"
MODELS_COPIED = "ModelsCopied"
CREATED = "Created"
ROLLOUT_READY = "RolloutReady"
ALLOCATOR_READY = "AllocatorReady"
LEARNER_RUNNING = "LearnerRunning"
LEARNER_WARNING = "LearnerWarning"
LEARNING = "Learning"
REWARD_JUDGING = "RewardJudging"
ENVIRONMENT_WORKING = "EnvironmentWorking"
TEACHER_SCORING = "TeacherScoring"
MIRRORED = "Mirrored"
TRACKING = "Tracking"
SUSPENDED = "Suspended"
COMPLETE = "Complete"
FAILED = "Failed"
READY, RECONCILING, STALLED = HEALTH = ("Ready", "Reconciling", "Stalled")


@dataclass(frozen=True, kw_only=True, slots=True)
class ConditionState:
    """The current state of a condition."""

    type: str
    status: bool
    reason: str
    message: str
    is_trouble: bool = False
    """Whether a False needs the user's attention, rather than being a normal stage."""


def met(kind: str, reason: str, message: str) -> ConditionState:
    """A condition that is True."""
    return ConditionState(type=kind, status=True, reason=reason, message=message)


def unmet(kind: str, reason: str, message: str) -> ConditionState:
    """A condition that is False, as a normal stage."""
    return ConditionState(type=kind, status=False, reason=reason, message=message)


def troubled(kind: str, reason: str, message: str) -> ConditionState:
    """A condition that is False, and needs the user's attention."""
    return ConditionState(type=kind, status=False, reason=reason, message=message, is_trouble=True)


def apply_verdicts(
    before: Sequence[Condition], verdicts: Sequence[ConditionState], *, now: datetime, generation: int | None
) -> tuple[Condition, ...]:
    """The conditions after applying `verdicts`. Others stay as they are."""
    by_type = {condition.type: condition for condition in before}
    for verdict in verdicts:
        by_type[verdict.type] = _apply_verdict(by_type.get(verdict.type), verdict, now, generation)
    return tuple(by_type.values())


def _apply_verdict(old: Condition | None, verdict: ConditionState, now: datetime, generation: int | None) -> Condition:
    status: Literal["True", "False"] = "True" if verdict.status else "False"
    same = old if old is not None and old.status == status else None
    message = verdict.message
    if same and same.reason == verdict.reason == "ImagePullBackOff":
        # The kubelet alternates between the cause and "Back-off pulling image"; the cause is kept.
        message = max(same.message, message, key=len)
    return Condition(
        type=verdict.type,
        status=status,
        reason=verdict.reason,
        message=message,
        observed_generation=generation,
        last_transition_time=same.last_transition_time if same else stamp(now),
    )


def find(conditions: Sequence[Condition], kind: str) -> Condition | None:
    """The condition of a type."""
    return next((c for c in conditions if c.type == kind), None)


def is_true(conditions: Sequence[Condition], kind: str) -> bool:
    """Whether a condition of this type exists and is True."""
    condition = find(conditions, kind)
    return condition is not None and condition.status == "True"


def changed_at(conditions: Sequence[Condition], kind: str) -> datetime | None:
    """When the status of this condition last changed."""
    condition = find(conditions, kind)
    return time_of(condition.last_transition_time) if condition else None
