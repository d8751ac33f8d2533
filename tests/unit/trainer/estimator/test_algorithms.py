"""What the algorithms optimise, exactly: every response that a small policy can give, under every kind of rule.

A prompt has four responses of known probability and score s(y) = ∇ log π(y), Σ π s = 0, two of them accepted. An
estimate's expectation is then a finite sum; it must lie along the prompt's true gradient ∇ log p, at a scale that has
a closed form. A simulation covers rules too long for that.
"""

import inspect
import itertools
import math
from collections import Counter
from collections.abc import Callable, Iterator, Sequence

import numpy as np
import pytest
from drawn_samples import rollout_of
from pydantic import ValidationError

from gvm_api.spec import AlgorithmName, AlgorithmSpec
from gvm_api.stopping import StoppingRule
from gvm_trainer.datatypes.samples import Group, Prompt, Rollout
from gvm_trainer.estimator.algorithms import ALGORITHMS, Algorithm
from gvm_trainer.estimator.weighting import Estimator, training_samples

RULES = {
    "fixed": StoppingRule(looks=(4,)),
    "until the first": StoppingRule(looks=(2, 3, 4, 5, 6), limits=(6,)),
    "fewer for more": StoppingRule(looks=(3, 4, 5, 6), limits=(6, 5, 4)),
    "more for more": StoppingRule(looks=(2, 3, 4, 5, 6), limits=(3, 5, 6)),
    "rounds of four": StoppingRule(looks=(2, 6), limits=(3,)),
    "a floor of four": StoppingRule(looks=(4, 5, 6), limits=(6, 5)),
    "odd rounds": StoppingRule(looks=(2, 4, 6), limits=(5, 3)),
    "a pilot, then a commit": StoppingRule(looks=(3, 6), limits=(0, 6, 6)),
}
ONE_AT_A_TIME = StoppingRule(looks=tuple(range(1, 7)), limits=(6,))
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


def gradient(algorithm: Algorithm, responses: Sequence[int], pi: np.ndarray, rule: StoppingRule | None) -> np.ndarray:
    samples = [SAMPLES[index][response] for index, response in enumerate(responses)]
    weights = [0.0] * 4
    for graded, advantage, divisor in algorithm.advantage.grade(samples, rule):
        weights[graded.token_ids[0]] += advantage / divisor
    return np.asarray(weights @ scores(pi))


def ends(rule: StoppingRule, responses: tuple[int, ...] = ()) -> Iterator[tuple[int, ...]]:
    """Every sequence of responses that the rule ends with."""
    size = rule.next_round(len(responses), sum(IS_ACCEPTED[y] for y in responses))
    if not size:
        yield responses
        return
    for more in itertools.product(range(4), repeat=size):
        yield from ends(rule, responses + more)


def expected(algorithm: Algorithm, pi: np.ndarray, rule: StoppingRule) -> np.ndarray:
    return np.sum([math.prod(pi[list(ys)]) * gradient(algorithm, ys, pi, rule) for ys in ends(rule)], axis=0)


def scale_and_residual(vector: np.ndarray, pi: np.ndarray) -> tuple[float, float]:
    """The part of a vector along ∇ log p, as a multiple of it, and the length of the rest."""
    along = direction(pi)
    scale = float(vector @ along / (along @ along))
    return scale, float(np.linalg.norm(vector - scale * along))


def length_without_success(rule: StoppingRule) -> int:
    n = 0
    while size := rule.next_round(n, 0):
        n += size
    return n


def grpo_scale(rule: StoppingRule, p: float) -> float:
    """Σ over ends of c p^K q^(N−K) √(c10/c) / q; paths are counted by going through them."""
    q = 1 - p
    verdicts = {tuple(IS_ACCEPTED[y] for y in ys) for ys in ends(rule)}
    paths = Counter((len(v), sum(v)) for v in verdicts)
    begun = Counter((len(v), sum(v)) for v in verdicts if v[:2] == (True, False))
    return sum(c * p**k * q ** (n - k) * math.sqrt(begun[n, k] / c) for (n, k), c in paths.items()) / q


SCALES: dict[AlgorithmName, Callable[[StoppingRule, float], float]] = {
    "raft": lambda rule, p: 1 - (1 - p) ** length_without_success(rule),
    "raftpp": lambda rule, p: 1 - (1 - p) ** length_without_success(rule),
    "rloo": lambda _, p: p,
    "dr_grpo": lambda _, p: p,
    "maxrl": lambda rule, p: 1 - (1 - p) ** (length_without_success(rule) - 1),
    "grpo": grpo_scale,
}
"""E[g] as a multiple of ∇ log p, by the rule and p."""


def test_scores_average_to_zero() -> None:
    for pi in POLICIES:
        assert np.abs(pi @ scores(pi)).max() < 1e-15
        assert np.linalg.norm(direction(pi)) > 0.05


@pytest.mark.parametrize("pi", POLICIES, ids=["hard", "even", "easy"])
@pytest.mark.parametrize("rule", RULES.values(), ids=list(RULES))
@pytest.mark.parametrize("name", list(ALGORITHMS))
def test_under_a_rule_an_algorithm_keeps_its_direction_and_has_its_scale(
    name: AlgorithmName, rule: StoppingRule, pi: np.ndarray
) -> None:
    scale, residual = scale_and_residual(expected(ALGORITHMS[name], pi, rule), pi)
    assert residual < 1e-10
    assert scale == pytest.approx(SCALES[name](rule, pi[:2].sum()), abs=1e-10)


@pytest.mark.parametrize("name", ["raft", "raftpp", "maxrl"])
def test_sampling_until_the_first_accepted_keeps_direction_and_scale(name: AlgorithmName) -> None:
    for pi in POLICIES:
        scale, residual = scale_and_residual(expected(ALGORITHMS[name], pi, ONE_AT_A_TIME), pi)
        assert residual < 1e-10
        assert scale == pytest.approx(SCALES[name](ONE_AT_A_TIME, pi[:2].sum()), abs=1e-10)


def plain_scale(name: AlgorithmName, n: int, p: float) -> float:
    """E[g] at a fixed n without a rule, as a multiple of ∇ log p."""
    pi = np.array([0.6 * p, 0.4 * p, 0.7 * (1 - p), 0.3 * (1 - p)])
    total = np.zeros(3)
    for k in range(n + 1):
        # Given k, responses are independent: their means stand for them.
        ys = [0] * k + [2] * (n - k)
        coefficients = [0.0, 0.0]
        for graded, advantage, divisor in ALGORITHMS[name].advantage.grade(
            [SAMPLES[i][y] for i, y in enumerate(ys)], None
        ):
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


def test_grpo_reweights_prompts_by_their_number_of_samples() -> None:
    p = 0.05
    ideal = math.sqrt(p / (1 - p))  # √(p(1 − p)) of μ⁺ − μ⁻ = μ⁺/(1 − p)
    relative_scales = [plain_scale("grpo", n, p) / ideal for n in (2, 8, 64)]
    assert relative_scales == pytest.approx([0.15, 0.50, 0.94], abs=0.01)


@pytest.mark.parametrize("rule", RULES.values(), ids=list(RULES))
def test_grpo_scale_under_a_rule_is_at_most_the_root_of_the_odds(rule: StoppingRule) -> None:
    for p in (0.01, 0.1, 0.5, 0.9):
        assert grpo_scale(rule, p) <= math.sqrt(p / (1 - p))


@pytest.mark.parametrize(("name", "factor"), [("rloo", 1.0), ("maxrl", 1.0), ("dr_grpo", 4 / 3), ("grpo", 4 / 3)])
def test_fixed_rule_of_four_matches_four_samples_without_a_rule(name: AlgorithmName, factor: float) -> None:
    """They differ only by the factor (n − 1)/n of Dr. GRPO and GRPO, which rules omit."""
    for ys in itertools.product(range(4), repeat=4):
        pi = POLICIES[1]
        plain = gradient(ALGORITHMS[name], ys, pi, None)
        np.testing.assert_allclose(gradient(ALGORITHMS[name], ys, pi, RULES["fixed"]), factor * plain, atol=4e-6)


def test_advantages_by_hand() -> None:
    ys = [0, 2, 2, 3]  # one of four accepted
    advantages = {
        name: [
            advantage
            for _, advantage, _ in ALGORITHMS[name].advantage.grade([SAMPLES[i][y] for i, y in enumerate(ys)], None)
        ]
        for name in ("rloo", "dr_grpo", "maxrl", "grpo")
    }
    assert advantages["rloo"] == pytest.approx([1, -1 / 3, -1 / 3, -1 / 3])
    assert advantages["dr_grpo"] == pytest.approx([0.75, -0.25, -0.25, -0.25])
    assert advantages["maxrl"] == pytest.approx([3, -1, -1, -1])
    assert advantages["grpo"] == pytest.approx([1.5, -0.5, -0.5, -0.5], abs=1e-5)


def drawn(generator: np.random.Generator, pi: np.ndarray, rule: StoppingRule) -> list[int]:
    responses: list[int] = []
    while size := rule.next_round(len(responses), sum(IS_ACCEPTED[y] for y in responses)):
        responses += generator.choice(4, size=size, p=pi).tolist()
    return responses


def test_long_rules_by_simulation() -> None:
    """4,000 prompts of p = .1: exact weights are within four standard errors, frequencies are far outside."""
    rule, pi, draws = StoppingRule(looks=tuple(range(4, 41, 4)), limits=(40, 12, 8)), POLICIES[0], 4_000
    generator, along = np.random.default_rng(9), direction(POLICIES[0])
    responses = [drawn(generator, pi, rule) for _ in range(draws)]
    assert max(map(len, responses)) == 40

    def z(algorithm: Algorithm, given: StoppingRule | None, scale: float) -> np.ndarray:
        gradients = np.array([gradient(algorithm, ys, pi, given) for ys in responses])
        return np.asarray((gradients.mean(axis=0) - scale * along) / (gradients.std(axis=0) / math.sqrt(draws)))

    p = pi[:2].sum()
    for name in ("raft", "rloo", "dr_grpo", "maxrl"):
        assert np.abs(z(ALGORITHMS[name], rule, SCALES[name](rule, p))).max() < 4.0
    assert np.abs(z(ALGORITHMS["rloo"], None, p)).max() > 8.0


def test_rules_can_only_depend_on_sample_and_accept_counts() -> None:
    assert list(inspect.signature(StoppingRule.next_round).parameters) == ["self", "num_samples", "num_accepted"]
    assert set(StoppingRule.model_fields) == {"looks", "limits"}
    for peeking in ({"grad_norm": 1.0}, {"max_tokens": 100}, {"limits": (lambda _: 4,)}):
        with pytest.raises(ValidationError):
            StoppingRule.model_validate({"looks": (2,), **peeking})


def test_rule_that_depends_on_response_content_would_bias_the_direction() -> None:
    """Two samples, and two more unless one of them is response 0: the accepted are not a fair draw any more."""
    pi, total = POLICIES[1], np.zeros(3)
    for first in itertools.product(range(4), repeat=2):
        for more in itertools.product(range(4), repeat=0 if 0 in first else 2):
            total += math.prod(pi[[*first, *more]]) * gradient(ALGORITHMS["raft"], first + more, pi, None)
    scale, residual = scale_and_residual(total, pi)
    assert residual > 0.01 * scale * np.linalg.norm(direction(pi))


def test_group_with_a_stopping_rule_gets_path_count_advantages() -> None:
    rule = RULES["until the first"]
    samples = tuple(SAMPLES[i][y] for i, y in enumerate([2, 3, 0]))
    group = Group(prompt=Prompt(id="x", text="", token_ids=(1,), answer=""), rollouts=samples, rule=rule)
    # Only one path leads here and it begins with a rejection, so p(1 − p) is estimated as 0, and 1 − p as 1.
    assert training_samples([group], Estimator(advantage=ALGORITHMS["rloo"].advantage)) == []
    trained = training_samples([group], Estimator(advantage=ALGORITHMS["maxrl"].advantage))
    assert [(s.advantages[0], s.weight) for s in trained] == [(-1.5, 1 / 3), (-1.5, 1 / 3), (3.0, 1 / 3)]
    with pytest.raises(ValueError, match="token_mean cannot weigh prompts that stop by a rule"):
        training_samples([group], Estimator(advantage=ALGORITHMS["maxrl"].advantage, weighting="token_mean"))


@pytest.mark.parametrize("name", ALGORITHMS)
def test_spec_family_matches_whether_the_algorithm_trains_on_rejected_samples(name: AlgorithmName) -> None:
    assert AlgorithmSpec(name=name).family == ("rloo" if ALGORITHMS[name].advantage.trains_on_rejected else "raft")
