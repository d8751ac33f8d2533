"""The variance meter against the exact errors of simulated gradients."""

from collections.abc import Callable

import numpy as np
import pytest

from gvm_allocator.allocation.posterior import Posterior
from gvm_allocator.allocation.realised import realised_variances
from gvm_allocator.allocation.stopping_rules import make_rules
from gvm_api.spec import AllocationSpec
from gvm_api.wire import (
    GradientMoments,
    GradientsRequest,
    GradientsResponse,
    LedgerTotals,
    ObserveRequest,
    PromptGradients,
    PromptOutcome,
    Rules,
    RulesRequest,
)
from gvm_trainer.extensions.sketches.moments import moments

NOTHING = LedgerTotals(num_pilot=0, num_main=0, num_accepted=0, num_unjudged=0, num_tokens=0)
FIXED_PRIOR = {"source": "fixed", "accepted": 1.0, "rejected": 1.0}
SQUARE, AXES = 7.0, 40
"""‖δ‖², and how many axes the noise has."""


class World:
    """Prompts with p uniform on (0, 1), which is the prior; μ⁺ = qδ, μ⁻ = −pδ, noise across."""

    def __init__(self, *, num_prompts: int, noise: float, seed: int) -> None:
        self.generator = np.random.default_rng(seed)
        self.rates = self.generator.random(num_prompts)
        self.noise = noise
        self.ids = tuple(f"p{i}" for i in range(num_prompts))

    def gradients(self, at: int, verdicts: np.ndarray) -> np.ndarray:
        """[n, 1 + AXES]"""
        p = self.rates[at]
        across = self.generator.standard_normal((len(verdicts), AXES)) * (self.noise * SQUARE / AXES) ** 0.5
        along = np.where(verdicts, 1.0 - p, -p) * SQUARE**0.5
        return np.concatenate([along[:, None], across], axis=1)

    def truth(self, at: int, family: str) -> np.ndarray:
        p = self.rates[at]
        scale = 1.0 - p if family == "raft" else p * (1.0 - p)
        return np.eye(1 + AXES)[0] * scale * SQUARE**0.5

    def verdicts(self, at: int, next_round: Callable[[int, int], int]) -> np.ndarray:
        drawn = np.zeros(0, dtype=bool)
        while more := next_round(len(drawn), int(drawn.sum())):
            drawn = np.concatenate([drawn, self.generator.random(more) < self.rates[at]])
        return drawn


def estimate(family: str, verdicts: np.ndarray, gradients: np.ndarray) -> np.ndarray:
    n, k = len(verdicts), int(verdicts.sum())
    if family == "raft":
        return gradients[verdicts].mean(axis=0) if k else np.zeros(1 + AXES)
    if n < 2:
        return np.zeros(1 + AXES)
    return np.asarray((verdicts - (k - verdicts) / (n - 1)) @ gradients / n)


def squared_error(world: World, at: int, family: str, verdicts: np.ndarray, gradients: np.ndarray) -> float:
    return float(((estimate(family, verdicts, gradients) - world.truth(at, family)) ** 2).sum())


def block(
    world: World, posterior: Posterior, spec: AllocationSpec, family: str, *, budget: float, iteration: int
) -> tuple[Rules, GradientsResponse, float, float]:
    """A block from rules to the answer, and the mean squared error that it really had, and its samples a prompt."""
    rules = make_rules(
        spec,
        posterior,
        NOTHING,
        RulesRequest(
            iteration=iteration,
            key="rules",
            policy_version=0,
            prompt_ids=world.ids,
            budget=budget,
            family=family,
            seed=1,
        ),
    )
    outcomes, measured, errors, sizes = [], [], [], []
    for at, prompt_id in enumerate(world.ids):
        verdicts = world.verdicts(at, rules.rule(at).next_round)
        gradients = world.gradients(at, verdicts)
        errors.append(squared_error(world, at, family, verdicts, gradients))
        sizes.append((len(verdicts), int(verdicts.sum())))
        rejected = moments(list(gradients[~verdicts])) if family == "rloo" else GradientMoments()
        if len(verdicts):
            outcomes.append(PromptOutcome(id=prompt_id, num_samples=sizes[-1][0], num_accepted=sizes[-1][1]))
            accepted = moments(list(gradients[verdicts]))
            measured.append(PromptGradients(id=prompt_id, accepted=accepted, rejected=rejected))
    posterior.observe(
        ObserveRequest(iteration=iteration, key="main", stage="main", policy_version=0, outcomes=tuple(outcomes)), spec
    )
    request = GradientsRequest(
        iteration=iteration,
        key="gradients",
        policy_version=0,
        family=family,
        prompt_ids=world.ids,
        num_judged=tuple(n for n, _ in sizes),
        num_accepted=tuple(k for _, k in sizes),
        gradients=tuple(measured),
    )
    posterior.observe_gradients(request, spec)
    answer = realised_variances(spec, posterior, request)
    return rules, answer, float(np.mean(errors)), float(np.mean([n for n, _ in sizes]))


def uniform_error(world: World, family: str, size: float) -> float:
    """With as many samples for all, interpolated as the meter does."""

    def at(n: int) -> float:
        errors = []
        for prompt in range(len(world.ids)):
            verdicts = world.generator.random(n) < world.rates[prompt]
            errors.append(squared_error(world, prompt, family, verdicts, world.gradients(prompt, verdicts)))
        return float(np.mean(errors))

    low = int(size)
    return at(low) + (size - low) * (at(low + 1) - at(low))


@pytest.mark.slow
@pytest.mark.parametrize(("noise", "mean_size"), [(0.05, 0.75), (0.4, 2.0), (0.4, 4.0)])
def test_variance_meter_matches_the_actual_error_of_raft_blocks(noise: float, mean_size: float) -> None:
    """Uses the fourth block of each of four simulations, when pairs outweigh the prior. Units are ‖δ‖²."""
    shown, had = np.zeros(3), np.zeros(2)
    for seed in range(4):
        world, posterior = World(num_prompts=2000, noise=noise, seed=seed), Posterior()
        spec = AllocationSpec(
            policy="gvm", samples_per_prompt=mean_size, max_samples=16, prior=FIXED_PRIOR, memory=1000.0
        )
        budget = mean_size * 2000
        for iteration in (1, 2, 3):
            _, before, _, _ = block(world, posterior, spec, "raft", budget=budget, iteration=iteration)
        rules, answer, error, size = block(world, posterior, spec, "raft", budget=budget, iteration=4)
        assert before.gradient_noise is not None
        assert rules.gradient_noise == before.gradient_noise
        assert rules.predicted_error == pytest.approx(answer.realised_variance, rel=0.15)
        assert rules.predicted_error_uniform == pytest.approx(answer.realised_variance_uniform, rel=0.15)
        shown += (answer.realised_variance, answer.realised_variance_uniform, answer.gradient_noise)
        had += (error, uniform_error(world, "raft", size))
    assert shown[0] * 2000 * SQUARE == pytest.approx(had[0], rel=0.05)
    # The uniform plan's, which was not drawn: at 4 samples it reads 6 to 7 % high over 12 worlds; four scatter by 1 %.
    assert shown[1] * 2000 * SQUARE == pytest.approx(had[1], rel=0.09)
    assert shown[2] / 4 == pytest.approx(noise, rel=0.15, abs=0.02)


@pytest.mark.parametrize("noise", [0.1, 1.0])
def test_variance_meter_matches_the_actual_error_of_a_leave_one_out_block(noise: float) -> None:
    """Sample sizes are fixed in advance, to exclude the variance that a stopping rule adds to V(n)."""
    world, posterior = World(num_prompts=6000, noise=noise, seed=8), Posterior()
    spec = AllocationSpec(policy="uniform", samples_per_prompt=4, prior=FIXED_PRIOR)
    _, answer, error, size = block(world, posterior, spec, "rloo", budget=24_000.0, iteration=1)
    assert size == 4.0
    assert answer.gradient_noise == pytest.approx(noise, rel=0.1)
    assert answer.realised_variance * 6000 * SQUARE == pytest.approx(error, rel=0.05)
    assert answer.realised_variance_uniform == pytest.approx(answer.realised_variance, rel=0.05)


def test_block_without_gradient_pairs_has_no_realised_variance() -> None:
    posterior, spec = Posterior(), AllocationSpec(policy="gvm")
    outcome = PromptOutcome(id="a", num_samples=1, num_accepted=1)
    posterior.observe(
        ObserveRequest(iteration=1, key="main", stage="main", policy_version=0, outcomes=(outcome,)), spec
    )
    request = GradientsRequest(
        iteration=1,
        key="gradients",
        policy_version=0,
        prompt_ids=("a", "b"),
        num_judged=(1, 0),
        num_accepted=(1, 0),
        gradients=(PromptGradients(id="a", accepted=moments([np.ones(4)])),),
    )
    posterior.observe_gradients(request, spec)
    answer = realised_variances(spec, posterior, request)
    assert (answer.gradient_noise, answer.num_pairs, answer.realised_variance) == (None, 0.0, None)
    (described,) = posterior.describe(["a"], spec)
    assert described.grad_norm == 2.0


def test_prompts_that_were_left_out_count_with_their_whole_gradient() -> None:
    world, posterior = World(num_prompts=2000, noise=0.2, seed=9), Posterior()
    spec = AllocationSpec(policy="gvm", samples_per_prompt=1.0, max_samples=8, prior=FIXED_PRIOR)
    rules, answer, error, _ = block(world, posterior, spec, "raft", budget=500.0, iteration=1)
    assert sum(first == 0 for first in rules.first_rounds) > 1000
    assert answer.realised_variance * 2000 * SQUARE == pytest.approx(error, rel=0.08)


def test_moments_of_an_older_policy_count_less() -> None:
    world, posterior = World(num_prompts=300, noise=0.2, seed=9), Posterior()
    spec = AllocationSpec(policy="gvm", samples_per_prompt=4.0, prior=FIXED_PRIOR, discount=0.5)
    block(world, posterior, spec, "raft", budget=1200.0, iteration=1)
    now, _ = posterior.pair_sums(None, spec, policy_version=0)
    later, _ = posterior.pair_sums(None, spec, policy_version=3)
    assert later.pairs.sum() == pytest.approx(now.pairs.sum() / 8)
    assert later.products.sum() == pytest.approx(now.products.sum() / 8)
