"""A response that breaks the reward never gets more than a wrong answer."""

from dataclasses import replace

import pytest
from drawn_samples import named, rollout_of

from gvm_tasks.datatypes.samples import Group
from gvm_tasks.rewards.penalties import with_penalties

BREAKS = replace(rollout_of("error", "a", 9, message="raised"), is_at_fault=True)


def group(*rewards, others=(), source=""):
    judged = [replace(rollout_of("accepted" if reward >= 1 else "rejected"), reward=reward) for reward in rewards]
    return Group(prompt=replace(named("a"), source=source), rollouts=(*judged, *others))


@pytest.mark.parametrize(
    ("own", "elsewhere", "penalty"),
    [([1, 1], [1], 0), ([], [0.1], 0), ([1], [-1, -1, -100, 1], -1), ([-3, 1], [-1, -1, -1], -3)],
)
def test_it_gets_0_or_what_its_group_or_the_typical_wrong_answer_gets(own, elsewhere, penalty):
    groups = [group(*own, others=[BREAKS]), group(*elsewhere), group(-50, source="another scale")]
    first, *rest = with_penalties(groups)
    failed = first.rollouts[-1]
    assert (failed.reward, failed.outcome, failed.is_penalised) == (penalty, "rejected", True)
    assert [each.rewards for each in rest] == [elsewhere, [-50]]


def test_a_failure_without_proof_stays_unjudged():
    (only,) = with_penalties([group(0, others=[replace(BREAKS, is_at_fault=False)])])
    assert only.num_judged == 1
