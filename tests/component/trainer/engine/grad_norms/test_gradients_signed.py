"""Signed coefficients: what each sample gets, and both expectations by simulation."""

import numpy as np
import pytest

from gvm_trainer.method.schedules.two_stage.variance import balanced_sign_coefficients

NUM_ACCEPTED = [2, 5, 1, 0, 8]
UNIFORM_ACCEPTED = [3.2, 4.0, 0.5, 0.0, 6.4]
SIGMA = np.array([1.0, 3.0, 2.0, 5.0, 0.5])
MEAN = np.array([10.0, -4.0, 7.0, 1.0, 20.0])
DIMENSION = 3


def test_signs_balance_and_scales_are_those_of_the_two_plans() -> None:
    rows = balanced_sign_coefficients(NUM_ACCEPTED, UNIFORM_ACCEPTED, generator=np.random.default_rng(0))
    assert [row.shape for row in rows] == [(2, 2), (5, 2), (1, 2), (0, 2), (8, 2)]
    for row in rows:
        np.testing.assert_allclose(row.sum(axis=0), 0.0, atol=1e-12)
    np.testing.assert_allclose(np.abs(rows[4]), [[1 / (5 * 8), 1 / (5 * np.sqrt(8 * 6.4))]] * 8)
    assert (rows[1] == 0.0).all(axis=1).sum() == 1, "of five one is left out"
    np.testing.assert_allclose((rows[1] ** 2).sum(axis=0), [1 / (25 * 5), 1 / (25 * 4.0)])
    assert (rows[2] == 0.0).all(), "one accepted sample shows no variance"


def test_signed_sums_have_the_variance_of_the_plan_and_of_the_uniform_one() -> None:
    generator = np.random.default_rng(20)
    draws = 20_000
    observed = np.empty((draws, 2))
    for draw in range(draws):
        rows = balanced_sign_coefficients(NUM_ACCEPTED, UNIFORM_ACCEPTED, generator=generator)
        total = np.zeros((2, DIMENSION))
        for row, mean, sigma in zip(rows, MEAN, SIGMA, strict=True):
            gradients = mean + sigma / np.sqrt(DIMENSION) * generator.standard_normal((len(row), DIMENSION))
            total += row.T @ gradients
        observed[draw] = (total**2).sum(axis=1)
    expected = np.array([variance(NUM_ACCEPTED), variance(UNIFORM_ACCEPTED)])
    z = (observed.mean(axis=0) - expected) / (observed.std(axis=0) / np.sqrt(draws))
    assert np.abs(z).max() < 4.0
    # The two differ by far more than the simulation's error, so that neither passes for the other.
    assert abs(expected[0] - expected[1]) > 10.0 * observed.std(axis=0).max() / np.sqrt(draws)


def variance(num_samples: list[float]) -> float:
    """Σ_i σ_i²/(m² n_i) over the prompts with two accepted samples and more."""
    shown = [i for i, k in enumerate(NUM_ACCEPTED) if k >= 2]
    return float(sum(SIGMA[i] ** 2 / (len(NUM_ACCEPTED) ** 2 * num_samples[i]) for i in shown))


def test_the_left_out_sample_and_the_signs_are_drawn_afresh() -> None:
    generator = np.random.default_rng(3)
    rows = [balanced_sign_coefficients([3], [3.0], generator=generator)[0][:, 0] for _ in range(60)]
    assert len({tuple(np.sign(row)) for row in rows}) == 6


@pytest.mark.parametrize(
    ("num_accepted", "uniform_accepted", "message"),
    [([2, 2], [1.0], "1 entries"), ([2], [0.0], r"uniform_accepted\[0\] is 0.0"), ([4], [np.nan], "is nan")],
)
def test_inputs_that_make_no_sense_are_refused(
    num_accepted: list[int], uniform_accepted: list[float], message: str
) -> None:
    with pytest.raises(ValueError, match=message):
        balanced_sign_coefficients(num_accepted, uniform_accepted, generator=np.random.default_rng(0))
