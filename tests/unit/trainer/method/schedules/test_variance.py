"""Predicted and realised variance against simulation. Every bound is a z of 4 with the seed given."""

import math

import numpy as np
import pytest
from drawn_samples import rollout_of
from hypothesis import given
from hypothesis import strategies as st

from gvm_tasks.datatypes.samples import Group, Prompt, Rollout, Stage
from gvm_trainer.method.estimator.algorithms import ALGORITHMS
from gvm_trainer.method.estimator.weighting import Estimator, training_samples
from gvm_trainer.method.schedules.two_stage.pilot import Pilot, PilotReuse, fixed_pilot_weight
from gvm_trainer.method.schedules.two_stage.variance import predicted, presence_coefficients, sign_coefficients
from gvm_trainer.records.iteration_metrics import gini

DIMENSION = 3


def two_stage_mean(
    generator: np.random.Generator, num_pilot: int, num_main: int, weight: float, draws: int
) -> np.ndarray:
    """Draws of w·(mean of n₁) + (1 − w)·(mean of n₂) of vectors with mean 5 and E‖g − E g‖² = 1: [draws, d]."""
    noise = generator.standard_normal((draws, num_pilot + num_main, DIMENSION)) / math.sqrt(DIMENSION)
    vectors = 5.0 + noise
    pilot, main = vectors[:, :num_pilot], vectors[:, num_pilot:]
    return np.asarray(weight * pilot.mean(axis=1) + (1 - weight) * main.mean(axis=1))


@pytest.mark.parametrize(("num_pilot", "num_main", "weight"), [(4, 4, 0.5), (4, 16, 0.5), (2, 10, 0.25), (8, 1, 0.9)])
def test_a_fixed_weight_mean_has_the_variance_of_its_effective_size(
    num_pilot: int, num_main: int, weight: float
) -> None:
    draws = 40_000
    means = two_stage_mean(np.random.default_rng(1), num_pilot, num_main, weight, draws)
    squares = ((means - 5.0) ** 2).sum(axis=1)
    size = Pilot(reuse="fixed", weight=weight).effective_size(num_pilot, num_main)
    z = (squares.mean() - 1 / size) / (squares.std() / math.sqrt(draws))
    assert abs(z) < 4.0


def test_effective_sizes_of_the_docstring() -> None:
    assert Pilot(reuse="fixed", weight=0.5).effective_size(4, 4) == pytest.approx(8.0)
    assert Pilot(reuse="fixed", weight=0.5).effective_size(4, 16) == pytest.approx(12.8)


@pytest.mark.parametrize(
    ("num_pilot", "num_main", "reuse", "size"),
    [
        (4, 6, "discard", 6),
        (4, 0, "discard", 0),
        (4, 6, "pooled", 10),
        (0, 6, "fixed", 6),
        (4, 0, "fixed", 4),
        (0, 0, "fixed", 0),
    ],
)
def test_effective_sizes_of_one_group(num_pilot: int, num_main: int, reuse: PilotReuse, size: int) -> None:
    assert Pilot(reuse=reuse, weight=0.5).effective_size(num_pilot, num_main) == size


@given(st.integers(1, 100), st.integers(1, 100), st.floats(0.0, 1.0))
def test_no_fixed_weight_beats_pooling_and_the_proportional_one_equals_it(
    num_pilot: int, num_main: int, weight: float
) -> None:
    total = num_pilot + num_main
    assert Pilot(reuse="fixed", weight=weight).effective_size(num_pilot, num_main) <= total * (1 + 1e-9)
    proportional = fixed_pilot_weight(num_pilot, num_main)
    size = Pilot(reuse="fixed", weight=proportional).effective_size(num_pilot, num_main)
    assert size == pytest.approx(total)


def test_predicted_variance_by_hand() -> None:
    variance = predicted(
        [0.5, 0.25],
        [3.0, 1.0],
        [4, 4],
        [4, 16],
        samples_per_prompt=14,
        pilot=Pilot(reuse="fixed", weight=0.5),
    )
    assert variance.plan == pytest.approx((9 / (8 * 0.5) + 1 / (12.8 * 0.25)) / 4)
    assert variance.uniform == pytest.approx((9 / (14 * 0.5) + 1 / (14 * 0.25)) / 4)


def test_unsampled_or_hopeless_prompt_adds_no_variance_but_counts_in_m() -> None:
    variance = predicted(
        [0.5, 0.5, 0.0],
        [2.0, 7.0, 7.0],
        [0, 0, 0],
        [8, 0, 8],
        samples_per_prompt=4,
        pilot=Pilot(reuse="pooled"),
    )
    assert variance.plan == pytest.approx(4 / (8 * 0.5) / 9)
    assert variance.uniform == pytest.approx(4 / (4 * 0.5) / 9)


def test_predicted_variance_is_the_simulated_one_of_accepted_means() -> None:
    rates, norms, pilot, main, weight = [0.5, 0.8], [2.0, 1.0], [100, 100], [60, 300], 0.4
    generator, draws = np.random.default_rng(2), 10_000
    total = np.zeros(draws)
    for p, norm, n1, n2 in zip(rates, norms, pilot, main, strict=True):
        stages = []
        for n in (n1, n2):
            num_accepted = generator.binomial(n, p, size=draws)
            stages.append(norm * generator.standard_normal(draws) / np.sqrt(num_accepted))
        total += (weight * stages[0] + (1 - weight) * stages[1]) / len(rates)
    variance = predicted(rates, norms, pilot, main, samples_per_prompt=280, pilot=Pilot(reuse="fixed", weight=weight))
    # 1/(n p) is E[1/k] but for (1 − p)/(n p), which is below 2 % at these sizes.
    bound = 4.0 * math.sqrt(2 / draws) + 0.02
    assert total.var() == pytest.approx(variance.plan, rel=bound)
    assert abs(variance.plan / variance.uniform - 1) > 2 * bound, "the two plans differ by more than the bound"


ACCEPTED_PILOT, ACCEPTED_MAIN = [2, 1, 0, 4, 0, 0], [3, 1, 5, 0, 3, 0]
SIGMA = np.array([1.0, 2.0, 3.0, 1.5, 2.0, 4.0])
SAMPLED_PILOT, SAMPLED_MAIN = [4, 4, 4, 4, 0, 4], [4, 4, 6, 2, 4, 2]
"""Prompt 2 accepted nothing of its pilot, prompt 3 nothing after it; prompt 4 had no pilot."""
RATES = [0.6, 0.3, 0.5, 0.7, 0.2, 0.1]


def estimator_weights(reuse: PilotReuse, weight: float) -> list[float]:
    """Σ_a w_a² of each prompt's accepted samples, by the weights that training gives them."""
    groups = [
        Group(
            prompt=Prompt(id=str(i), text="", token_ids=(1,), answer=""),
            rollouts=tuple(stage(i, "pilot", n1, k1) + stage(i, "main", n2, k2)),
        )
        for i, (n1, n2, k1, k2) in enumerate(
            zip(SAMPLED_PILOT, SAMPLED_MAIN, ACCEPTED_PILOT, ACCEPTED_MAIN, strict=True)
        )
    ]
    estimator = Estimator(advantage=ALGORITHMS["raft"].advantage, strata=Pilot(reuse=reuse, weight=weight).strata)
    squares = [0.0] * len(groups)
    for sample in training_samples(groups, estimator):
        squares[int(sample.key[0])] += sample.weight**2
    return squares


def stage(prompt: int, name: Stage, num_samples: int, num_accepted: int) -> list[Rollout]:
    return [
        rollout_of("accepted" if index < num_accepted else "rejected", str(prompt), index, token_ids=(2,), stage=name)
        for index in range(num_samples)
    ]


@pytest.mark.parametrize(("reuse", "weight"), [("fixed", 0.5), ("fixed", 0.2), ("pooled", 0.5)])
def test_signed_sums_show_the_variance_of_the_estimator_that_trains(reuse: PilotReuse, weight: float) -> None:
    generator, draws = np.random.default_rng(7), 8_000
    observed = np.empty((draws, 2))
    for draw in range(draws):
        columns = sign_coefficients(
            ACCEPTED_PILOT,
            ACCEPTED_MAIN,
            RATES,
            samples_per_prompt=8,
            pilot=Pilot(reuse=reuse, weight=weight),
            generator=generator,
            has_both_stages=[n1 > 0 and n2 > 0 for n1, n2 in zip(SAMPLED_PILOT, SAMPLED_MAIN, strict=True)],
        )
        total = np.zeros((2, DIMENSION))
        for rows, sigma in zip(columns, SIGMA, strict=True):
            gradients = 10.0 + sigma * generator.standard_normal((len(rows), DIMENSION)) / math.sqrt(DIMENSION)
            total += rows.T @ gradients
        observed[draw] = (total**2).sum(axis=1)
    shown = [i for i, (k1, k2) in enumerate(zip(ACCEPTED_PILOT, ACCEPTED_MAIN, strict=True)) if k1 + k2 >= 2]
    weights = estimator_weights(reuse, weight)
    expected = np.array(
        [
            sum(SIGMA[i] ** 2 * weights[i] for i in shown),
            sum(SIGMA[i] ** 2 / (8 * RATES[i]) for i in shown) / len(RATES) ** 2,
        ]
    )
    z = (observed.mean(axis=0) - expected) / (observed.std(axis=0) / math.sqrt(draws))
    assert np.abs(z).max() < 4.0


def test_discarded_pilots_are_no_part_of_the_sum() -> None:
    columns = sign_coefficients(
        [0, 0],
        [4, 2],
        [0.5, 0.5],
        samples_per_prompt=8,
        pilot=Pilot(reuse="discard"),
        generator=np.random.default_rng(0),
        has_both_stages=[False, False],
    )
    np.testing.assert_allclose((columns[0] ** 2).sum(axis=0), [1 / (4 * 4), 1 / (4 * 4)])
    np.testing.assert_allclose((columns[1] ** 2).sum(axis=0), [1 / (4 * 2), 1 / (4 * 4)])


def test_a_stage_without_accepted_samples_keeps_its_weight() -> None:
    def first_column(has_both: bool) -> float:
        (rows,) = sign_coefficients(
            [0],
            [4],
            [0.5],
            samples_per_prompt=8,
            pilot=Pilot(reuse="fixed", weight=0.25),
            generator=np.random.default_rng(0),
            has_both_stages=[has_both],
        )
        return float((rows[:, 0] ** 2).sum())

    assert first_column(False) == pytest.approx(1 / 4)
    assert first_column(True) == pytest.approx(0.75**2 / 4), "the pilot's quarter came to nothing"


@pytest.mark.parametrize(
    ("sizes", "value"),
    [([3, 3, 3], 0.0), ([0, 0, 5], 2 / 3), ([5, 0, 0], 2 / 3), ([1, 3], 0.25), ([1, 2, 3, 4], 0.25), ([0, 0], 0.0)],
)
def test_gini_coefficients_that_are_known(sizes: list[int], value: float) -> None:
    assert gini(sizes) == pytest.approx(value)


@given(st.lists(st.integers(0, 1000), min_size=1, max_size=30))
def test_gini_is_half_the_relative_mean_difference(sizes: list[int]) -> None:
    m = len(sizes)
    if not sum(sizes):
        return
    difference = sum(abs(a - b) for a in sizes for b in sizes) / m**2
    assert gini(sizes) == pytest.approx(difference / (2 * sum(sizes) / m), abs=1e-12)


def test_presence_coefficients_measure_the_variance_of_being_solved_at_all() -> None:
    """E‖S‖² over signs is Σ q(1 − q)‖ḡ‖²/m² exactly, by going through all signs of three prompts."""
    accepted, sizes, rates = [2, 1, 3], [4, 8, 3], [0.5, 0.1, 0.9]
    gradients = [np.array([[1.0, 2.0], [3.0, 0.0]]), np.array([[5.0, -1.0]]), np.ones((3, 2))]
    truth = np.zeros(2)
    for g, n, p in zip(gradients, sizes, rates, strict=True):
        missed = np.array([(1 - p) ** n, (1 - p) ** 4])
        truth += missed * (1 - missed) * (g.mean(axis=0) ** 2).sum() / 9
    sums = []
    for seed in range(4000):
        columns = presence_coefficients(
            accepted, sizes, rates, samples_per_prompt=4, generator=np.random.default_rng(seed)
        )
        S = sum(c.T @ g for c, g in zip(columns, gradients, strict=True))
        sums.append((S**2).sum(axis=1))
    error = np.std(sums, axis=0) / np.sqrt(len(sums))
    assert np.all(np.abs(np.mean(sums, axis=0) - truth) < 4 * error)
    assert np.all(error < 0.05 * truth)


def test_a_prompt_that_is_never_or_always_solved_adds_no_presence_variance() -> None:
    columns = presence_coefficients(
        [0, 2], [4, 4], [0.0, 1.0], samples_per_prompt=4, generator=np.random.default_rng(0)
    )
    assert columns[0].shape == (0, 2)
    assert np.all(columns[1] == 0)
