"""When a reward counts as failed, and the resulting errors and warnings."""

import math
import random
from dataclasses import replace
from types import SimpleNamespace

import pytest
from drawn_samples import named, rollout_of
from hypothesis import given
from hypothesis import strategies as st

from gvm_api.spec import JobSpec, RewardSpec
from gvm_tasks.datatypes.samples import EpisodeRecord, Group, Outcome, PlanFigures, Rollout, SampledBatch
from gvm_tasks.rewards.watch import RewardWatch, negative_fault, unjudged_message

PYTHON = RewardSpec(type="python", function="my_rewards:score", accept_threshold=1)
RAISED = "my_rewards:score raised ValueError: no digits in 'seven'"
LATE = "my_rewards:score gave no verdict within 5 s"
FAILED = EpisodeRecord(messages=[], num_turns=0, num_tool_calls=0, has_failed=True)


def samples(*, judged: int = 0, errors: int = 0, timeouts: int = 0) -> list[Rollout]:
    outcomes: list[tuple[Outcome, str]] = [("rejected", "")] * judged + [("error", RAISED)] * errors
    outcomes += [("timeout", LATE)] * timeouts
    return [rollout_of(outcome, "a", i, text="seven", message=message) for i, (outcome, message) in enumerate(outcomes)]


def batch(iteration: int, rollouts: list[Rollout]) -> SampledBatch:
    groups, plan = [Group(prompt=named("a"), rollouts=tuple(rollouts))], PlanFigures(policy="gvm_auto")
    return SampledBatch(iteration=iteration, policy_version=0, groups=groups, plan=plan, sampling_seconds=1.0)


def watch_of(reward: RewardSpec = PYTHON, algorithm: str = "raftpp", length: int = 100) -> RewardWatch:
    fields = {"model": {"path": "m"}, "dataset": {"path": "d"}, "reward": reward, "algorithm": {"name": algorithm}}
    fields["algorithm"]["maxIterations"] = length
    fields["allocation"] = {"policy": "gvm_auto"}
    text = SimpleNamespace(removed_tokens=lambda *_, **__: ())
    return RewardWatch(JobSpec.model_validate(fields), text, needs_positive_rewards=algorithm == "maxrl")


def faults(*iterations: list[Rollout], reward: RewardSpec = PYTHON) -> list[str | None]:
    watch = watch_of(reward)
    return [watch.fault(batch(number, each)) for number, each in enumerate(iterations, start=1)]


def test_iteration_without_any_verdict_fails_with_the_reward_error() -> None:
    assert faults(samples(errors=256)) == [
        f"spec.reward: {RAISED}; 256 of 256 samples of iteration 1 could not be judged, and cannot be trained on: "
        "correct that, and try it on a response with `gvm score --job FILE`"
    ]
    (late,) = faults(samples(timeouts=8))
    assert late is not None
    assert f"{LATE}; 8 of 8" in late
    assert late.endswith("raise reward.timeoutSeconds, or use a faster reward")


def test_a_teacher_alone_needs_no_verdicts_but_it_needs_episodes() -> None:
    algorithm, allocation = {"teacher": {"path": "t"}, "rewardWeight": 0}, {"policy": "uniform"}
    spec = JobSpec(model={"path": "m"}, dataset={"path": "d"}, algorithm=algorithm, allocation=allocation)
    watch = RewardWatch(spec, None, needs_positive_rewards=False)
    broken = [rollout_of("error", "a", 9, message="environment: reset raised KeyError", episode=FAILED)]

    assert watch.fault(batch(1, samples(errors=3) + broken)) is None
    assert watch.fault(batch(2, broken)).startswith("spec.environment: reset raised KeyError; 1 of 1")


def test_the_wording_of_a_message_does_not_decide_whether_reward_or_environment_is_blamed() -> None:
    (of_reward,) = faults([rollout_of("error", message="environment: is not set")])
    (of_episode,) = faults([rollout_of("timeout", message="in any words", episode=FAILED)])
    assert of_reward.startswith("spec.reward: ")
    assert of_episode.endswith("raise environment.stepTimeoutSeconds, or correct that")


def test_third_mostly_unjudged_iteration_in_a_row_fails_the_run() -> None:
    poor = samples(judged=1, errors=3)
    first, second, third = faults(poor, poor, poor)
    assert (first, second) == (None, None)
    assert third is not None
    assert "3 of 4 samples of iteration 3 could not be judged (a third or more, 3 iterations in a row), and" in third


def test_an_iteration_with_few_failures_ends_the_streak() -> None:
    half, few = samples(judged=2, errors=1, timeouts=1), samples(judged=3, errors=1)
    assert faults(half, half, few, half, half) == [None] * 5
    assert faults(half, half, half)[2] is not None


def first_fault(num_prompts, size, length, penalised, num_failing):
    """The iteration in which a run ends, and why. `penalised` is the share of the failures that count as wrong."""
    watch, draw = watch_of(length=length), random.Random(0)
    kinds = [rollout_of("error", message=RAISED), rollout_of("rejected", message=RAISED), rollout_of("accepted")]
    for iteration in range(1, length + 1):
        rollouts = [kinds[draw.random() < penalised] for _ in range(num_failing(draw, num_prompts * size))]
        rollouts += [kinds[2]] * (num_prompts * size - len(rollouts))
        groups = [Group(prompt=named("a"), rollouts=tuple(rollouts[at::num_prompts])) for at in range(num_prompts)]
        if fault := watch.fault(replace(batch(iteration, []), groups=groups)):
            return iteration, fault
    return None


@given(st.integers(1, 40), st.integers(2, 8), st.integers(1, 9), st.floats(0, 1), st.floats(0.5, 1))
def test_failing_for_half_ends_a_run_of_any_size_whether_penalised_or_left_out(prompts, size, length, penalised, share):
    iteration, fault = first_fault(prompts, size, length, penalised, lambda _, num: math.ceil(share * num))
    assert iteration <= 3
    assert RAISED in fault


@given(st.integers(16, 40), st.integers(2, 8), st.floats(0, 1), st.floats(0.36, 0.5))
def test_failing_for_more_than_a_third_ends_a_run_once_that_is_no_chance(prompts, size, penalised, share):
    assert first_fault(prompts, size, 4, penalised, lambda _, num: math.ceil(share * num)) is not None


@given(st.integers(4, 16), st.integers(4, 8), st.integers(3, 20), st.floats(0, 1), st.floats(0, 0.2))
def test_occasional_failures_end_no_run(prompts, size, length, penalised, rate):
    assert first_fault(prompts, size, length, penalised, lambda draw, num: draw.binomialvariate(num, rate)) is None


def test_most_common_unjudged_message_is_reported() -> None:
    assert unjudged_message(samples(judged=9, errors=2, timeouts=1)) == RAISED
    assert unjudged_message(samples(judged=9)) is None
    assert faults([], [], []) == [None] * 3


def judged(*rewards: float) -> list[Rollout]:
    return [
        rollout_of("accepted" if reward >= 1 else "rejected", "a", i, reward=reward) for i, reward in enumerate(rewards)
    ]


def test_the_lowest_negative_reward_is_named() -> None:
    assert negative_fault([*judged(0.0, 1.0), *samples(errors=2)]) is None
    assert negative_fault(samples(errors=2)) is None
    fault = negative_fault(judged(0.5, -0.25, -1.0, 1.0))
    assert fault is not None
    assert fault.startswith("spec.reward: a response got -1, but algorithm.name maxrl")


def test_a_negative_reward_only_matters_where_the_advantage_divides_by_rewards() -> None:
    negative = judged(-1.0, 1.0)
    assert "a response got -1" in watch_of(algorithm="maxrl").fault(batch(1, negative))
    assert watch_of(algorithm="grpo").fault(batch(1, negative)) is None


def test_rejections_are_counted_by_cause_as_shares_of_the_judged_responses() -> None:
    rollouts = [
        *[rollout_of("rejected", text="Yes.")] * 600,
        *[rollout_of("rejected", text="no")] * 600,
        *[rollout_of("rejected", finish_reason="length")] * 400,
        *[rollout_of("accepted", finish_reason="length"), rollout_of("error")] * 400,
    ]
    sampled = replace(batch(1, []), groups=[Group(prompt=named("a", answer="yes"), rollouts=tuple(rollouts))])
    causes = watch_of(RewardSpec(type="exact")).rejections(sampled)
    assert {cause: rejection.fraction for cause, rejection in causes.items()} == {
        "cut_off": 0.2,
        "other_form": pytest.approx(0.3, abs=0.05),
    }
    assert causes["other_form"].example == "'Yes.' for 'yes'"
    assert watch_of().rejections(batch(1, samples(errors=2))) == {}


def test_a_cut_off_response_can_be_rejected_for_the_form_of_its_answer() -> None:
    rollouts = (rollout_of("rejected", text="Yes, because", finish_reason="length"),)
    sampled = replace(batch(1, []), groups=[Group(prompt=named("a", answer="yes"), rollouts=rollouts)])
    assert set(watch_of(RewardSpec(type="exact", pattern=r"^(\w+)")).rejections(sampled)) == {"cut_off", "other_form"}
    assert set(watch_of(RewardSpec(type="exact", pattern=r"#(\w+)")).rejections(sampled)) == {"cut_off"}


def graded(*rewards: float, **parts: float) -> list[Rollout]:
    return [
        rollout_of("accepted" if each >= 1 else "rejected", "a", i, reward=each, reward_parts={"right": each, **parts})
        for i, each in enumerate(rewards)
    ]


def test_constant_reward_part_gets_a_warning() -> None:
    parts = [{"name": name, "type": "python", "function": "a:b"} for name in ("right", "shorter", "never")]
    watch = watch_of(RewardSpec.model_validate({"parts": parts, "acceptBy": "right"}))
    shorter, never = watch.remarks(batch(1, graded(1, 0, 1, 0, shorter=0.0)))
    assert shorter.startswith("reward part shorter: all 4 responses got the value 0")
    assert never.startswith("reward part never: all 4 responses got no value")
