"""Expected lengths of responses, against simulated ones."""

import numpy as np
import pytest

from gvm_allocator.allocation.estimates.lengths import Lengths, lengths_of, usual_lengths


def test_mean_lengths_per_outcome_are_recovered_from_token_totals() -> None:
    """Accepted responses have 100 tokens on average, rejected ones 300; only a prompt's total is reported."""
    generator = np.random.default_rng(0)
    n = generator.integers(1, 9, 2000)
    k = generator.binomial(n, generator.beta(1, 1, 2000))
    tokens = np.array(
        [generator.gamma(4, 25, a).sum() + generator.gamma(4, 75, b).sum() for a, b in zip(k, n - k, strict=True)]
    )
    assert usual_lengths(k.astype(float), (n - k).astype(float), tokens, default=1.0) == pytest.approx(
        (100, 300), rel=0.05
    )


def test_before_there_are_responses_both_have_the_default_length() -> None:
    none = np.zeros(3)
    assert usual_lengths(none, none, none, default=40.0) == pytest.approx((40.0, 40.0))
    lengths = lengths_of(none, none, none, (40.0, 80.0))
    assert (lengths.accepted.tolist(), lengths.rejected.tolist()) == ([40.0] * 3, [80.0] * 3)


def test_unobserved_outcome_gets_the_length_of_the_observed_outcome() -> None:
    accepted = np.full(500, 2.0)
    assert usual_lengths(accepted, np.zeros(500), 60.0 * accepted, default=1.0) == pytest.approx((60, 60), rel=0.02)


def test_length_estimate_approaches_the_prompt_mean_with_more_samples() -> None:
    accepted = np.array([0.0, 2.0, 20.0])
    lengths = lengths_of(accepted, np.zeros(3), 100.0 * accepted, (50.0, 50.0))
    assert lengths.accepted[0] == 50.0
    assert 50.0 < lengths.accepted[1] < lengths.accepted[2] < 100.0


def test_expected_length_weights_both_outcomes_by_their_probability() -> None:
    lengths = Lengths(accepted=np.array([10.0]), rejected=np.array([30.0]))
    assert lengths.expected(np.array([1.0]), np.array([1.0])).tolist() == [20.0]
    assert lengths.expected(np.array([1.0]), np.array([3.0])).tolist() == [25.0]
