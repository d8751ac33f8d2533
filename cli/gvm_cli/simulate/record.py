"""Reads a run's samples and plans, to simulate its iterations again."""

import sys
from collections import defaultdict
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from functools import cached_property
from typing import Any

import numpy as np
from numpy.typing import NDArray
from scipy.special import logit  # type: ignore[import-untyped]  # has no type hints

from gvm_allocator.allocation.arrays import FloatArray, IntArray
from gvm_allocator.allocation.estimates.moments import PRIOR_NOISE
from gvm_allocator.allocation.rounds.priors.prior import clip_rates
from gvm_api.spec.policies import EstimatorKind
from gvm_cli.records.run import RecordedPlan, Run
from gvm_cli.records.sample_query import Query, sample_files
from gvm_cli.records.samples import find
from gvm_cli.simulate.errors import estimate
from gvm_cli.simulate.logged_rates import RATES, LoggedRates
from gvm_cli.simulate.run import Outcome, outcome
from gvm_cli.simulate.worlds import Estimate, PromptBatch, predicted_rates
from gvm_trainer.rollout_logs.log import Tally, key_of

_RECORD = 6
"""Separates this stream of random numbers from others with the same seed."""

_ESTIMATE_STRENGTH = 2.0
"""Number of samples that the run's estimate of a rate is taken to be worth."""

_PROMPT_SHRINKAGE, _GROUP_SHRINKAGE = 2.0, 20.0
"""Number of responses at which a prompt's own mean length counts as much as that of similar prompts, and these as much
as all prompts."""


@dataclass(frozen=True, kw_only=True, slots=True)
class RecordedBatch:
    """One recorded iteration. Arrays are over its m prompts."""

    iteration: int
    ids: tuple[str, ...]
    sizes: IntArray
    accepted: IntArray
    num_tokens: int
    judged: IntArray
    tokens: FloatArray
    """Mean response length in tokens."""

    believed: tuple[float, ...]
    """Estimates of p before sampling, if they include predictions; otherwise empty."""

    noise: float
    """r = σ²/‖δ‖²"""

    square: FloatArray | None
    """‖δ‖², 1 on average. None if the plan's gradient norms do not tell the prompts apart."""


@dataclass(frozen=True, kw_only=True, slots=True)
class Record:
    """All iterations of a run."""

    batches: tuple[RecordedBatch, ...]
    rates: LoggedRates
    is_noise_assumed: bool = False
    """Whether the run did not measure how much gradients vary."""


def read_record(run: Run, noise: float | None) -> Record:
    """Estimates the prompts of a run from its samples.

    Args:
        run: a run with samples and plans.
        noise: r to use instead of the measured values. None: the measured ones, or 0.1 if there are none.

    Raises:
        ValueError: no samples or plans were recorded.
    """
    files = sample_files(run.directory)
    plans = [plan for plan in run.plans if plan.iteration in files]
    if not plans:
        raise ValueError(f"{run.directory}: has no iteration with both plan and samples; choose a run that has trained")
    noises = _noises(run, noise)
    predicted = {line.iteration for line in run.trained if line.prior == "predicted"}
    batches, tally = [], Tally(latest=sys.maxsize, on_prompt=None)
    for plan in plans:
        at = plan.iteration
        samples = find(run.directory, {at: files[at]}, Query(), ("prompt_id", "outcome", "num_tokens"))
        batches.append(batch := _batch(plan, samples, noises.get(at, PRIOR_NOISE), is_predicted=at in predicted))
        for prompt_id, judged, accepted in zip(batch.ids, batch.judged.tolist(), batch.accepted.tolist(), strict=True):
            tally.add(key_of(prompt_id), at, judged, accepted, 0.0, 0.0)
    return Record(
        batches=tuple(batches),
        rates=LoggedRates.fit(tally.log("gvm")),
        is_noise_assumed=noise is None and all(line.gradient_noise is None for line in run.lines),
    )


@dataclass(frozen=True, kw_only=True)
class RecordedWorld:
    """The iterations of a run, with acceptance rates drawn for a seed. They change as they did in the run."""

    record: Record
    seed: int
    prediction_quality: float | None = None
    """Correlation of predicted and true log odds. If None, the run's own predictions are used."""

    @property
    def mean_rate(self) -> float | None:
        """Unknown, because only some of the prompts were sampled in each iteration."""
        return None

    def batch(self, iteration: int, num_prompts: int) -> PromptBatch:
        """The first prompts of a recorded iteration, counted from 1."""
        recorded, model = self.record.batches[iteration - 1], self.record.rates
        paths, prediction_errors = self._random_draws
        prompts = np.searchsorted(model.log.keys, np.fromiter(map(key_of, recorded.ids), np.uint64))
        rates = RATES[paths[prompts, model.period_of(recorded.iteration)]]
        predicted = recorded.believed
        if (quality := self.prediction_quality) is not None:
            predicted = predicted_rates(logit(rates), prediction_errors[prompts], quality, np.arange(rates.size))
        square = np.ones(num_prompts) if recorded.square is None else recorded.square[:num_prompts]
        return PromptBatch(
            ids=recorded.ids[:num_prompts],
            rates=rates[:num_prompts],
            square=square,
            noise=recorded.noise * square,
            tokens=recorded.tokens[:num_prompts],
            predicted=predicted[:num_prompts] if iteration > 1 and quality != 0 else (),
        )

    def learn(self, batch: PromptBatch, estimate: Estimate) -> None:
        """Does nothing, because recorded rates do not depend on samples."""

    @cached_property
    def _random_draws(self) -> tuple[NDArray[np.uint8], FloatArray]:
        generator, size = np.random.default_rng((self.seed, _RECORD)), self.record.rates.log.keys.size
        return self.record.rates.draw(np.arange(size), generator), generator.standard_normal(size)


def recorded_outcomes(record: Record, estimator: EstimatorKind, seed: int) -> list[Outcome]:
    """The figures of the recorded run itself, with the acceptance rates drawn for this seed.

    Its stopping rules are not recorded, so weights are those of fixed sample sizes.
    """
    world = RecordedWorld(record=record, seed=seed)
    outcomes = []
    for iteration, recorded in enumerate(record.batches, start=1):
        batch = world.batch(iteration, len(recorded.ids))
        gradient = estimate(estimator, batch, recorded.sizes, recorded.accepted, None)
        outcomes.append(outcome(estimator, batch, recorded.sizes, recorded.accepted, recorded.num_tokens, gradient))
    return outcomes


def _batch(
    plan: RecordedPlan, samples: Iterable[Mapping[str, Any]], noise: float, *, is_predicted: bool
) -> RecordedBatch:
    counts: defaultdict[str, IntArray] = defaultdict(lambda: np.zeros(4, np.int64))
    for row in samples:
        verdict, num_tokens = row["outcome"], row["num_tokens"] or 0
        if verdict == "scored":
            raise ValueError("the run has no acceptance rates, because its reward is graded and has no acceptThreshold")
        counts[row["prompt_id"]] += (1, verdict in ("accepted", "rejected"), verdict == "accepted", num_tokens)
    sizes, judged, accepted, tokens = np.array([counts[prompt_id] for prompt_id in plan.prompt_ids]).T
    estimated = clip_rates(np.nan_to_num(np.array(plan.accept_rates), nan=0.5))
    a, b = _ESTIMATE_STRENGTH * estimated, _ESTIMATE_STRENGTH * (1.0 - estimated)
    return RecordedBatch(
        iteration=plan.iteration,
        ids=plan.prompt_ids,
        sizes=sizes,
        accepted=accepted,
        num_tokens=int(tokens.sum()),
        judged=judged,
        tokens=_lengths(sizes, tokens, (a + accepted) / (a + b + judged)),
        believed=tuple(estimated.tolist()) if is_predicted else (),
        noise=noise,
        square=_squares(np.array(plan.grad_norms), a, b, noise),
    )


def _squares(norms: FloatArray, a: FloatArray, b: FloatArray, noise: float) -> FloatArray | None:
    """‖δ‖² from the plan's G² = (E[q²] + r)‖δ‖², where p is Beta(a, b) as it was known when the plan was made.

    Prompts with a similar p share one value. A single prompt's G often comes from one response, and taking that for the
    truth would favour policies that allocate by G.
    """
    is_known = norms > 0
    if np.unique(norms[is_known]).size < 2:
        return None
    factors = b * (b + 1.0) / ((a + b) * (a + b + 1.0)) + noise
    fifths = _fifths(a / (a + b))
    observed, expected = (
        np.bincount(fifths[is_known], weights[is_known], minlength=5) for weights in (norms**2, factors)
    )
    by_fifth = np.divide(observed, expected, out=np.full(5, observed.sum() / expected.sum()), where=observed > 0)
    squares: FloatArray = by_fifth[fifths]
    return squares / float(squares.mean())


def _fifths(rates: FloatArray) -> IntArray:
    return np.minimum((5 * rates).astype(np.int64), 4)


def _lengths(num: IntArray, tokens: IntArray, mean: FloatArray) -> FloatArray:
    """Mean response length of each prompt, shrunk towards that of prompts with a similar p, and these towards all."""
    overall = tokens.sum() / max(num.sum(), 1.0)
    fifths = _fifths(mean)
    sums = [np.bincount(fifths, weights=weights, minlength=5) for weights in (tokens, num)]
    by_fifth = (sums[0] + _GROUP_SHRINKAGE * overall) / (sums[1] + _GROUP_SHRINKAGE)
    lengths: FloatArray = np.maximum((tokens + _PROMPT_SHRINKAGE * by_fifth[fifths]) / (num + _PROMPT_SHRINKAGE), 1.0)
    return lengths


def _noises(run: Run, override: float | None) -> dict[int, float]:
    """r at each iteration: the latest measurement, or the next one if there was none before."""
    noises: dict[int, float] = {}
    newest = PRIOR_NOISE
    for line in reversed(run.trained):
        newest = newest if line.gradient_noise is None else line.gradient_noise
        noises[line.iteration] = newest if override is None else override
    return noises
