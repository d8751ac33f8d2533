"""Weights and advantages by hand-worked numbers: algorithm x weighting x reuse of the pilot x odd groups."""

from collections.abc import Sequence
from dataclasses import replace

import pytest
from drawn_samples import plain, rollout_of

from gvm_api.spec import AlgorithmName
from gvm_tasks.datatypes.samples import Group, Outcome, Prompt, Rollout, SequenceScore, Stage, TrainingSample
from gvm_trainer.method.estimator.advantages.base import RawReward
from gvm_trainer.method.estimator.algorithms import ALGORITHMS
from gvm_trainer.method.estimator.weighting import (
    Estimator,
    StoredResponse,
    training_samples,
)
from gvm_trainer.method.schedules.two_stage.pilot import Pilot, fixed_pilot_weight


def group(name: str, samples: Sequence[Rollout]) -> Group:
    return Group(prompt=Prompt(id=name, text=name, token_ids=(1, 2), answer=""), rollouts=tuple(samples))


def sample(outcome: Outcome, *, stage: Stage = "main", index: int = 0, length: int = 3) -> Rollout:
    return rollout_of(outcome, "x", index, token_ids=(5,) * length, stage=stage)


def weights(samples: list[TrainingSample]) -> list[float]:
    return [s.weight for s in samples]


def test_raft_weighs_accepted_samples_by_prompt_and_counts_prompts_without_any() -> None:
    groups = [
        group("a", [sample("accepted"), sample("rejected"), sample("accepted", length=9)]),
        group("b", [sample("accepted")]),
        group("c", [sample("rejected")]),
        group("d", []),
    ]
    trained = training_samples(groups, Estimator(advantage=ALGORITHMS["raftpp"].advantage, response_length=10))
    assert weights(trained) == pytest.approx([1 / 80, 1 / 80, 1 / 40])
    assert [s.advantages[0] for s in trained] == [1.0, 1.0, 1.0]


def test_the_worked_example_has_every_factor_of_a_weight() -> None:
    class KeepsEveryFourth:
        def factor(self, rollout: Rollout) -> float:
            return 4.0 if rollout.index == 0 else 0.0

        def subtract_from(self, sample: TrainingSample) -> TrainingSample:
            return sample

    pair = [sample("accepted"), sample("rejected", index=1)]
    groups = [group(name, pair if name in "ab" else []) for name in "abcdefgh"]
    stored = [StoredResponse(prompt=group(name, []).prompt, rollout=pair[0], iteration=1) for name in "yz"]
    estimator = Estimator(advantage=RawReward(), baseline=KeepsEveryFourth(), response_length=100)
    trained = training_samples(groups, estimator, group_size=2, replayed=stored, scale=5.0)
    assert weights(trained) == pytest.approx([0.02, 0.02, 0.005, 0.005])


def test_sequence_mean_divides_each_response_by_its_own_length() -> None:
    groups = [group("a", [sample("accepted", length=4), sample("rejected", length=50)]), group("b", [])]
    trained = training_samples(
        groups, Estimator(advantage=ALGORITHMS["dr_grpo"].advantage, weighting="sequence_mean", response_length=100)
    )
    assert weights(trained) == pytest.approx([1 / 2 / 2 / 4, 1 / 2 / 2 / 50])


def test_truncated_responses_can_be_left_out_after_they_were_compared() -> None:
    whole, cut = sample("accepted"), sample("rejected")
    cut = replace(cut, finish_reason="length")
    estimator = Estimator(advantage=ALGORITHMS["rloo"].advantage, response_length=10)
    both, masked = (
        training_samples([group("a", [whole, cut])], replace(estimator, masks_truncated=on)) for on in (False, True)
    )
    assert (len(both), plain(masked)) == (2, plain(both[:1]))


def test_token_mean_divides_by_the_tokens_of_what_is_trained_on() -> None:
    groups = [
        group("a", [sample("accepted", length=3), sample("rejected", length=50)]),
        group("b", [sample("accepted", length=7)]),
    ]
    trained = training_samples(groups, Estimator(advantage=ALGORITHMS["raft"].advantage, weighting="token_mean"))
    assert weights(trained) == pytest.approx([1 / 10, 1 / 10])


def test_grpo_standardises_within_the_group_with_ddof_one() -> None:
    groups = [group("a", [sample("accepted"), sample("rejected"), sample("rejected"), sample("rejected")])]
    trained = training_samples(groups, Estimator(advantage=ALGORITHMS["grpo"].advantage, response_length=10))
    assert [s.advantages[0] for s in trained] == pytest.approx([1.5, -0.5, -0.5, -0.5], abs=1e-5)
    assert weights(trained) == pytest.approx([1 / 40] * 4)


def test_dropping_zero_advantage_samples_does_not_reweight_the_rest() -> None:
    groups = [
        group("mixed", [sample("accepted", length=2), sample("rejected", length=2)]),
        group("solved", [sample("accepted", length=6), sample("accepted", length=6)]),
        group("single", [sample("accepted", length=4)]),
    ]
    by_prompt = training_samples(groups, Estimator(advantage=ALGORITHMS["grpo"].advantage))
    assert weights(by_prompt) == pytest.approx([1 / 6, 1 / 6])
    by_token = training_samples(groups, Estimator(advantage=ALGORITHMS["grpo"].advantage, weighting="token_mean"))
    assert weights(by_token) == pytest.approx([1 / 20, 1 / 20])
    kept = training_samples(groups, Estimator(advantage=ALGORITHMS["grpo"].advantage, keeps_zero_advantage=True))
    assert weights(kept) == pytest.approx([1 / 6] * 4 + [1 / 3])


@pytest.mark.parametrize("rewards", [[0.7], [0.1] * 3, [1.0] * 8, []])
@pytest.mark.parametrize("algorithm", ["grpo", "dr_grpo", "rloo", "maxrl"])
def test_groups_of_one_and_equal_rewards_have_advantage_zero(algorithm: AlgorithmName, rewards: list[float]) -> None:
    samples = [replace(sample("rejected", index=i), reward=reward) for i, reward in enumerate(rewards)]
    graded = ALGORITHMS[algorithm].advantage.grade(samples)
    assert [advantage for _, advantage, _ in graded] == [0.0] * len(rewards)


@pytest.mark.parametrize("algorithm", ["raft", "grpo"])
def test_timeouts_and_errors_take_no_part(algorithm: str) -> None:
    judged = [sample("accepted"), sample("rejected")]
    unjudged = [sample("timeout", length=30), sample("error", length=30)]
    for weighting in ("prompt_mean", "token_mean"):
        estimator = Estimator(advantage=ALGORITHMS[algorithm].advantage, weighting=weighting)
        with_them = training_samples([group("a", judged + unjudged)], estimator)
        assert plain(with_them) == plain(training_samples([group("a", judged)], estimator))


def staged(pilot: list[Outcome], main: list[Outcome]) -> list[Group]:
    samples = [sample(o, stage="pilot", index=i) for i, o in enumerate(pilot)]
    return [group("a", samples + [sample(o, stage="main", index=i) for i, o in enumerate(main)])]


def test_pooled_stages_are_one_group() -> None:
    groups = staged(["accepted", "rejected"], ["accepted", "accepted", "accepted"])
    trained = training_samples(groups, Estimator(advantage=ALGORITHMS["raft"].advantage))
    assert weights(trained) == pytest.approx([1 / 4] * 4)
    assert [s.key for s in trained][:2] == [("x", "pilot", 0), ("x", "main", 0)]


def test_a_discarded_pilot_is_not_trained_on() -> None:
    groups = staged(["accepted", "accepted"], ["accepted", "rejected"])
    trained = training_samples(
        groups, Estimator(advantage=ALGORITHMS["raft"].advantage, strata=Pilot(reuse="discard").strata)
    )
    assert [(s.key[1], s.weight) for s in trained] == [("main", 1.0)]


@pytest.mark.parametrize(
    ("pilot", "main", "expected"),
    [
        (["accepted", "rejected"], ["accepted", "accepted"], [0.25, 0.375, 0.375]),
        # Stages that ran and accepted nothing keep their share: it does not go to the other one.
        (["rejected", "rejected"], ["accepted", "accepted"], [0.375, 0.375]),
        (["accepted", "accepted"], ["rejected"], [0.125, 0.125]),
        (["timeout"], ["accepted"], [0.75]),
        # Stages that did not run have none.
        ([], ["accepted", "accepted"], [0.5, 0.5]),
        (["accepted"], [], [1.0]),
    ],
)
def test_fixed_stage_weights(pilot: list[Outcome], main: list[Outcome], expected: list[float]) -> None:
    estimator = Estimator(advantage=ALGORITHMS["raftpp"].advantage, strata=Pilot(reuse="fixed", weight=0.25).strata)
    assert weights(training_samples(staged(pilot, main), estimator)) == pytest.approx(expected)


def test_under_fixed_weights_each_stage_is_a_grpo_group_of_its_own() -> None:
    groups = staged(["accepted", "rejected"], ["accepted", "rejected", "rejected", "rejected"])
    estimator = Estimator(advantage=ALGORITHMS["grpo"].advantage, strata=Pilot(reuse="fixed", weight=0.5).strata)
    trained = training_samples(groups, estimator)
    half = 0.5**0.5
    assert [s.advantages[0] for s in trained] == pytest.approx([half, -half, 1.5, -0.5, -0.5, -0.5], abs=1e-5)
    assert weights(trained) == pytest.approx([0.25, 0.25, 0.125, 0.125, 0.125, 0.125])


def test_the_pilots_share_is_its_part_of_the_mean_budget() -> None:
    assert fixed_pilot_weight(4, 12.0) == 0.25
    with pytest.raises(ValueError, match="not both 0"):
        fixed_pilot_weight(0, 0.0)


def test_responses_without_tokens_count_in_the_group_and_are_not_trained_on() -> None:
    groups = [group("a", [sample("accepted"), sample("accepted", length=0)])]
    assert weights(training_samples(groups, Estimator(advantage=ALGORITHMS["raft"].advantage))) == [0.5]


def test_estimators_that_make_no_sense_are_refused() -> None:
    raft = ALGORITHMS["raft"].advantage
    for weight in (None, 1.5):
        with pytest.raises(ValueError, match=f"weight is {weight}"):
            Pilot(reuse="fixed", weight=weight)
    with pytest.raises(ValueError, match="response_length is 0"):
        Estimator(advantage=raft, response_length=0)
    by_token = Estimator(advantage=raft, weighting="token_mean", strata=Pilot(reuse="fixed", weight=0.5).strata)
    with pytest.raises(ValueError, match="pooled or discard"):
        training_samples(staged(["accepted"], ["accepted"]), by_token)


@pytest.mark.parametrize(("weighting", "expected"), [("sequence_mean", [1 / 4, 1 / 6]), ("token_mean", [1 / 5, 1 / 5])])
def test_only_tokens_in_the_loss_mask_count_as_length(weighting: str, expected: list[float]) -> None:
    masked = rollout_of("accepted", token_ids=(5,) * 6, loss_mask=(1, 0, 0, 0, 0, 1))
    estimator = Estimator(advantage=ALGORITHMS["raft"].advantage, weighting=weighting)
    assert weights(training_samples([group("a", [masked, sample("accepted")])], estimator)) == pytest.approx(expected)


def test_a_sample_carries_the_logprobs_that_the_ratio_is_to_be_taken_over() -> None:
    score = SequenceScore(logprobs=(-0.25, -0.25, -0.25), grad_norm=None)
    scored, unscored = replace(sample("accepted"), score=score), sample("accepted", index=1)
    groups = [group("a", [scored, unscored])]
    by_learner = training_samples(groups, Estimator(advantage=ALGORITHMS["raftpp"].advantage, old_logprobs="learner"))
    assert [tuple(s.old_logprobs) for s in by_learner] == [(-0.25,) * 3, (-0.5,) * 3]
    by_server = training_samples(groups, Estimator(advantage=ALGORITHMS["raftpp"].advantage, old_logprobs="rollout"))
    assert [tuple(s.old_logprobs) for s in by_server] == [(-0.5,) * 3, (-0.5,) * 3]
