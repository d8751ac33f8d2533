"""A response that breaks the reward never gets more than a wrong answer."""

from dataclasses import replace

import pytest
from drawn_samples import named, rollout_of

from gvm_tasks.datatypes.samples import EpisodeRecord, Group, Rollout
from gvm_tasks.rewards.penalties import Suspect, with_penalties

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


def test_without_wrong_answers_it_gets_no_more_than_the_worst_correct_one():
    costly = [replace(rollout_of("accepted"), reward=reward) for reward in (-3, -4)]
    first, _ = with_penalties([group(others=[BREAKS]), group(others=costly)])
    assert first.rewards == [-4]


@pytest.mark.parametrize(
    ("own", "elsewhere", "failure_reward", "penalty"),
    [
        ([1], [], None, 0),
        ([1], [], -2, -2),
        ([0.8, 0.8], [0.2], None, 0),
        ([0.2, 0.2], [0.2, 1], None, None),
        ([], [1, -1], None, -1),
        ([], [-1], -2, None),
    ],
)
def test_a_suspicion_is_confirmed_by_a_response_that_is_better_than_the_worst(own, elsewhere, failure_reward, penalty):
    episode = EpisodeRecord(messages=[], num_turns=1, num_tool_calls=0, has_failed=True)
    suspected = Suspect.of(replace(BREAKS, is_at_fault=False, episode=episode), failure_reward)
    decided = with_penalties([group(*own, others=[suspected]), group(*elsewhere)])[0].rollouts[-1]
    assert (decided.reward, decided.has_failed_episode, type(decided)) == (penalty, penalty is None, Rollout)


def test_a_failure_without_proof_stays_unjudged():
    (only,) = with_penalties([group(0, others=[replace(BREAKS, is_at_fault=False)])])
    assert only.num_judged == 1
