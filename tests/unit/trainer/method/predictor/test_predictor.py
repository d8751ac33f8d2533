"""The predictor of acceptance rates on simulated populations whose truth is known."""

from pathlib import Path

import numpy as np
import numpy.typing as npt
import pytest

from gvm_trainer.method.predictor.regression import Predictor

FloatArray = npt.NDArray[np.float64]


class Population:
    """Prompts whose log odds are linear in D features, and that differ beyond them: p ~ Beta(s q, s (1 − q))."""

    def __init__(self, seed: int, *, num_features: int = 32, strength: float = 4.0) -> None:
        self.random = np.random.default_rng(seed)
        self.weights = 2.0 * self.random.normal(size=num_features) / num_features**0.5
        self.strength = strength

    def block(self, num: int = 512) -> tuple[FloatArray, FloatArray, FloatArray]:
        """Features, their rate q and the prompts' own p."""
        features = self.random.normal(size=(num, self.weights.size))
        rates = 1.0 / (1.0 + np.exp(-(features @ self.weights + 0.7)))
        return features, rates, self.random.beta(self.strength * rates, self.strength * (1.0 - rates))

    def teach(self, predictor: Predictor, num_blocks: int, num: int = 512) -> None:
        """One verdict of each prompt."""
        for _ in range(num_blocks):
            features, _, p = self.block(num)
            predictor.observe(10.0 + 3.0 * features, np.ones(num), (self.random.random(num) < p).astype(float))

    def predicted(self, predictor: Predictor, num: int = 20_000) -> tuple[FloatArray, FloatArray, FloatArray]:
        """What is predicted of new prompts, their q and one verdict of each."""
        features, rates, p = self.block(num)
        predictions = predictor.predict(10.0 + 3.0 * features)
        assert predictions is not None
        return predictions, rates, (self.random.random(num) < p).astype(float)


def log_loss(predicted: FloatArray, accepted: FloatArray) -> float:
    return float(-np.mean(np.log(np.where(accepted > 0, predicted, 1.0 - predicted))))


def test_predictor_beats_the_population_mean_on_unseen_prompts() -> None:
    """The log loss is about 0.62 for the mean and 0.47 for the true rates. Five blocks close 80% of that gap."""
    for seed in range(3):
        population, predictor = Population(seed), Predictor()
        population.teach(predictor, 5)
        predicted, rates, accepted = population.predicted(predictor)
        mean, truth = log_loss(np.full(accepted.size, accepted.mean()), accepted), log_loss(rates, accepted)
        assert mean - truth > 0.12, "there is something to gain"
        assert log_loss(predicted, accepted) < truth + 0.2 * (mean - truth)


def test_predictions_are_calibrated_in_each_of_ten_bins() -> None:
    population, predictor = Population(1), Predictor()
    population.teach(predictor, 10)
    predicted, _, accepted = population.predicted(predictor)
    tenths = np.minimum((10 * predicted).astype(int), 9)
    for tenth in range(10):
        in_bin = tenths == tenth
        assert in_bin.sum() > 200
        assert accepted[in_bin].mean() == pytest.approx(predicted[in_bin].mean(), abs=0.06)


def test_weight_uncertainty_shrinks_predictions_towards_one_half() -> None:
    """Many verdicts where the one feature is 0, none elsewhere: its weight is as free as before, N(0, 2²)."""
    features, judged = np.array([[-1.0], [0.0], [1.0]]), np.array([0.0, 100_000.0, 0.0])
    predictor = Predictor()
    predictor.observe(features, judged, 0.88 * judged)
    predicted = predictor.predict(features)
    assert predicted is not None
    standardised = 1.5**0.5  # of ±1: the three have a variance of 2/3
    log_odds = np.log(0.88 / 0.12) + 2.0 * standardised * np.random.default_rng(0).normal(size=100_000)
    assert predicted[1] == pytest.approx(0.88, abs=0.001)
    assert predicted[[0, 2]] == pytest.approx(np.mean(1.0 / (1.0 + np.exp(-log_odds))), abs=0.02)  # .75


def test_predictor_tracks_a_changing_policy() -> None:
    """The true weights change sign. After the predictor's memory span, new verdicts outweigh the old ones."""
    population, predictor = Population(3), Predictor()
    population.teach(predictor, 20)
    population.weights = -population.weights
    wrong = population.predicted(predictor)
    population.teach(predictor, 15)
    predicted, rates, accepted = population.predicted(predictor)
    assert log_loss(wrong[0], wrong[2]) > log_loss(wrong[1], wrong[2]) + 0.5
    assert log_loss(predicted, accepted) < log_loss(rates, accepted) + 0.05


def test_training_on_first_rounds_avoids_the_bias_of_adaptive_sampling() -> None:
    """Up to 8 samples until one is accepted: the verdicts of all of them would say .2 too little.

    The newest block alone says where all prompts stand, so one population's mean is good to .02; eight are averaged.
    """
    of_first, of_every = [], []
    for seed in range(8):
        population, first, every = Population(seed, strength=0.5), Predictor(), Predictor()
        for _ in range(10):
            features, _, p = population.block()
            verdicts = population.random.random((512, 8)) < p[:, None]
            sizes = np.where(verdicts.any(axis=1), verdicts.argmax(axis=1) + 1, 8)
            first.observe(features, np.ones(512), verdicts[:, 0].astype(float))
            every.observe(features, sizes, verdicts.any(axis=1))
        features, rates, _ = population.block(5000)
        unbiased, biased = first.predict(features), every.predict(features)
        assert unbiased is not None
        assert biased is not None
        of_first.append(np.mean(unbiased - rates))
        of_every.append(np.mean(biased - rates))
    assert np.mean(of_first) == pytest.approx(0.0, abs=0.02)
    assert np.mean(of_every) < -0.15


def test_a_policy_that_learns_is_followed_at_once() -> None:
    """The log odds of all prompts rise by .7, .5, .4, ... as accuracy goes from .5 to .85 in five iterations.

    Predictions lag behind by the last rise; with one verdict in ten forgotten and no more they lag behind by .11.
    """
    lags = []
    for seed in range(5):
        population, predictor = Population(seed), Predictor()
        for rise in (0.0, 0.7, 1.2, 1.6, 1.9, 2.1):
            features, rates, _ = population.block()
            rates = 1.0 / (1.0 + (1.0 / rates - 1.0) * np.exp(-rise))
            foretold = predictor.predict(features)
            accepted = (population.random.random(rates.size) < rates).astype(float)
            predictor.observe(features, np.ones(rates.size), accepted)
        assert foretold is not None
        lags.append(np.mean(rates - foretold))
    assert 0.0 < np.mean(lags) < 0.08


def test_nothing_is_predicted_before_the_first_verdict() -> None:
    predictor, features = Predictor(), np.random.default_rng(0).normal(size=(8, 4))
    assert predictor.predict(features) is None
    predictor.observe(features, np.zeros(8), np.zeros(8))
    assert predictor.predict(features) is None
    predictor.observe(features, np.array([1.0] + [0.0] * 7), np.zeros(8))
    assert predictor.predict(features) is not None


def test_predictor_resumes_exactly(tmp_path: Path) -> None:
    population, predictor, loaded = Population(5), Predictor(), Predictor()
    population.teach(predictor, 3)
    predictor.save(tmp_path)
    loaded.load(tmp_path)
    for _ in range(3):
        features, _, p = population.block()
        here, there = predictor.predict(features), loaded.predict(features)
        assert here is not None
        assert there is not None
        assert here.tobytes() == there.tobytes()
        for each in (predictor, loaded):
            each.observe(features, np.ones(512), (p > 0.5).astype(float))


def test_checkpoint_without_a_predictor_resets_it_and_a_damaged_one_is_refused(tmp_path: Path) -> None:
    population, predictor = Population(6), Predictor()
    Predictor().save(tmp_path)
    population.teach(predictor, 1)
    predictor.load(tmp_path)
    assert predictor.predict(population.block()[0]) is None
    (tmp_path / "predictor.safetensors").write_bytes(b"no tensors")
    with pytest.raises(ValueError, match=r"predictor\.safetensors is damaged"):
        predictor.load(tmp_path)


@pytest.mark.parametrize("value", [np.nan, np.inf, -np.inf])
def test_non_finite_features_reset_the_predictor_and_are_named(value: float) -> None:
    population, predictor = Population(7), Predictor()
    population.teach(predictor, 3)
    broken = population.block()[0]
    broken[5, 3] = value
    for _ in range(2):
        assert predictor.predict(broken) is None
        predictor.observe(broken, np.ones(512), np.ones(512))
    assert predictor.predict(population.block()[0]) is None, "what it knew was of another policy"
    population.teach(predictor, 5)
    predicted, rates, accepted = population.predicted(predictor)
    assert log_loss(predicted, accepted) < log_loss(rates, accepted) + 0.05


def test_regression_that_does_not_converge_resets_the_predictor() -> None:
    predictor = Predictor()
    predictor.observe(np.eye(4), np.full(4, 1e200), np.full(4, 3e199))
    assert predictor.predict(np.eye(4)) is None


def test_huge_and_constant_features_do_no_harm() -> None:
    population, predictor = Population(8), Predictor()
    for scale in (1.0, 1e30):  # the policy's states explode after the first block
        for _ in range(5):
            features, rates, p = population.block()
            wide = np.hstack([scale * features, np.full((512, 1), 7.0), np.full((512, 1), 1e38)])
            predictor.observe(wide.astype(np.float32), np.ones(512), (population.random.random(512) < p).astype(float))
    predicted = predictor.predict(wide.astype(np.float32))
    assert predicted is not None
    assert ((predicted > 0) & (predicted < 1)).all()
    assert np.corrcoef(predicted, rates)[0, 1] > 0.7
