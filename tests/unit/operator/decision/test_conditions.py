"""Conditions: one per type, in a stable order, with times that move only when a status changes."""

from datetime import UTC, datetime, timedelta

from gvm_api.status import Condition
from gvm_operator.decision.conditions import (
    ROLLOUT_READY,
    SUSPENDED,
    ConditionState,
    apply_verdicts,
    changed_at,
    find,
    is_true,
)

NOW = datetime(2026, 3, 2, 12, 0, tzinfo=UTC)
LATER = NOW + timedelta(minutes=5)


def ready(status: bool, reason: str = "Starting", message: str = "") -> ConditionState:
    return ConditionState(type=ROLLOUT_READY, status=status, reason=reason, message=message)


def test_verdict_becomes_a_condition_with_the_observed_generation() -> None:
    (condition,) = apply_verdicts((), [ready(False, "Starting", "0/1 pods")], now=NOW, generation=4)
    assert condition == Condition(
        type="RolloutReady",
        status="False",
        reason="Starting",
        message="0/1 pods",
        observed_generation=4,
        last_transition_time="2026-03-02T12:00:00Z",
    )


def test_the_transition_time_moves_when_the_status_changes_and_only_then() -> None:
    first = apply_verdicts((), [ready(False)], now=NOW, generation=1)
    other_reason = apply_verdicts(first, [ready(False, "Unschedulable", "no GPU")], now=LATER, generation=2)
    assert other_reason[0].last_transition_time == "2026-03-02T12:00:00Z"
    assert (other_reason[0].reason, other_reason[0].message, other_reason[0].observed_generation) == (
        "Unschedulable",
        "no GPU",
        2,
    )
    turned = apply_verdicts(other_reason, [ready(True, "Ready")], now=LATER, generation=2)
    assert turned[0].last_transition_time == "2026-03-02T12:05:00Z"


def test_conditions_without_a_new_verdict_keep_their_content_and_order() -> None:
    before = apply_verdicts(
        (), [ready(False), ConditionState(type=SUSPENDED, status=True, reason="x", message="y")], now=NOW, generation=1
    )
    foreign = Condition(
        type="QuotaReserved",
        status="Unknown",
        reason="Waiting",
        message="no quota yet",
        last_transition_time="2026-03-02T11:00:00Z",
    )
    after = apply_verdicts((foreign, *before), [ready(True, "Ready")], now=LATER, generation=2)
    assert [condition.type for condition in after] == ["QuotaReserved", "RolloutReady", "Suspended"]
    assert (after[0], after[2]) == (foreign, before[1])


def test_of_the_kubelet_s_two_messages_on_an_image_the_longer_one_stays() -> None:
    cause, back_off = "failed to resolve reference: manifest unknown", "Back-off pulling image"
    said = apply_verdicts((), [ready(False, "ImagePullBackOff", back_off)], now=NOW, generation=1)
    said = apply_verdicts(said, [ready(False, "ImagePullBackOff", cause)], now=NOW, generation=1)
    said = apply_verdicts(said, [ready(False, "ImagePullBackOff", back_off)], now=NOW, generation=1)
    assert said[0].message == cause
    said = apply_verdicts(said, [ready(False, "CrashLoopBackOff", "short")], now=NOW, generation=1)
    assert said[0].message == "short"


def test_a_condition_is_found_by_its_type() -> None:
    conditions = apply_verdicts(
        (), [ready(True), ConditionState(type=SUSPENDED, status=False, reason="x", message="y")], now=NOW, generation=1
    )
    assert find(conditions, SUSPENDED) is conditions[1]
    assert find(conditions, "Failed") is None
    assert is_true(conditions, ROLLOUT_READY)
    assert not is_true(conditions, SUSPENDED)
    assert not is_true(conditions, "Failed")
    assert changed_at(conditions, SUSPENDED) == NOW
    assert changed_at(conditions, "Failed") is None
