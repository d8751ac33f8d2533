"""What a fitted baseline learns from, what it keeps, and what it does when its fit fails."""

from dataclasses import replace
from pathlib import Path

import numpy as np
import pytest
import torch
from drawn_samples import named, plain, rollout_of

from gvm_api.cost import Prices
from gvm_trainer.allocation.saved_arrays import save_arrays
from gvm_trainer.baselines.base import MOST_RESPONSES, Baseline, Responses
from gvm_trainer.baselines.token import Token, fit_token, squared_errors
from gvm_trainer.baselines.weighted import Weighted
from gvm_trainer.datatypes.samples import NUM_TOKEN_FEATURES, Group, TrainingSample
from gvm_trainer.estimator.advantages.alone import RawReward
from gvm_trainer.estimator.weighting import Estimator, averaged_groups, training_samples
from gvm_trainer.losses.control_variate import NUM_EXAMPLES, examples
from gvm_trainer.losses.terms import TokenScores

FORMS = [Weighted, Token]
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


def advantage(sample: TrainingSample) -> float:
    """What is left of the reward at a token whose features are 0."""
    Q = sample.token_baseline
    return sample.advantages[0] - (Q.low + Q.span / (1 + np.exp(-Q.intercept)) if Q else 0.0)


def measured_for(baseline: Baseline, rewards: np.ndarray, sign: float = 1.0) -> np.ndarray:
    """Rejected responses have three times the squared norm, or a feature that gives them away."""
    if isinstance(baseline, Weighted):
        return np.where(rewards > 0.5, 1.0, 3.0).astype(np.float32)
    measured = np.ones((len(rewards), NUM_EXAMPLES, NUM_TOKEN_FEATURES + 1), np.float32)
    measured[..., 0] = np.where(rewards > 0.5, sign, -sign)[:, None]
    return measured


def iterate(baseline: Baseline, rewards: np.ndarray, sign: float = 1.0) -> str | None:
    groups = groups_of(rewards)
    return baseline.learn(groups, [(samples_of(baseline, groups), measured_for(baseline, rewards, sign))])


def drawn(seed: int, size: int = 100) -> np.ndarray:
    return (np.random.default_rng(seed).random(size) < 0.3).astype(float)


@pytest.mark.parametrize("form", FORMS)
def test_the_first_iteration_subtracts_a_part_of_the_expected_rate_whatever_its_own_results(
    form: type[Baseline],
) -> None:
    baseline = form()
    assert baseline.decision.value == "rate"
    first = samples_of(baseline, groups_of(np.array([1.0, 0.0, 0.0, 1.0])))
    assert list(map(advantage, first)) == pytest.approx([1 - FIRST, -FIRST, -FIRST, 1 - FIRST])
    assert iterate(baseline, drawn(0)) is None
    assert baseline.decision.value == form.name


def first_terms(form: type[Baseline], verdicts: np.ndarray, low: float, span: float, prices: Prices | None) -> dict:
    """Weight times advantage by prompt, in a run's first iteration."""
    baseline = form(standardises=True, prices=prices)
    groups = [
        replace(group, rollouts=tuple(replace(r, reward=low + span * r.reward) for r in group.rollouts))
        for group in groups_of(verdicts, rate=0.5)
    ]
    return {sample.key[0]: sample.weight * advantage(sample) for sample in samples_of(baseline, groups)}


@pytest.mark.parametrize("form", FORMS)
@pytest.mark.parametrize("prices", [None, Prices(prefilled=0.11, trained=0.52)])
@pytest.mark.parametrize(("low", "span"), [(-1, 1), (1, 1), (-1, 2), (0, 100)])
def test_the_first_iteration_follows_a_shift_and_a_scale_of_the_rewards(form, prices, low, span) -> None:
    usual, changed = (first_terms(form, drawn(0), *levels, prices) for levels in ((0, 1), (low, span)))
    assert changed == pytest.approx({prompt: span * term for prompt, term in usual.items()})


def test_the_first_baseline_does_not_depend_on_its_own_response() -> None:
    """The second prompt's only evidence about accepted responses would be its own."""
    accepted, rejected = (first_terms(Weighted, np.array([0.0, own]), -1, 5, None)["1"] for own in (1.0, 0.0))
    assert accepted - rejected == pytest.approx(5 / 0.5 / 2), "the rewards differ by 5, √(p̂q̂) is 0.5, for two prompts"


def test_noisier_rejected_responses_lower_the_weighted_baseline() -> None:
    baseline = Weighted()
    iterate(baseline, drawn(0))
    assert baseline.decision.measured == {"norm_ratio": pytest.approx(3.0), "rejected_trained": 1.0}
    (sample,) = samples_of(baseline, groups_of(np.zeros(1)))
    assert sample.advantages[0] == pytest.approx(-0.25 / (0.25 + 3 * 0.75))


@pytest.mark.parametrize("form", FORMS)
@pytest.mark.parametrize("reward", [0.0, 1.0, -7.5])
def test_after_constant_rewards_only_a_different_reward_has_an_advantage(form: type[Baseline], reward: float) -> None:
    baseline = form()
    assert [iterate(baseline, np.full(20, reward)) for _ in range(2)] == [None, None]
    same, other = samples_of(baseline, groups_of(np.array([reward, reward + 2])))
    assert (same.advantages[0], other.advantages[0]) == pytest.approx((0.0, 2.0))
    assert iterate(baseline, drawn(0)) is None


@pytest.mark.parametrize("form", FORMS)
def test_baseline_resumes_exactly(form: type[Baseline], tmp_path: Path) -> None:
    baseline, resumed = form(), form()
    for seed in range(8):
        iterate(baseline, drawn(seed, 40 + 9 * seed))
    baseline.save(tmp_path)
    resumed.load(tmp_path)
    for seed in range(8, 11):
        assert plain(resumed.fit) == plain(baseline.fit)
        iterate(baseline, drawn(seed))
        iterate(resumed, drawn(seed))


@pytest.mark.parametrize("form", FORMS)
def test_a_checkpoint_without_the_file_starts_anew_and_a_damaged_one_is_named(
    form: type[Baseline], tmp_path: Path
) -> None:
    baseline = form()
    baseline.save(tmp_path)
    assert not list(tmp_path.iterdir())
    iterate(baseline, drawn(0))
    baseline.load(tmp_path)
    assert baseline.fit is None
    (tmp_path / f"{form.name}_baseline.safetensors").write_bytes(b"half")
    with pytest.raises(ValueError, match=r"baseline\.safetensors is damaged"):
        baseline.load(tmp_path)


def test_the_responses_that_format_10_saved_are_brought_to_the_common_scale(tmp_path: Path) -> None:
    is_accepted, ones = drawn(0) > 0, np.ones(100)
    saved = Responses(np.where(is_accepted, 9.0, 4.0), is_accepted, 0.25 * ones, ones, np.where(is_accepted, 1.0, 3.0))
    more = {"lengths": np.ones((100, 3), np.int64), "sizes": np.array([100])}
    save_arrays(tmp_path / "weighted_baseline.safetensors", **saved._asdict(), **more)
    (baseline := Weighted()).load(tmp_path)
    assert np.ravel(baseline.fit) == pytest.approx([1.0, 1.0, 3.0, 0.0])


def test_old_iterations_are_forgotten_and_a_checkpoint_has_a_largest_size(tmp_path: Path) -> None:
    baseline = Token()
    iterate(baseline, np.r_[drawn(9), -100.0])
    spans = [(iterate(baseline, drawn(seed)), baseline.fit.span)[1] for seed in range(6)]
    assert spans == [2.0] * 5 + [1.0], "an extreme reward counts as −1"
    iterate(baseline, drawn(0, MOST_RESPONSES + 1000))
    baseline.save(tmp_path)
    assert sum(file.stat().st_size for file in tmp_path.iterdir()) < 3.3e6


@pytest.mark.parametrize("form", FORMS)
def test_stored_responses_and_those_of_a_skipped_update_are_not_learned_from(form: type[Baseline]) -> None:
    baseline, rewards = form(), np.array([1.0, 0.0])
    groups = groups_of(rewards)
    new, other = samples_of(baseline, groups)
    measured = measured_for(baseline, rewards)
    measured[0] = np.nan
    assert baseline.learn(groups, [([new, replace(other, key=("old", "replay", 0))], measured)]) is None
    assert baseline.fit is None


def test_diverged_fit_falls_back_with_a_warning_and_restarts() -> None:
    baseline = Token()
    assert [iterate(baseline, drawn(seed)) for seed in range(3)] == [None] * 3
    assert "algorithm.baseline token has diverged: it predicted" in iterate(baseline, drawn(3), sign=-1.0)
    assert baseline.decision.value == "rate"
    assert advantage(samples_of(baseline, groups_of(np.ones(1)))[0]) == pytest.approx(1 - FIRST)
    assert iterate(baseline, drawn(4), sign=-1.0) is None
    assert baseline.decision.measured["explained_in_fit"] > 0.9


@pytest.mark.filterwarnings("ignore::RuntimeWarning")
def test_a_regression_that_does_not_converge_falls_back_too() -> None:
    baseline, rewards = Token(), drawn(0)
    groups = groups_of(rewards)
    measured = measured_for(baseline, rewards).astype(float) * 1e200
    assert "does not converge" in baseline.learn(groups, [(samples_of(baseline, groups), measured)])
    assert baseline.fit is None


def test_a_policy_that_filters_groups_cannot_bias_a_fitted_baseline() -> None:
    groups = [replace(group, needs_both_verdicts=True) for group in groups_of(np.ones(3))]
    assert averaged_groups(groups, RawReward()) == groups


def simulated(length: int, seed: int, size: int = 200) -> Responses:
    """Responses that are accepted if they have few unlikely tokens, which happens about every second time."""
    draw = torch.Generator().manual_seed(seed)
    is_rare = torch.rand(size, length, generator=draw) < 0.1
    likely = torch.tensor([0.9, 0.1]).log().expand(size * length, 2)
    logprobs = likely.gather(1, is_rare.reshape(-1, 1).long())[:, 0]
    scores = TokenScores(
        logprobs, torch.full_like(logprobs, 0.325), likely, torch.ones(len(logprobs), dtype=torch.bool)
    )
    accepted = (is_rare.sum(dim=1) < 0.1 * length).numpy()
    measured = examples(scores, torch.full((size,), length)).numpy()
    return Responses(accepted.astype(float), accepted, np.full(size, 0.5), np.ones(size), measured)


def test_the_features_of_thousands_of_tokens_stay_small_and_do_not_mislead_the_fit() -> None:
    ratios = {}
    for length in (20, 3000):
        responses = simulated(length, seed=0)
        assert np.abs(responses.measured[..., :-1]).max() < 10
        fitted, constant = squared_errors(fit_token(responses), simulated(length, seed=1))
        ratios[length] = fitted.sum() / constant.sum()
    assert ratios[20] < 0.8
    assert ratios[3000] < 1.02


def test_examples_select_noisy_tokens_and_handle_empty_sequences() -> None:
    likely = torch.tensor([[1.0, 1e-30], [0.5, 0.5], [1.0, 1e-30]]).log()
    scores = TokenScores(likely[:, 0], torch.tensor([0.0, 0.7, 0.0]), likely, torch.ones(3, dtype=torch.bool))
    token_examples = examples(scores, torch.tensor([0, 3, 0]))
    assert token_examples[..., -1].sum(dim=1).tolist() == pytest.approx([0.0, 0.5, 0.0])
    assert token_examples[1, :, 0].tolist() == pytest.approx([np.log(2)] * NUM_EXAMPLES), "one token came before"
    nothing = TokenScores(*(column[:0] for column in scores[:4]))
    assert not examples(nothing, torch.tensor([0])).any()
