"""Moments of gradients: from sketches of a policy that is enumerated, through the sums, to what the allocator makes of
them."""

import numpy as np
import pytest
import torch

from gvm_allocator.allocation.estimates.moments import (
    PRIOR_NOISE,
    PairSums,
    Population,
    population,
    prompt_moments,
)
from gvm_trainer.engine.sketches import HeadSketch, SketchSum
from gvm_trainer.extensions.sketches.moments import moments

NUM_VOCAB, WIDTH, LENGTH = 4, 6, 2


def test_sums_of_three_vectors() -> None:
    sums = moments([np.array([1.0, 0.0]), np.array([1.0, 1.0]), np.array([2.0, 0.0])])
    assert (sums.num_responses, sums.num_pairs) == (3, 3)
    assert (sums.square_sum, sums.product_sum, sums.pair_square_sum) == (7.0, 5.0, 7.0)


def test_moments_of_one_response_have_no_pairs_and_those_of_none_are_empty() -> None:
    one = moments([np.array([3.0, 4.0], dtype=np.float32)])
    assert (one.num_responses, one.square_sum, one.num_pairs, one.product_sum) == (1, 25.0, 0, 0.0)
    assert moments([]).num_responses == 0


class TinyPolicy:
    """Responses of two tokens, 16 in all: those that begin with token 0 or 1 are accepted.

    The second token's distribution and input depend on the first, so that gradients are no multiples of one another.
    """

    def __init__(self) -> None:
        torch.manual_seed(4)
        head = torch.randn(NUM_VOCAB, WIDTH)
        inputs = [torch.randn(WIDTH), *torch.randn(NUM_VOCAB, WIDTH)]
        probs = [torch.softmax(head @ x, dim=0) for x in inputs]
        self.responses = [(y, z) for y in range(NUM_VOCAB) for z in range(NUM_VOCAB)]
        self.probability = np.array([float(probs[0][y] * probs[1 + y][z]) for y, z in self.responses])
        self.is_accepted = np.array([y < 2 for y, _ in self.responses])
        self.tokens = [
            (
                torch.tensor([y, z]),
                torch.stack([probs[0], probs[1 + y]]),
                torch.stack([inputs[0], inputs[1 + y]]),
            )
            for y, z in self.responses
        ]

    def gradients(self) -> np.ndarray:
        """[16, V·d] of every response."""
        return np.stack(
            [((torch.nn.functional.one_hot(y, NUM_VOCAB) - p).T @ x).flatten().numpy() for y, p, x in self.tokens]
        )

    def sketches(self, maps: HeadSketch) -> np.ndarray:
        """[16, K] of every response."""
        total = SketchSum(maps, num_samples=len(self.responses))
        targets, probs, inputs = map(torch.cat, zip(*self.tokens, strict=True))
        total.add(0, torch.arange(len(self.responses)).repeat_interleave(LENGTH), probs, targets, inputs)
        return total.sketches().numpy()


def test_moments_of_drawn_responses_are_the_enumerated_ones() -> None:
    """‖μ⁺‖², σ² over pairs of accepted responses and fresh maps for every draw: a bias of 3 % fails."""
    policy, generator = TinyPolicy(), np.random.default_rng(2)
    p = policy.probability[policy.is_accepted].sum()
    given = np.where(policy.is_accepted, policy.probability, 0.0) / p
    gradients = policy.gradients()
    assert abs(policy.probability @ gradients).max() < 1e-6  # scores average to zero
    mean = given @ gradients
    sq_mean, variance = float(mean @ mean), float(given @ (gradients**2).sum(axis=1) - mean @ mean)
    assert 0.1 < variance / sq_mean < 10
    drawn_moments = []
    for seed in range(1500):
        sketches = policy.sketches(HeadSketch(num_vocab=NUM_VOCAB, width=WIDTH, seed=seed))
        for _ in range(8):
            sums = moments(list(sketches[generator.choice(16, size=3, p=given)]))
            drawn_moments.append(
                (sums.product_sum / 3, (sums.pair_square_sum - sums.product_sum) / 3, sums.square_sum / 3)
            )
    values, truth = np.array(drawn_moments), np.array([sq_mean, variance, sq_mean + variance])
    error = values.reshape(1500, 8, 3).mean(axis=1).std(axis=0) / 1500**0.5
    assert (3 * error < 0.03 * truth).all()
    assert (np.abs(values.mean(axis=0) - truth) < 3 * error).all()


def sums_of(
    generator: np.random.Generator, rates: np.ndarray, *, noise: float, pairs: int, square: float = 7.0
) -> PairSums:
    """Pairs of accepted gradients with ‖δ‖² = `square` on one axis and σ² = `noise`·‖δ‖² over 64 others."""
    m, q = len(rates), 1.0 - rates
    draws = generator.standard_normal((m, pairs, 2, 64)) * (noise * square / 64) ** 0.5
    along = (q * square**0.5)[:, None, None]
    squares = (along**2 + (draws**2).sum(axis=3)).mean(axis=2).sum(axis=1)
    products = (along[:, :, 0] ** 2 + (draws[:, :, 0] * draws[:, :, 1]).sum(axis=2)).sum(axis=1)
    counts = np.full(m, float(pairs))
    return PairSums(pairs=counts, products=products, squares=squares, shares=counts * q**2)


@pytest.mark.parametrize("noise", [0.02, 0.5, 20.0])
def test_the_populations_noise_is_that_of_many_pairs(noise: float) -> None:
    generator = np.random.default_rng(3)
    rates = generator.uniform(0.05, 0.9, 20_000)
    population_moments = population(sums_of(generator, rates, noise=noise, pairs=4))
    assert population_moments is not None
    assert population_moments.noise == pytest.approx(noise, rel=0.1)
    assert population_moments.square == pytest.approx(7.0, rel=0.1)
    assert population_moments.num_pairs == 80_000


def test_few_pairs_move_the_prior_slightly_and_no_pairs_give_no_estimate() -> None:
    nothing = np.zeros(3)
    assert population(PairSums(pairs=nothing, products=nothing, squares=nothing, shares=nothing)) is None
    two = PairSums(
        pairs=np.array([2.0]), products=np.array([0.0]), squares=np.array([2.0]), shares=np.array([2 * 0.25])
    )
    population_moments = population(two)
    assert population_moments is not None
    assert PRIOR_NOISE < population_moments.noise < 0.5


def test_negative_product_sum_gives_a_large_finite_noise() -> None:
    sums = PairSums(pairs=np.array([1e4]), products=np.array([-2e3]), squares=np.array([1e4]), shares=np.array([2.5e3]))
    population_moments = population(sums)
    assert population_moments is not None
    assert 100 < population_moments.noise < 1000
    assert population_moments.square == pytest.approx(1.0 / (0.25 + population_moments.noise))


def test_prompt_moments_shrink_to_the_population_unless_it_has_many_pairs() -> None:
    """Two prompts have ten times the noise of the rest. One has 2 pairs, and the other has 400."""
    generator = np.random.default_rng(5)
    rates = np.full(3000, 0.5)
    rest = sums_of(generator, rates, noise=0.2, pairs=3)
    few = sums_of(generator, rates[:1], noise=2.0, pairs=2)
    many = sums_of(generator, rates[:1], noise=2.0, pairs=400)
    columns = [
        np.concatenate([getattr(each, name) for each in (rest, few, many)])
        for name in ("pairs", "products", "squares", "shares")
    ]
    everyone = PairSums(pairs=columns[0], products=columns[1], squares=columns[2], shares=columns[3])
    of_all = population(everyone)
    assert of_all is not None
    all_rates = np.full(3002, 0.5)
    per_prompt = prompt_moments(everyone, all_rates, everyone, all_rates, of_all)
    assert per_prompt.noise[-1] == pytest.approx(2.0, rel=0.15)
    assert 0.3 < per_prompt.noise[-2] < 1.2
    assert np.median(per_prompt.noise[:-2]) == pytest.approx(0.2, rel=0.25)
    assert per_prompt.scale.mean() == pytest.approx(1.0, rel=0.1)


def test_moments_of_prompts_are_unbiased_on_average() -> None:
    """A few pairs each of prompts whose ‖δ‖² differ four-fold: single estimates are shrunk, their mean is not off."""
    generator = np.random.default_rng(6)
    rates = generator.uniform(0.2, 0.8, 4000)
    large, small = (sums_of(generator, rates[:2000], noise=0.3, pairs=2, square=s) for s in (8.0, 2.0))
    everyone = PairSums(
        pairs=np.concatenate([large.pairs, small.pairs]),
        products=np.concatenate([large.products, small.products]),
        squares=np.concatenate([large.squares, small.squares]),
        shares=np.concatenate([large.shares, small.shares]),
    )
    all_rates = np.concatenate([rates[:2000], rates[:2000]])
    of_all = population(everyone)
    assert isinstance(of_all, Population)
    per_prompt = prompt_moments(everyone, all_rates, everyone, all_rates, of_all)
    q2 = (1 - all_rates) ** 2
    truth = np.repeat([8.0, 2.0], 2000)
    assert (per_prompt.scale * q2).sum() * of_all.square == pytest.approx((truth * q2).sum(), rel=0.05)
    assert per_prompt.noise.sum() * of_all.square == pytest.approx(0.3 * truth.sum(), rel=0.05)
    assert per_prompt.scale[:2000].mean() > 1.3 * per_prompt.scale[2000:].mean()
