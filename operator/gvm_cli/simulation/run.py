"""One simulated run: the learner's requests to the allocator, iteration by iteration, with random results.

Follows the same steps as `gvm_trainer.schedules`.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Literal

import numpy as np

from gvm_allocator.allocation.arrays import FloatArray, IntArray
from gvm_api import wire
from gvm_api.spec import Family, JobSpec
from gvm_cli.simulation.allocator import InMemoryAllocator
from gvm_cli.simulation.drawing import accepted_after, follow
from gvm_cli.simulation.errors import estimate, even_errors, squared_errors
from gvm_cli.simulation.worlds import Block, Estimate, World
from gvm_trainer.estimator.gradient_moments import moments
from gvm_trainer.schedules.budgets import pilot_sizes
from gvm_trainer.schedules.requests import Requests

DIRECTIONS = 50
"""Number of dimensions in which gradients vary, similar to real ones."""

LENGTH_SPREAD = 0.4
"""Standard deviation of a response's length relative to its mean. Lengths follow a gamma distribution."""

_VERDICTS, _LENGTHS, _GRADIENTS = 3, 4, 5
"""Separate the streams of random numbers of one seed."""


@dataclass(frozen=True, kw_only=True, slots=True)
class Outcome:
    """Results of an iteration. Arrays are over its m prompts."""

    rates: FloatArray
    """True p."""

    sizes: IntArray
    """Number of samples, over all stages."""

    accepted: IntArray
    num_tokens: int
    error: float
    """E‖ĝ − g‖² of the block's gradient given the results, in units of ‖δ‖²."""

    error_uniform: float
    """The same with equal numbers of samples for every prompt at the same tokens, averaged over results."""

    effective_prompts: float
    """(Σ signal)²/Σ(signal² + noise): the number of prompts with exact and equal gradients that would show the common
    direction as well as this block does."""

    mean_rate: float | None
    """Mean p of all prompts after the update. None if the model does not learn."""


def simulate(
    spec: JobSpec, world: World, allocator: InMemoryAllocator, *, seed: int, num_iterations: int
) -> list[Outcome]:
    """Spend a job's budget on a world."""
    run = _Run(spec=spec, world=world, allocator=allocator, seed=seed, family=spec.algorithm.family)
    return [run.iterate(iteration) for iteration in range(1, num_iterations + 1)]


@dataclass(frozen=True, kw_only=True, slots=True)
class _Gathered:
    """A block's samples."""

    sizes: IntArray
    accepted: IntArray
    num_tokens: int
    estimate: Estimate


@dataclass(frozen=True, kw_only=True, slots=True)
class _Run:
    spec: JobSpec
    world: World
    allocator: InMemoryAllocator
    seed: int
    family: Family

    def iterate(self, iteration: int) -> Outcome:
        block = self.world.block(iteration, self.spec.algorithm.prompts_per_iteration)
        by_schedule = self._in_stages if self.spec.allocation.schedule == "two_stage" else self._in_one_stream
        gathered = by_schedule(block, iteration)
        self.world.learn(block, gathered.estimate)
        return outcome(
            self.family,
            block,
            gathered.sizes,
            gathered.accepted,
            gathered.num_tokens,
            gathered.estimate,
            self.world.mean_rate,
        )

    def _in_one_stream(self, block: Block, iteration: int) -> _Gathered:
        predicted = block.predicted if self.spec.predicts_accept_rates else ()
        request = self._requests(iteration).rules(
            block.ids,
            seed=self.seed,
            predicted_rates=predicted,
            expected_rate=float(block.rates.mean()),
            response_tokens=float(block.tokens.mean()),
        )
        rules = self.allocator.rules(request)
        sizes, accepted = follow(rules, block.rates, self._generator(iteration, _VERDICTS))
        tokens = self._lengths(block, sizes, iteration, "main")
        self._observe(block, iteration, "main", sizes, accepted, tokens, predicted)
        if self.spec.allocation.measure_variance:
            self._observe_gradients(block, iteration, sizes, accepted, predicted)
        stopped = [rules.rule(at) for at in range(sizes.size)] if self.family == "rloo" else None
        is_filtered = ((accepted == 0) | (accepted == sizes)) & rules.needs_both_verdicts
        return _Gathered(
            sizes=sizes,
            accepted=accepted,
            num_tokens=int(tokens.sum()),
            estimate=estimate(self.family, block, sizes, accepted, stopped).without(is_filtered),
        )

    def _in_stages(self, block: Block, iteration: int) -> _Gathered:
        allocation, generator = self.spec.allocation, self._generator(iteration, _VERDICTS)
        pilot = np.array(pilot_sizes(block.ids, self.allocator.known(block.ids), allocation), dtype=np.int64)
        accepted = _accepted(block, pilot, generator)
        pilot_tokens = self._lengths(block, pilot, iteration, "pilot")
        self._observe(block, iteration, "pilot", pilot, accepted, pilot_tokens, ())
        is_pooled = self.spec.pilot_reuse == "pooled"
        plan = self.allocator.plan(self._requests(iteration).plan(block.ids, pilot.tolist()))
        main = np.array(plan.sample_sizes, dtype=np.int64)
        main_accepted = _accepted(block, main, generator)
        main_tokens = self._lengths(block, main, iteration, "main")
        self._observe(block, iteration, "main", main, main_accepted, main_tokens, ())
        kept = (pilot, accepted) if is_pooled else (np.zeros_like(pilot), np.zeros_like(accepted))
        return _Gathered(
            sizes=pilot + main,
            accepted=accepted + main_accepted,
            num_tokens=int(pilot_tokens.sum() + main_tokens.sum()),
            estimate=estimate(self.family, block, kept[0] + main, kept[1] + main_accepted, None),
        )

    def _observe(
        self,
        block: Block,
        iteration: int,
        stage: Literal["pilot", "main"],
        sizes: IntArray,
        accepted: IntArray,
        tokens: IntArray,
        predicted: Sequence[float],
    ) -> None:
        norms: dict[int, tuple[float, ...]] = {}
        if self.spec.allocation.schedule == "two_stage":
            responses = self._responses(block, accepted, 1.0 - block.rates, iteration, stage)
            norms = {at: tuple(np.sqrt((own**2).sum(axis=1)).tolist()) for at, own in responses.items()}
        counts = zip(sizes.tolist(), accepted.tolist(), tokens.tolist(), strict=True)
        outcomes = tuple(
            wire.PromptOutcome(
                id=block.ids[at],
                num_samples=n,
                num_accepted=k,
                num_tokens=t,
                grad_norms=norms.get(at, ()),
                predicted_rate=predicted[at] if predicted else None,
            )
            for at, (n, k, t) in enumerate(counts)
            if n
        )
        if outcomes:
            self.allocator.observe(self._requests(iteration).observe(stage, outcomes))

    def _observe_gradients(
        self, block: Block, iteration: int, sizes: IntArray, accepted: IntArray, predicted: Sequence[float]
    ) -> None:
        """Sums over sketches, as in the learner: of accepted responses, and of rejected ones if they are trained on."""
        right = self._responses(block, accepted, 1.0 - block.rates, iteration, "accepted")
        wrong: dict[int, FloatArray] = {}
        if self.family == "rloo":
            wrong = self._responses(block, sizes - accepted, -block.rates, iteration, "rejected")
        gradients = tuple(
            wire.PromptGradients(
                id=block.ids[at], accepted=moments(list(right.get(at, ()))), rejected=moments(list(wrong.get(at, ())))
            )
            for at in sorted(right.keys() | wrong.keys())
        )
        if gradients:
            self.allocator.observe_gradients(
                wire.GradientsRequest(
                    iteration=iteration,
                    key="gradients",
                    policy_version=iteration - 1,
                    family=self.family,
                    prompt_ids=block.ids,
                    num_judged=tuple(sizes.tolist()),
                    num_accepted=tuple(accepted.tolist()),
                    predicted_rates=tuple(predicted),
                    gradients=gradients,
                )
            )

    def _responses(
        self, block: Block, counts: IntArray, multiple: FloatArray, iteration: int, kind: str
    ) -> dict[int, FloatArray]:
        """Score gradients of `counts` responses to each prompt.

        They are a multiple of δ in the first dimension, plus noise with the variance σ² over all dimensions.
        """
        generator = self._generator(iteration, _GRADIENTS, _KINDS.index(kind))
        of = np.repeat(np.arange(counts.size), counts)
        gradients = generator.standard_normal((of.size, DIRECTIONS)) * np.sqrt(block.noise[of] / DIRECTIONS)[:, None]
        gradients[:, 0] += (multiple * np.sqrt(block.square))[of]
        ends = np.cumsum(counts)
        return {int(at): gradients[ends[at] - counts[at] : ends[at]] for at in np.flatnonzero(counts)}

    def _lengths(self, block: Block, sizes: IntArray, iteration: int, stage: str) -> IntArray:
        """Total response tokens of each prompt's samples, shape (m,)."""
        shape = 1.0 / LENGTH_SPREAD**2
        drawn = self._generator(iteration, _LENGTHS, _KINDS.index(stage)).standard_gamma(np.maximum(sizes, 1) * shape)
        return np.where(sizes > 0, np.maximum(np.rint(drawn / shape * block.tokens), sizes), 0).astype(np.int64)

    def _requests(self, iteration: int) -> Requests:
        return Requests(self.spec, iteration, policy_version=iteration - 1)

    def _generator(self, iteration: int, *stream: int) -> np.random.Generator:
        return np.random.default_rng((self.seed, iteration, *stream))


_KINDS = ("pilot", "main", "accepted", "rejected")


def outcome(
    family: Family,
    block: Block,
    sizes: IntArray,
    accepted: IntArray,
    num_tokens: int,
    found: Estimate,
    mean_rate: float | None = None,
) -> Outcome:
    """Summary of a block's samples, compared with the uniform plan at the same tokens."""
    m = sizes.size
    even = float((sizes * block.tokens).sum() / block.tokens.sum())
    return Outcome(
        rates=block.rates,
        sizes=sizes,
        accepted=accepted,
        num_tokens=num_tokens,
        error=float(squared_errors(family, block, found).sum()) / m**2,
        error_uniform=float(even_errors(family, block, even).sum()) / m**2,
        effective_prompts=_effective_prompts(block, found),
        mean_rate=mean_rate,
    )


def _effective_prompts(block: Block, found: Estimate) -> float:
    signal = found.signal * np.sqrt(block.square)
    scatter = float((signal**2 + found.noise).sum())
    return float(signal.sum()) ** 2 / scatter if scatter > 0 else 0.0


def _accepted(block: Block, sizes: IntArray, generator: np.random.Generator) -> IntArray:
    """Number of accepted samples among the given number."""
    accepted: IntArray = accepted_after(block.rates, int(sizes.max()), generator)[sizes, np.arange(sizes.size)]
    return accepted
