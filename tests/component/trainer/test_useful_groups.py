"""Shifting or scaling all rewards, or adding a small term, changes neither the choice of prompts nor its estimates.

A prompt's length gives away its kind. One kind in ten is sometimes solved, so chance gives it a tenth of the samples.
"""

import numpy as np
import pytest

from gvm_api.iteration import IterationRecord
from gvm_trl.selector import Selector

RATES = {"hard": [0] * 9 + [0.05], "easy": [1] * 9 + [0.95], "mixed": [1] * 4 + [0] * 5 + [0.5]}


def run(data, seed, *, scale=1.0, shift=0.0, term=0.0, num_failing_iterations=0):
    """The chosen rows of each iteration, and the shares of useful groups. The threshold always stays at 1."""

    def tokenise(rows):
        return [[1] * (6 + 2 * (row % 10)) for row in rows]

    rng, chosen, lines = np.random.default_rng(seed), [], []
    selector = Selector(np.zeros((20_000, 2)), group_size=4, seed=seed, tokenise=tokenise)
    for iteration in range(1, 21):
        chosen.append(selector.choose(64, num_candidates=512))
        rows = np.repeat(chosen[-1], 4)
        is_right = (rng.random(rows.size) < np.take(RATES[data], rows % 10)) & (iteration > num_failing_iterations)
        rewards = scale * (is_right + term * rng.random(rows.size)) + shift
        estimates = selector.observe(rows, rewards, rewards, threshold=1.0)
        lines.append(IterationRecord.of(estimates, iteration=iteration, num_prompts=512, num_sampled=64))
    return chosen, [(line.useful_fraction, line.useful_fraction_uniform) for line in lines]


def useful_share(chosen):
    return np.mean(np.array(chosen[-10:]) % 10 == 9)


@pytest.mark.parametrize(("seed", "data"), list(enumerate(RATES)))
def test_choice_and_estimates_depend_only_on_which_responses_are_right(seed, data):
    rng, plain = np.random.default_rng(seed), run(data, seed)
    assert useful_share(plain[0]) > 0.3
    assert run(data, seed, shift=-1.0, term=0.02) == plain
    for _ in range(2):
        change = {"scale": 10 ** rng.uniform(-3, 3), "shift": rng.normal(0, 10), "term": rng.uniform(-0.04, 0.04)}
        assert run(data, seed, **change) == plain, change


def test_a_late_first_success_is_followed_up_although_the_term_was_the_whole_range_until_then():
    shares = [useful_share(run("hard", seed, term=0.02, num_failing_iterations=3)[0]) for seed in range(4)]
    assert np.mean(shares) > 0.35
