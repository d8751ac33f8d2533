"""What the algorithms optimise, exactly: every response that a small policy can give.

A prompt has four responses of known probability and score s(y) = ∇ log π(y), Σ π s = 0, two of them accepted. An
estimate's expectation is then a finite sum; it must lie along the prompt's true gradient ∇ log p, at a scale that has
a closed form.
"""

import itertools
import math
from collections.abc import Sequence

import numpy as np
import pytest
from drawn_samples import rollout_of

from gvm_api.spec import AlgorithmName, AlgorithmSpec
from gvm_tasks.datatypes.samples import Rollout
from gvm_trainer.method.estimator.algorithms import ALGORITHMS, Algorithm

POLICIES = [np.array(pi) for pi in ([0.04, 0.06, 0.5, 0.4], [0.3, 0.2, 0.35, 0.15], [0.5, 0.42, 0.01, 0.07])]
IS_ACCEPTED = (True, True, False, False)
MIXING = np.random.default_rng(5).standard_normal((4, 3))


def scores(pi: np.ndarray) -> np.ndarray:
    """[4, 3] of a softmax in another basis: e_y − π, mixed."""
    return np.asarray((np.eye(4) - pi) @ MIXING)


def direction(pi: np.ndarray) -> np.ndarray:
    """∇ log p = μ⁺."""
    accepted = np.array(IS_ACCEPTED)
    return np.asarray(pi[accepted] @ scores(pi)[accepted] / pi[accepted].sum())


def sample(response: int, index: int) -> Rollout:
    return rollout_of("accepted" if IS_ACCEPTED[response] else "rejected", "x", index, token_ids=(response,))


SAMPLES = [[sample(response, index) for response in range(4)] for index in range(64)]


def gradient(algorithm: Algorithm, responses: Sequence[int], pi: np.ndarray) -> np.ndarray:
    samples = [SAMPLES[index][response] for index, response in enumerate(responses)]
    weights = [0.0] * 4
    for graded, advantage, divisor in algorithm.advantage.grade(samples):
        weights[graded.token_ids[0]] += advantage / divisor
    return np.asarray(weights @ scores(pi))


def scale_and_residual(vector: np.ndarray, pi: np.ndarray) -> tuple[float, float]:
    """The part of a vector along ∇ log p, as a multiple of it, and the length of the rest."""
    along = direction(pi)
    scale = float(vector @ along / (along @ along))
    return scale, float(np.linalg.norm(vector - scale * along))


def test_scores_average_to_zero() -> None:
    for pi in POLICIES:
        assert np.abs(pi @ scores(pi)).max() < 1e-15
        assert np.linalg.norm(direction(pi)) > 0.05


def plain_scale(name: AlgorithmName, n: int, p: float) -> float:
    """E[g] at a fixed n, as a multiple of ∇ log p."""
    pi = np.array([0.6 * p, 0.4 * p, 0.7 * (1 - p), 0.3 * (1 - p)])
    total = np.zeros(3)
    for k in range(n + 1):
        # Given k, responses are independent: their means stand for them.
        ys = [0] * k + [2] * (n - k)
        coefficients = [0.0, 0.0]
        for graded, advantage, divisor in ALGORITHMS[name].advantage.grade([SAMPLES[i][y] for i, y in enumerate(ys)]):
            coefficients[graded.is_accepted] += advantage / divisor
        chance = math.comb(n, k) * p**k * (1 - p) ** (n - k)
        rejected = pi[2:] @ scores(pi)[2:] / (1 - p)
        total += chance * (coefficients[1] * direction(pi) + coefficients[0] * rejected)
    scale, residual = scale_and_residual(total, pi)
    assert residual < 1e-10
    return scale


@pytest.mark.parametrize("p", [0.05, 0.5, 0.9])
@pytest.mark.parametrize("n", [1, 2, 3, 8])
def test_scale_at_a_fixed_sample_count_matches_the_closed_form(n: int, p: float) -> None:
    q = 1 - p
    closed = {
        "raft": 1 - q**n,
        "raftpp": 1 - q**n,
        "rloo": p if n > 1 else 0.0,
        "dr_grpo": p * (n - 1) / n,
        "maxrl": 1 - q ** (n - 1),
    }
    assert {name: plain_scale(name, n, p) for name in closed} == pytest.approx(closed, abs=1e-10)


@pytest.mark.parametrize("pi", POLICIES, ids=["hard", "even", "easy"])
@pytest.mark.parametrize("name", list(ALGORITHMS))
def test_over_all_responses_an_algorithm_keeps_its_direction(name: AlgorithmName, pi: np.ndarray) -> None:
    groups = itertools.product(range(4), repeat=4)
    mean = sum(math.prod(pi[list(ys)]) * gradient(ALGORITHMS[name], ys, pi) for ys in groups)
    assert scale_and_residual(mean, pi) == pytest.approx((plain_scale(name, 4, pi[:2].sum()), 0.0), abs=1e-10)


def test_grpo_reweights_prompts_by_their_number_of_samples() -> None:
    p = 0.05
    ideal = math.sqrt(p / (1 - p))  # √(p(1 − p)) of μ⁺ − μ⁻ = μ⁺/(1 − p)
    relative_scales = [plain_scale("grpo", n, p) / ideal for n in (2, 8, 64)]
    assert relative_scales == pytest.approx([0.15, 0.50, 0.94], abs=0.01)


def test_advantages_by_hand() -> None:
    ys = [0, 2, 2, 3]  # one of four accepted
    advantages = {
        name: [
            advantage for _, advantage, _ in ALGORITHMS[name].advantage.grade([SAMPLES[i][y] for i, y in enumerate(ys)])
        ]
        for name in ("rloo", "dr_grpo", "maxrl", "grpo")
    }
    assert advantages["rloo"] == pytest.approx([1, -1 / 3, -1 / 3, -1 / 3])
    assert advantages["dr_grpo"] == pytest.approx([0.75, -0.25, -0.25, -0.25])
    assert advantages["maxrl"] == pytest.approx([3, -1, -1, -1])
    assert advantages["grpo"] == pytest.approx([1.5, -0.5, -0.5, -0.5], abs=1e-5)


def test_a_size_that_depends_on_response_content_would_bias_the_direction() -> None:
    """Two samples, and two more unless one of them is response 0: the accepted are not a fair draw any more."""
    pi, total = POLICIES[1], np.zeros(3)
    for first in itertools.product(range(4), repeat=2):
        for more in itertools.product(range(4), repeat=0 if 0 in first else 2):
            total += math.prod(pi[[*first, *more]]) * gradient(ALGORITHMS["raft"], first + more, pi)
    scale, residual = scale_and_residual(total, pi)
    assert residual > 0.01 * scale * np.linalg.norm(direction(pi))


@pytest.mark.parametrize("name", ALGORITHMS)
def test_spec_family_matches_whether_the_algorithm_trains_on_rejected_samples(name: AlgorithmName) -> None:
    assert AlgorithmSpec(name=name).family == ("rloo" if ALGORITHMS[name].advantage.trains_on_rejected else "raft")
