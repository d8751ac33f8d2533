"""What the fitted baseline learns from, and what it keeps."""

from dataclasses import replace
from pathlib import Path

import numpy as np
import pytest
from drawn_samples import named, plain, rollout_of

from gvm_api.cost import Prices
from gvm_tasks.datatypes.samples import Group, TrainingSample
from gvm_trainer.allocation.saved_arrays import save_arrays
from gvm_trainer.method.baselines.baseline import MOST_RESPONSES, Baseline
from gvm_trainer.method.baselines.weighted import Responses
from gvm_trainer.method.estimator.advantages.base import RawReward
from gvm_trainer.method.estimator.weighting import Estimator, training_samples

FIRST = 0.25 / (0.25 + 8 * 0.75)


def groups_of(rewards: np.ndarray, rate: float = 0.25) -> list[Group]:
    return [
        Group(
            prompt=named(str(i)),
            rollouts=(rollout_of("accepted" if reward > 0.5 else "rejected", str(i), reward=float(reward)),),
            accept_rate=rate,
        )
        for i, reward in enumerate(rewards)
    ]


def samples_of(baseline: Baseline, groups: list[Group]) -> list[TrainingSample]:
    baseline.prepare(groups)
    return training_samples(groups, Estimator(advantage=RawReward(), baseline=baseline))


def measured_for(rewards: np.ndarray) -> np.ndarray:
    """Rejected responses have three times the squared norm."""
    return np.where(rewards > 0.5, 1.0, 3.0).astype(np.float32)


def iterate(baseline: Baseline, rewards: np.ndarray) -> None:
    groups = groups_of(rewards)
    baseline.learn(groups, [(samples_of(baseline, groups), measured_for(rewards))])


def drawn(seed: int, size: int = 100) -> np.ndarray:
    return (np.random.default_rng(seed).random(size) < 0.3).astype(float)


def test_the_first_iteration_subtracts_a_part_of_the_expected_rate_whatever_its_own_results() -> None:
    baseline = Baseline()
    assert baseline.decision.value == "rate"
    first = samples_of(baseline, groups_of(np.array([1.0, 0.0, 0.0, 1.0])))
    assert [sample.advantages[0] for sample in first] == pytest.approx([1 - FIRST, -FIRST, -FIRST, 1 - FIRST])
    iterate(baseline, drawn(0))
    assert baseline.decision.value == "weighted"


def first_terms(verdicts: np.ndarray, low: float, span: float, prices: Prices | None) -> dict:
    """Weight times advantage by prompt, in a run's first iteration."""
    baseline = Baseline(standardises=True, prices=prices)
    groups = [
        replace(group, rollouts=tuple(replace(r, reward=low + span * r.reward) for r in group.rollouts))
        for group in groups_of(verdicts, rate=0.5)
    ]
    return {sample.key[0]: sample.weight * sample.advantages[0] for sample in samples_of(baseline, groups)}


@pytest.mark.parametrize("prices", [None, Prices(prefilled=0.11, trained=0.52)])
@pytest.mark.parametrize(("low", "span"), [(-1, 1), (1, 1), (-1, 2), (0, 100)])
def test_the_first_iteration_follows_a_shift_and_a_scale_of_the_rewards(prices, low, span) -> None:
    usual, changed = (first_terms(drawn(0), *levels, prices) for levels in ((0, 1), (low, span)))
    assert changed == pytest.approx({prompt: span * term for prompt, term in usual.items()})


def test_the_first_baseline_does_not_depend_on_its_own_response() -> None:
    """The second prompt's only evidence about accepted responses would be its own."""
    accepted, rejected = (first_terms(np.array([0.0, own]), -1, 5, None)["1"] for own in (1.0, 0.0))
    assert accepted - rejected == pytest.approx(5 / 0.5 / 2), "the rewards differ by 5, √(p̂q̂) is 0.5, for two prompts"


def test_noisier_rejected_responses_lower_the_weighted_baseline() -> None:
    baseline = Baseline()
    iterate(baseline, drawn(0))
    assert baseline.decision.measured == {"norm_ratio": pytest.approx(3.0), "rejected_trained": 1.0}
    (sample,) = samples_of(baseline, groups_of(np.zeros(1)))
    assert sample.advantages[0] == pytest.approx(-0.25 / (0.25 + 3 * 0.75))


@pytest.mark.parametrize("reward", [0.0, 1.0, -7.5])
def test_after_constant_rewards_only_a_different_reward_has_an_advantage(reward: float) -> None:
    baseline = Baseline()
    for _ in range(2):
        iterate(baseline, np.full(20, reward))
    same, other = samples_of(baseline, groups_of(np.array([reward, reward + 2])))
    assert (same.advantages[0], other.advantages[0]) == pytest.approx((0.0, 2.0))


def test_baseline_resumes_exactly(tmp_path: Path) -> None:
    baseline, resumed = Baseline(), Baseline()
    for seed in range(8):
        iterate(baseline, drawn(seed, 40 + 9 * seed))
    baseline.save(tmp_path)
    resumed.load(tmp_path)
    for seed in range(8, 11):
        assert plain(resumed.fit) == plain(baseline.fit)
        iterate(baseline, drawn(seed))
        iterate(resumed, drawn(seed))


def test_a_checkpoint_without_the_file_starts_anew_and_a_damaged_one_is_named(tmp_path: Path) -> None:
    baseline = Baseline()
    baseline.save(tmp_path)
    assert not list(tmp_path.iterdir())
    iterate(baseline, drawn(0))
    baseline.load(tmp_path)
    assert baseline.fit is None
    (tmp_path / "weighted_baseline.safetensors").write_bytes(b"half")
    with pytest.raises(ValueError, match=r"baseline\.safetensors is damaged"):
        baseline.load(tmp_path)


def test_the_responses_that_format_10_saved_are_brought_to_the_common_scale(tmp_path: Path) -> None:
    is_accepted, ones = drawn(0) > 0, np.ones(100)
    saved = Responses(np.where(is_accepted, 9.0, 4.0), is_accepted, ones, np.where(is_accepted, 1.0, 3.0))
    more = {"accept_rates": 0.25 * ones, "lengths": np.ones((100, 3), np.int64), "sizes": np.array([100])}
    save_arrays(tmp_path / "weighted_baseline.safetensors", **saved._asdict(), **more)
    (baseline := Baseline()).load(tmp_path)
    assert np.ravel(baseline.fit) == pytest.approx([1.0, 1.0, 3.0, 0.0])


def test_old_iterations_are_forgotten_and_a_checkpoint_has_a_largest_size(tmp_path: Path) -> None:
    baseline = Baseline()
    iterate(baseline, np.r_[drawn(9), -100.0])
    rewards = [(iterate(baseline, drawn(seed)), baseline.fit.rejected.reward)[1] for seed in range(6)]
    assert [reward < -1e-6 for reward in rewards] == [True] * 5 + [False]
    iterate(baseline, drawn(0, MOST_RESPONSES + 1000))
    baseline.save(tmp_path)
    assert (tmp_path / "weighted_baseline.safetensors").stat().st_size < 25 * MOST_RESPONSES


def test_stored_responses_and_those_of_a_skipped_update_are_not_learned_from() -> None:
    baseline, rewards = Baseline(), np.array([1.0, 0.0])
    groups = groups_of(rewards)
    new, other = samples_of(baseline, groups)
    measured = measured_for(rewards)
    measured[0] = np.nan
    baseline.learn(groups, [([new, replace(other, key=("old", "replay", 0))], measured)])
    assert baseline.fit is None
