"""Rewards of any value under stopping rules, over every sequence of four responses and of failures to judge them."""

import itertools
import math
from collections.abc import Iterator
from dataclasses import replace

import numpy as np
import pytest
from drawn_samples import named, rollout_of

from gvm_api.spec import JobSpec
from gvm_api.stopping import StoppingRule
from gvm_trainer.datatypes.samples import Group
from gvm_trainer.estimator.advantages.alone import RawReward
from gvm_trainer.estimator.advantages.base import Advantage
from gvm_trainer.estimator.algorithms import ALGORITHMS
from gvm_trainer.estimator.choice import estimator_of
from gvm_trainer.extensions.replay.extension import to_replay

PI = np.array([0.12, 0.08, 0.5, 0.3])
REWARDS = np.array([1.2, -0.3, 0.2, -1.0])
"""The first two are accepted, and one of them has less than a rejected one."""
SCORES = np.eye(4) - PI
TRUTH = (PI * REWARDS) @ SCORES
UNJUDGED = 4
RULES = {
    "fixed": StoppingRule(looks=(4,)),
    "until the first": StoppingRule(looks=(2, 3, 4, 5), limits=(5,)),
    "until the second": StoppingRule(looks=(3, 4, 5), limits=(5, 5)),
    "more for more": StoppingRule(looks=(2, 4), limits=(0, 4, 4)),
}
PARTS = [{"name": "right", "type": "exact"}, {"name": "form", "type": "regex", "pattern": "{answer}", "weight": 0.2}]


def advantage_of(name: str, reward: dict | None = None, policy: str = "gvm", **algorithm: object) -> Advantage:
    spec = {"model": {"path": "m"}, "dataset": {"path": "d"}, "reward": reward or {}, "allocation": {"policy": policy}}
    return estimator_of(JobSpec.model_validate(spec | {"algorithm": {"name": name, **algorithm}})).advantage


def ends(rule: StoppingRule, num_kinds: int = 4, drawn: tuple[int, ...] = ()) -> Iterator[tuple[int, ...]]:
    size = rule.next_round(len(drawn), sum(y < 2 for y in drawn))
    if not size:
        yield drawn
        return
    for more in itertools.product(range(num_kinds), repeat=size):
        yield from ends(rule, num_kinds, drawn + more)


def gradient(
    advantage: Advantage, drawn: tuple[int, ...], rule: StoppingRule | None, rewards: np.ndarray = REWARDS
) -> np.ndarray:
    rollouts = [
        rollout_of("error")
        if y == UNJUDGED
        else rollout_of("accepted" if y < 2 else "rejected", token_ids=(y,), reward=float(rewards[y]))
        for y in drawn
    ]
    return sum((a / n * SCORES[r.token_ids[0]] for r, a, n in advantage.grade(rollouts, rule)), np.zeros(4))


def expected(
    advantage: Advantage, rule: StoppingRule, failing: float = 0.0, rewards: np.ndarray = REWARDS
) -> np.ndarray:
    chances = np.array([*PI * (1 - failing), failing])
    paths = ends(rule, 5 if failing else 4)
    return sum(math.prod(chances[list(ys)]) * gradient(advantage, ys, rule, rewards) for ys in paths)


@pytest.mark.parametrize("rule", RULES.values(), ids=list(RULES))
@pytest.mark.parametrize("failing", [0.0, 0.3])
def test_partial_credit_is_unbiased_up_to_the_chance_of_two_judged_first_round_samples(
    rule: StoppingRule, failing: float
) -> None:
    n = rule.first_round
    has_pair = 1 - failing**n - n * (1 - failing) * failing ** (n - 1)
    mean_gradient = expected(advantage_of("rloo", partialCredit=True), rule, failing)
    np.testing.assert_allclose(mean_gradient, has_pair * TRUTH, atol=1e-12)


def test_without_partial_credit_a_job_follows_the_acceptance_rate_as_it_always_did() -> None:
    mean_gradient = expected(advantage_of("rloo"), RULES["until the first"])
    np.testing.assert_allclose(mean_gradient, PI[:2] @ SCORES[:2], atol=1e-12)
    assert np.linalg.norm(mean_gradient - TRUTH) > 0.5 * np.linalg.norm(TRUTH)


@pytest.mark.parametrize("name", ["rloo", "dr_grpo", "grpo"])
def test_with_rewards_of_zero_and_one_partial_credit_changes_nothing(name: str) -> None:
    rule, binary, advantage = RULES["until the first"], np.array([1, 1, 0, 0]), advantage_of(name, partialCredit=True)
    for ys in ends(rule):
        plain = gradient(ALGORITHMS[name].advantage, ys, rule, binary)
        np.testing.assert_allclose(gradient(advantage, ys, rule, binary), plain, atol=1e-5)


@pytest.mark.parametrize(("name", "factor"), [("rloo", 1.0), ("dr_grpo", 4 / 3), ("grpo", 4 / 3)])
def test_partial_credit_under_a_fixed_rule_of_four_matches_the_plain_algorithm(name: str, factor: float) -> None:
    advantage = advantage_of(name, partialCredit=True)
    for ys in ends(RULES["fixed"]):
        plain = gradient(ALGORITHMS[name].advantage, ys, None)
        np.testing.assert_allclose(gradient(advantage, ys, RULES["fixed"]), factor * plain, atol=1e-9)
        assert np.array_equal(gradient(advantage, ys, None), plain)


@pytest.mark.parametrize(
    "rule", [*RULES.values(), StoppingRule(looks=(1,)), StoppingRule(looks=(1, 2, 4), limits=(4,))]
)
@pytest.mark.parametrize("failing", [0.0, 0.3])
def test_single_sample_advantages_follow_the_expected_reward_with_any_baseline(
    rule: StoppingRule, failing: float
) -> None:
    none_judged = next(ys for ys in ends(rule, 5) if set(ys) == {UNJUDGED})
    mean_gradient = expected(RawReward(), rule, failing, REWARDS - 0.7)
    np.testing.assert_allclose(mean_gradient, (1 - failing ** len(none_judged)) * TRUTH, atol=1e-12)


def test_reward_parts_turn_partial_credit_on_unless_the_job_says_otherwise() -> None:
    reward, rule = {"parts": PARTS, "acceptBy": "right"}, RULES["more for more"]
    np.testing.assert_allclose(expected(advantage_of("dr_grpo", reward), rule), TRUTH, atol=1e-12)
    assert advantage_of("dr_grpo", reward, partialCredit=False) is ALGORITHMS["dr_grpo"].advantage
    assert advantage_of("maxrl", reward) is ALGORITHMS["maxrl"].advantage
    assert advantage_of("raftpp", reward) is ALGORITHMS["raftpp"].advantage


@pytest.mark.parametrize(
    ("algorithm", "stored"),
    [
        ({}, [1.0, 1.2, 1.2, 0.5]),
        ({"partialCredit": True}, [1.2, 1.2, 0.5]),
        ({"baseline": "weighted"}, [1.2, 1.2, 0.5]),
    ],
)
def test_replay_does_not_undo_partial_credit(algorithm: dict, stored: list[float]) -> None:
    spec = {"model": {"path": "m"}, "dataset": {"path": "d"}, "algorithm": {"name": "grpo", **algorithm}}
    spec["allocation"] = {"policy": "gvm"}
    groups = [
        Group(
            prompt=replace(named(source), source=source),
            rollouts=(rollout_of("error"), rollout_of("rejected", reward=9.0), rollout_of("accepted", reward=reward)),
        )
        for source, reward in [("math", 1.0), ("math", 1.2), ("math", 1.2), ("code", 0.5)]
    ]
    replay_groups = to_replay([*groups, Group(prompt=named("unsampled"))], estimator_of(JobSpec.model_validate(spec)))
    assert [r.reward for group in replay_groups for r in group.rollouts if r.is_accepted] == stored
