"""One simulated run: the learner's requests to the allocator, iteration by iteration, with random results.

Follows the same steps as `gvm_trainer.schedules`.
"""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Literal

import numpy as np

from gvm_allocator.allocation.arrays import FloatArray, IntArray
from gvm_api import wire
from gvm_api.spec import JobSpec
from gvm_api.spec.policies import EstimatorKind, estimator_kind
from gvm_cli.simulate.allocator import InMemoryAllocator
from gvm_cli.simulate.drawing import accepted_after, follow
from gvm_cli.simulate.errors import estimate, even_errors, squared_errors
from gvm_cli.simulate.learner import Learner, Update
from gvm_cli.simulate.worlds import Estimate, PromptBatch, World
from gvm_trainer.extensions.sketches.moments import moments
from gvm_trainer.schedules.budgets import pilot_sizes
from gvm_trainer.schedules.requests import Requests

DIRECTIONS = 50
"""Number of dimensions in which gradients vary, similar to real ones."""

_MAX_MEASURED = 64
"""Prompts per iteration whose gradients are compared in a simulation on a log. They are enough to measure r."""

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
    """E‖ĝ − g‖² of the iteration's gradient given the results, in units of ‖δ‖²."""

    error_uniform: float
    """The same with equal numbers of samples for every prompt at the same tokens, averaged over results."""

    effective_prompts: float
    """(Σ signal)²/Σ(signal² + noise): the number of prompts with exact and equal gradients that would show the common
    direction as well as these samples do."""

    mean_rate: float | None
    """Mean p of all prompts after the update. None if the model does not learn."""

    update: Update | None = None
    """Only in a simulation on a log."""


def estimator_of(spec: JobSpec) -> EstimatorKind:
    """How the job's samples become a gradient."""
    return estimator_kind(spec.algorithm.family, fits_baseline=spec.algorithm.fits_baseline)


def simulate(
    spec: JobSpec,
    world: World,
    allocator: InMemoryAllocator,
    *,
    seed: int,
    num_iterations: int,
    learner: Learner | None = None,
) -> list[Outcome]:
    """Spend a job's budget on a world. Without a `learner`, only generated tokens have a cost."""
    run = _Run(spec=spec, world=world, allocator=allocator, seed=seed, estimator=estimator_of(spec), learner=learner)
    return [run.iterate(iteration) for iteration in range(1, num_iterations + 1)]


@dataclass(frozen=True, kw_only=True, slots=True)
class _IterationSamples:
    """An iteration's samples."""

    sizes: IntArray
    accepted: IntArray
    num_tokens: int
    estimate: Estimate
    rules: wire.Rules | None
    used: tuple[IntArray, IntArray]
    """`sizes` and `accepted` without a pilot that is discarded."""


@dataclass(frozen=True, kw_only=True, slots=True)
class _Run:
    spec: JobSpec
    world: World
    allocator: InMemoryAllocator
    seed: int
    estimator: EstimatorKind
    learner: Learner | None

    def iterate(self, iteration: int) -> Outcome:
        batch = self.world.batch(iteration, self.spec.algorithm.prompts_per_iteration)
        by_schedule = self._in_stages if self.spec.allocation.schedule == "two_stage" else self._in_one_stream
        sampled = by_schedule(batch, iteration)
        self.world.learn(batch, sampled.estimate)
        iteration_outcome = outcome(
            self.estimator,
            batch,
            sampled.sizes,
            sampled.accepted,
            sampled.num_tokens,
            sampled.estimate,
            self.world.mean_rate,
        )
        if self.learner is None:
            return iteration_outcome
        return replace(iteration_outcome, update=self.learner.update(batch, sampled.rules, sampled.used, sampled.sizes))

    def _in_one_stream(self, batch: PromptBatch, iteration: int) -> _IterationSamples:
        predicted = batch.predicted if self.spec.predicts_accept_rates else ()
        request = self._requests(iteration).rules(
            batch.ids,
            seed=self.seed,
            predicted_rates=predicted,
            expected_rate=float(batch.rates.mean()),
            response_tokens=float(batch.tokens.mean()),
            costs=None if self.learner is None else self.learner.costs(batch),
            known=((), ()) if batch.known is None else (batch.known[0], batch.known[1]),
        )
        rules = self.allocator.rules(request)
        sizes, accepted = follow(rules, batch.rates, self._generator(iteration, _VERDICTS))
        tokens = self._lengths(batch, sizes, iteration, "main")
        self._observe(batch, iteration, "main", sizes, accepted, tokens, predicted)
        if self.spec.allocation.measure_variance and (self.learner is None or self._uses_gradients):
            self._observe_gradients(batch, iteration, sizes, accepted, predicted)
        is_ruled = self.estimator == "rloo" and not rules.is_settled
        stopped = [rules.rule(at) for at in range(sizes.size)] if is_ruled else None
        is_filtered = ((accepted == 0) | (accepted == sizes)) & rules.needs_both_verdicts
        return _IterationSamples(
            sizes=sizes,
            accepted=accepted,
            num_tokens=int(tokens.sum()),
            estimate=estimate(self.estimator, batch, sizes, accepted, stopped).without(is_filtered),
            rules=rules,
            used=(sizes, accepted),
        )

    @property
    def _uses_gradients(self) -> bool:
        return self.spec.allocation.facts.uses_gradients

    def _in_stages(self, batch: PromptBatch, iteration: int) -> _IterationSamples:
        allocation, generator = self.spec.allocation, self._generator(iteration, _VERDICTS)
        pilot = np.array(pilot_sizes(batch.ids, self.allocator.known(batch.ids), allocation), dtype=np.int64)
        accepted = _draw_num_accepted(batch, pilot, generator)
        pilot_tokens = self._lengths(batch, pilot, iteration, "pilot")
        self._observe(batch, iteration, "pilot", pilot, accepted, pilot_tokens, ())
        is_pooled = self.spec.pilot_reuse == "pooled"
        plan = self.allocator.plan(self._requests(iteration).plan(batch.ids, pilot.tolist()))
        main = np.array(plan.sample_sizes, dtype=np.int64)
        main_accepted = _draw_num_accepted(batch, main, generator)
        main_tokens = self._lengths(batch, main, iteration, "main")
        self._observe(batch, iteration, "main", main, main_accepted, main_tokens, ())
        used = (pilot + main, accepted + main_accepted) if is_pooled else (main, main_accepted)
        return _IterationSamples(
            sizes=pilot + main,
            accepted=accepted + main_accepted,
            num_tokens=int(pilot_tokens.sum() + main_tokens.sum()),
            estimate=estimate(self.estimator, batch, used[0], used[1], None),
            rules=None,
            used=used,
        )

    def _observe(
        self,
        batch: PromptBatch,
        iteration: int,
        stage: Literal["pilot", "main"],
        sizes: IntArray,
        accepted: IntArray,
        tokens: IntArray,
        predicted: Sequence[float],
    ) -> None:
        norms: dict[int, tuple[float, ...]] = {}
        if self.spec.allocation.schedule == "two_stage":
            responses = self._responses(batch, accepted, 1.0 - batch.rates, iteration, stage)
            norms = {at: tuple(np.sqrt((gradients**2).sum(axis=1)).tolist()) for at, gradients in responses.items()}
        counts = zip(sizes.tolist(), accepted.tolist(), tokens.tolist(), strict=True)
        known = np.zeros((2, sizes.size)) if batch.known is None else batch.known
        outcomes = tuple(
            wire.PromptOutcome(
                id=batch.ids[at],
                num_samples=n,
                num_accepted=k,
                num_tokens=t,
                grad_norms=norms.get(at, ()),
                predicted_rate=predicted[at] if predicted else None,
                known_accepted=known[0, at],
                known_samples=known[1, at],
            )
            for at, (n, k, t) in enumerate(counts)
            if n
        )
        if outcomes:
            self.allocator.observe(self._requests(iteration).observe(stage, outcomes))

    def _observe_gradients(
        self, batch: PromptBatch, iteration: int, sizes: IntArray, accepted: IntArray, predicted: Sequence[float]
    ) -> None:
        """Sums over sketches, as in the learner: of accepted responses, and of rejected ones if they are trained on."""
        is_measured = np.ones(sizes.size, bool) if self.learner is None else np.cumsum(sizes > 1) <= _MAX_MEASURED
        right = self._responses(batch, accepted * is_measured, 1.0 - batch.rates, iteration, "accepted")
        wrong: dict[int, FloatArray] = {}
        if self.estimator != "raft":
            wrong = self._responses(batch, (sizes - accepted) * is_measured, -batch.rates, iteration, "rejected")
        gradients = tuple(
            wire.PromptGradients(
                id=batch.ids[at], accepted=moments(list(right.get(at, ()))), rejected=moments(list(wrong.get(at, ())))
            )
            for at in sorted(right.keys() | wrong.keys())
        )
        if gradients:
            self.allocator.observe_gradients(
                wire.GradientsRequest(
                    iteration=iteration,
                    key="gradients",
                    policy_version=iteration - 1,
                    family=self.spec.algorithm.family,
                    fits_baseline=self.spec.algorithm.fits_baseline,
                    prompt_ids=batch.ids,
                    num_judged=tuple(sizes.tolist()),
                    num_accepted=tuple(accepted.tolist()),
                    predicted_rates=tuple(predicted),
                    gradients=gradients,
                )
            )

    def _responses(
        self, batch: PromptBatch, counts: IntArray, multiple: FloatArray, iteration: int, kind: str
    ) -> dict[int, FloatArray]:
        """Score gradients of `counts` responses to each prompt.

        They are a multiple of δ in the first dimension, plus noise with the variance σ² over all dimensions.
        """
        generator = self._generator(iteration, _GRADIENTS, _KINDS.index(kind))
        prompts = np.repeat(np.arange(counts.size), counts)
        gradients = (
            generator.standard_normal((prompts.size, DIRECTIONS)) * np.sqrt(batch.noise[prompts] / DIRECTIONS)[:, None]
        )
        gradients[:, 0] += (multiple * np.sqrt(batch.square))[prompts]
        ends = np.cumsum(counts)
        return {int(at): gradients[ends[at] - counts[at] : ends[at]] for at in np.flatnonzero(counts)}

    def _lengths(self, batch: PromptBatch, sizes: IntArray, iteration: int, stage: str) -> IntArray:
        """Total response tokens of each prompt's samples, shape (m,)."""
        if not batch.length_spread:
            return np.rint(sizes * batch.tokens).astype(np.int64)
        shape = 1.0 / batch.length_spread**2
        drawn = self._generator(iteration, _LENGTHS, _KINDS.index(stage)).standard_gamma(np.maximum(sizes, 1) * shape)
        return np.where(sizes > 0, np.maximum(np.rint(drawn / shape * batch.tokens), sizes), 0).astype(np.int64)

    def _requests(self, iteration: int) -> Requests:
        return Requests(self.spec, iteration, policy_version=iteration - 1)

    def _generator(self, iteration: int, *stream: int) -> np.random.Generator:
        return np.random.default_rng((self.seed, iteration, *stream))


_KINDS = ("pilot", "main", "accepted", "rejected")


def outcome(
    estimator: EstimatorKind,
    batch: PromptBatch,
    sizes: IntArray,
    accepted: IntArray,
    num_tokens: int,
    gradient: Estimate,
    mean_rate: float | None = None,
) -> Outcome:
    """Summary of an iteration's samples, compared with the uniform plan at the same tokens."""
    m = sizes.size
    even = float((sizes * batch.tokens).sum() / batch.tokens.sum())
    return Outcome(
        rates=batch.rates,
        sizes=sizes,
        accepted=accepted,
        num_tokens=num_tokens,
        error=float(squared_errors(estimator, batch, gradient).sum()) / m**2,
        error_uniform=float(even_errors(estimator, batch, even).sum()) / m**2,
        effective_prompts=_effective_prompts(batch, gradient),
        mean_rate=mean_rate,
    )


def _effective_prompts(batch: PromptBatch, gradient: Estimate) -> float:
    signal = gradient.signal * np.sqrt(batch.square)
    scatter = float((signal**2 + gradient.noise).sum())
    return float(signal.sum()) ** 2 / scatter if scatter > 0 else 0.0


def _draw_num_accepted(batch: PromptBatch, sizes: IntArray, generator: np.random.Generator) -> IntArray:
    """Draw how many of each prompt's `sizes` samples are accepted."""
    accepted: IntArray = accepted_after(batch.rates, int(sizes.max()), generator)[sizes, np.arange(sizes.size)]
    return accepted
