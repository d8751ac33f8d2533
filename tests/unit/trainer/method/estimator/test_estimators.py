"""The gradient estimates' expectations, exactly, by enumerating every outcome of a tiny policy.

Two prompts; a response is the token 0 (the end), or 1 or 2 and one more token: 7 responses. Every outcome of
sampling has a known probability, so an expectation is a finite sum. Samples become gradients through
`training_samples`, `collate` and `PolicyLoss` as in training; only the policy is a table.

Cases: RAFT and RAFT++ (mean gradient of the accepted, with the chance of any), GRPO (its exact factor), pilots
pooled and with fixed weights, second stages whose size depends on earlier data, on the pilot's acceptances, on
the pilot's gradient norms.
"""

import itertools
import math
from collections import defaultdict
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, replace
from functools import cache

import pytest
import torch
from drawn_samples import rollout_of
from torch import Tensor

from gvm_api.spec import AlgorithmName
from gvm_tasks.datatypes.samples import Group, Prompt, Rollout, Stage, TrainingSample
from gvm_trainer.losses.batching import TrainingBatch, collate
from gvm_trainer.losses.policy_loss import PolicyLoss
from gvm_trainer.losses.terms import TokenScores
from gvm_trainer.method.estimator.algorithms import ALGORITHMS
from gvm_trainer.method.estimator.weighting import Estimator, training_samples
from gvm_trainer.method.schedules.two_stage.pilot import Pilot, PilotReuse

RESPONSES: list[tuple[int, ...]] = [(0,), (1, 0), (1, 1), (1, 2), (2, 0), (2, 1), (2, 2)]
ACCEPTED: list[set[tuple[int, ...]]] = [{(0,), (1, 2), (2, 1)}, {(1, 0), (2, 2)}]
PROMPTS = [Prompt(id=str(i), text="", token_ids=(3 + i,), answer="") for i in range(2)]
# A table [prompt, state, token]: state 0 begins, states 1 and 2 follow the tokens 1 and 2.
LOGITS = 0.5 * torch.randn(2, 3, 3, generator=torch.Generator().manual_seed(11), dtype=torch.float64)


def scores(table: Tensor, batch: TrainingBatch) -> TokenScores:
    prompts = batch.input_ids[batch.positions == 0][batch.rows] - 3
    states = torch.where(batch.positions[batch.contexts] == 0, 0, batch.input_ids[batch.contexts])
    logprobs = table.log_softmax(-1)[prompts, states, batch.targets]
    return TokenScores(logprobs, torch.zeros_like(logprobs))


@cache
def logprobs(prompt: int, response: tuple[int, ...]) -> tuple[float, ...]:
    table = LOGITS[prompt].log_softmax(-1)
    return tuple(float(table[state, token]) for state, token in zip([0, *response], response, strict=False))


def probability(prompt: int, responses: Iterable[tuple[int, ...]]) -> float:
    return math.exp(sum(sum(logprobs(prompt, response)) for response in responses))


def score_function(prompt: int, response: Sequence[int]) -> Tensor:
    """∇ log π(response | prompt) [2, 3, 3]."""
    gradient = torch.zeros_like(LOGITS)
    for state, token in zip([0, *response], response, strict=False):
        gradient[prompt, state] -= LOGITS[prompt, state].softmax(-1)
        gradient[prompt, state, token] += 1.0
    return gradient


def accept_rate(prompt: int) -> float:
    return sum(probability(prompt, [response]) for response in ACCEPTED[prompt])


def rate_gradient(prompt: int) -> Tensor:
    """∇p."""
    terms = [probability(prompt, [y]) * score_function(prompt, y) for y in ACCEPTED[prompt]]
    return torch.stack(terms).sum(0)


def accepted_mean(prompt: int) -> Tensor:
    """μ = E[∇ log π | accepted]."""
    return rate_gradient(prompt) / accept_rate(prompt)


def any_accepted(prompt: int, num_samples: int) -> float:
    return 1.0 - (1.0 - accept_rate(prompt)) ** num_samples


def judged(prompt: int, stage: Stage, responses: Iterable[tuple[int, ...]]) -> list[Rollout]:
    samples = []
    for index, response in enumerate(responses):
        outcome = "accepted" if response in ACCEPTED[prompt] else "rejected"
        rollout = rollout_of(outcome, str(prompt), index, token_ids=response, stage=stage)
        samples.append(replace(rollout, logprobs=logprobs(prompt, response)))
    return samples


def group(prompt: int, samples: list[Rollout]) -> Group:
    return Group(prompt=PROMPTS[prompt], rollouts=tuple(samples))


@dataclass(frozen=True)
class Outcome:
    """Everything that was sampled, and how likely that is."""

    probability: float
    groups: list[Group]


def one_stage(num_samples: tuple[int, int]) -> Iterable[Outcome]:
    draws = [list(itertools.product(RESPONSES, repeat=n)) for n in num_samples]
    for first, second in itertools.product(*draws):
        chance = probability(0, first) * probability(1, second)
        groups = [group(0, judged(0, "main", first)), group(1, judged(1, "main", second))]
        yield Outcome(chance, groups)


def two_stages(num_pilot: int, num_main: Callable[[Sequence[Rollout]], int]) -> Iterable[Outcome]:
    """Prompt 0 alone: a pilot, and a second stage whose size may depend on it."""
    for responses in itertools.product(RESPONSES, repeat=num_pilot):
        pilot = judged(0, "pilot", responses)
        for more in itertools.product(RESPONSES, repeat=num_main(pilot)):
            chance = probability(0, responses) * probability(0, more)
            yield Outcome(chance, [group(0, pilot + judged(0, "main", more))])


def expected_gradient(outcomes: Iterable[Outcome], estimator: Estimator, loss: PolicyLoss) -> Tensor:
    """E[−∇loss] [2, 3, 3]: outcomes add in one batch, for the loss is linear in the samples' weights."""
    weights: dict[TrainingSample, float] = defaultdict(float)
    for outcome in outcomes:
        for sample in training_samples(outcome.groups, estimator):
            same = replace(sample, key=(sample.key[0], "main", 0), weight=0.0)
            weights[same] += outcome.probability * sample.weight
    batch = collate([replace(sample, weight=weight) for sample, weight in weights.items()])
    table = LOGITS.clone().requires_grad_()
    value, _ = loss(scores(table, batch), batch)
    value.backward()
    assert table.grad is not None
    return -table.grad


def assert_equal(gradient: Tensor, expected: Tensor) -> None:
    assert (gradient - expected).norm() / expected.norm() < 1e-5
    torch.testing.assert_close(gradient, expected, rtol=1e-5, atol=1e-6)


def test_seven_responses_cover_the_whole_distribution() -> None:
    for prompt in (0, 1):
        chances = [probability(prompt, [response]) for response in RESPONSES]
        assert sum(chances) == pytest.approx(1.0)
        total = [c * score_function(prompt, y) for c, y in zip(chances, RESPONSES, strict=True)]
        assert torch.stack(total).sum(0).abs().max() < 1e-12
        assert 0.1 < accept_rate(prompt) < 0.9


@pytest.mark.parametrize("algorithm", ["raft", "raftpp"])
@pytest.mark.parametrize("num_samples", [(2, 2), (1, 3)])
def test_raft_estimates_each_prompts_accepted_mean_whatever_its_budget(
    algorithm: AlgorithmName, num_samples: tuple[int, int]
) -> None:
    estimator = Estimator(advantage=ALGORITHMS[algorithm].advantage, response_length=2)
    gradient = expected_gradient(one_stage(num_samples), estimator, PolicyLoss(formula=ALGORITHMS[algorithm].loss))
    expected = sum(any_accepted(i, n) * accepted_mean(i) for i, n in enumerate(num_samples))
    assert_equal(gradient, expected / (2 * 2))


@pytest.mark.parametrize("num_samples", [(2, 2), (1, 3)])
def test_grpo_estimates_the_gradient_of_the_accept_rate_times_a_known_factor(
    num_samples: tuple[int, int],
) -> None:
    gradient = expected_gradient(
        one_stage(num_samples),
        Estimator(advantage=ALGORITHMS["grpo"].advantage),
        PolicyLoss(formula=ALGORITHMS["grpo"].loss),
    )
    expected = sum(grpo_factor(n, accept_rate(i)) * rate_gradient(i) for i, n in enumerate(num_samples))
    assert_equal(gradient, expected / 2)


def grpo_factor(n: int, p: float) -> float:
    """Σ_k P[k of n] (k/n)(1 − k/n)/(std_k + 1e-6) · (1/p + 1/(1 − p)); given k, responses are independent."""
    total = 0.0
    for k in range(1, n):
        std = math.sqrt(k * (1 - k / n) / (n - 1))
        chance = math.comb(n, k) * p**k * (1 - p) ** (n - k)
        total += chance * (k / n) * (1 - k / n) / (std + 1e-6)
    return total / (p * (1 - p))


def by_earlier_data(_pilot: Sequence[Rollout]) -> int:
    return 2


def by_acceptances(pilot: Sequence[Rollout]) -> int:
    return 1 if any(sample.is_accepted for sample in pilot) else 3


def by_gradient_norm(pilot: Sequence[Rollout]) -> int:
    """More where the accepted pilot samples' mean norm is large: what GVM does with one stage's data."""
    norms = [float(score_function(0, s.token_ids).norm()) for s in pilot if s.is_accepted]
    return 3 if norms and sum(norms) / len(norms) > 1.0 else 1


def reused(reuse: PilotReuse, num_main: Callable[[Sequence[Rollout]], int], weight: float = 0.5) -> Tensor:
    estimator = Estimator(advantage=ALGORITHMS["raft"].advantage, strata=Pilot(reuse=reuse, weight=weight).strata)
    return expected_gradient(two_stages(2, num_main), estimator, PolicyLoss(formula=ALGORITHMS["raft"].loss))


def mean_any_accepted(num_main: Callable[[Sequence[Rollout]], int], *, counts_pilot: bool) -> float:
    """E[1 − (1 − p)^n] over pilots of two; n of the second stage, or P[any of either stage is accepted]."""
    total = 0.0
    for responses in itertools.product(RESPONSES, repeat=2):
        pilot = judged(0, "pilot", responses)
        is_certain = counts_pilot and any(sample.is_accepted for sample in pilot)
        total += probability(0, responses) * (1.0 if is_certain else any_accepted(0, num_main(pilot)))
    return total


@pytest.mark.parametrize("num_main", [by_earlier_data, by_acceptances])
def test_pooling_is_sound_where_sizes_depend_on_earlier_data_or_on_acceptances(
    num_main: Callable[[Sequence[Rollout]], int],
) -> None:
    expected = mean_any_accepted(num_main, counts_pilot=True) * accepted_mean(0)
    assert_equal(reused("pooled", num_main), expected)


def test_pooling_is_biased_where_sizes_depend_on_the_same_pilots_gradient_norms() -> None:
    sizes = {by_gradient_norm(judged(0, "pilot", [y])) for y in ACCEPTED[0]}
    assert sizes == {1, 3}, "the rule tells the accepted responses apart"
    expected = mean_any_accepted(by_gradient_norm, counts_pilot=True) * accepted_mean(0)
    bias = (reused("pooled", by_gradient_norm) - expected).norm() / expected.norm()
    # Exact, so no noise to rise above: a hundred times what `assert_equal` lets the sound ones be off by.
    assert bias > 100 * 1e-5


@pytest.mark.parametrize("num_main", [by_earlier_data, by_acceptances, by_gradient_norm])
@pytest.mark.parametrize("weight", [0.25, 0.5])
def test_fixed_stage_weights_are_sound_whatever_chose_the_sizes(
    num_main: Callable[[Sequence[Rollout]], int], weight: float
) -> None:
    pilot = weight * any_accepted(0, 2)
    main = (1.0 - weight) * mean_any_accepted(num_main, counts_pilot=False)
    assert_equal(reused("fixed", num_main, weight), (pilot + main) * accepted_mean(0))


def test_a_discarded_pilot_leaves_the_second_stages_accepted_mean() -> None:
    expected = mean_any_accepted(by_gradient_norm, counts_pilot=False) * accepted_mean(0)
    assert_equal(reused("discard", by_gradient_norm), expected)


def test_token_mean_does_not_estimate_the_mean_of_the_prompts() -> None:
    # The reference's weights favour prompts that are accepted often and at length: the direction is another one.
    estimator = Estimator(advantage=ALGORITHMS["raft"].advantage, weighting="token_mean")
    gradient = expected_gradient(one_stage((2, 2)), estimator, PolicyLoss(formula=ALGORITHMS["raft"].loss))
    expected = sum(any_accepted(i, 2) * accepted_mean(i) for i in range(2))
    cosine = (gradient * expected).sum() / (gradient.norm() * expected.norm())
    assert cosine < 0.97
