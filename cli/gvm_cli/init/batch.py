"""Fits a new job's batch and length to a fleet of GPUs, or to `--gpu-hours`. Pure."""

import bisect
import math
from collections.abc import Callable, Iterator
from dataclasses import replace

from gvm_api.spec import JobSpec, updates
from gvm_checks.plan.fields import Fields
from gvm_cli.init.job_text import job_of
from gvm_cli.init.recipe import Recipe

_LARGEST = updates.LARGEST_STUDIED * updates.TUNED_BATCH_ON_GPUS
_LEAST_GAIN = 1.05
"""The plan cannot resolve smaller differences."""
_FEWEST_ITERATIONS = 20
"""A run is judged, and can be steered, only between iterations."""
_TRAINING = ("model.lora", "rollout.maxResponseTokens")
"""What a layout may give up to fit."""
_LEAST_UPDATES = 40
"""Four times the warm-up. A judgement, not a measurement."""
_LEAST_ITERATIONS = 20
"""The first and the last evaluation then take less than a tenth of the time."""
_LEAST_BATCH = 128

type LaidOut = tuple[Recipe, Fields]
type LayOut = Callable[[Recipe], Fields | None]
"""Gives the fields of a recipe, or None if it does not fit the GPUs."""
type Price = Callable[[Fields], float]
"""Gives the GPU hours of such fields."""


def with_best_batch(recipe: Recipe, fields: Fields, lay_out: LayOut, price: Price) -> LaidOut:
    """The job with its batch doubled for as long as that saves GPU hours.

    A larger batch shortens the share of the wait for the longest responses. Its tokens are older, so the run is given
    as many more samples as the study of updates found that to cost.
    """
    usual = job_of(fields).spec
    batch, num_prompts = fields["algorithm.samplesPerIteration"], usual.algorithm.prompts_per_iteration
    needed = batch * usual.algorithm.max_iterations - updates.extra_samples(batch, usual.algorithm.max_staleness)
    while (batch := 2 * batch) <= _LARGEST and (num_prompts := 2 * num_prompts) <= recipe.data.num_prompts:
        if needed / batch < _FEWEST_ITERATIONS or not (laid_out := lay_out(replace(recipe, batch=batch))):
            break
        length = math.ceil((needed + updates.extra_samples(batch, laid_out["algorithm.maxStaleness"])) / batch)
        laid_out |= {"algorithm.maxIterations": length}
        is_same_training = all(laid_out.get(name) == fields.get(name) for name in _TRAINING)
        if not is_same_training or _LEAST_GAIN * price(laid_out) > price(fields):
            break
        recipe, fields = replace(recipe, batch=batch, max_iterations=length), laid_out
    return recipe, fields


def check_budget(gpu_hours: float | None, num_gpus: int) -> None:
    """Raise ValueError if the option has no meaning."""
    if gpu_hours is not None and not 0 < gpu_hours < math.inf:
        raise ValueError(f"--gpu-hours {gpu_hours:g} is no budget; give a number above 0, such as 100")
    if gpu_hours is not None and not num_gpus:
        raise ValueError(f"--gpu-hours {gpu_hours:g} does not apply to --gpus 0; remove it, or give the number of GPUs")


def within_budget(recipe: Recipe, fields: Fields, lay_out: LayOut, price: Price) -> LaidOut:
    """The job with the largest batch that has enough updates, and as many iterations as the recipe's budget allows.

    Raises:
        ValueError: the budget is too small. The message names the least one.
    """
    assert recipe.gpu_hours is not None
    usual, prices = job_of(fields).spec, []
    for smaller, laid_out in _batches(recipe, fields, lay_out):
        spec = job_of(laid_out).spec
        lengths = range(_least_iterations(spec), spec.algorithm.max_iterations + 1)
        jobs = [laid_out | {"algorithm.maxIterations": length} for length in lengths]
        prices.append(price(jobs[0]))
        if prices[-1] <= recipe.gpu_hours:
            longest = bisect.bisect(jobs, recipe.gpu_hours, lo=1, key=price) - 1
            return replace(smaller, max_iterations=lengths[longest]), jobs[longest]
    least = math.ceil(10 * min(prices)) / 10
    raise ValueError(
        f"--gpu-hours {recipe.gpu_hours:g} buys too few updates to learn anything; give at least {least:g}. To need "
        f"less, lower --max-response-tokens from {usual.rollout.max_response_tokens}, give the real mean length with "
        "--response-tokens, or try fewer --gpus or a smaller model"
    )


def _batches(recipe: Recipe, fields: Fields, lay_out: LayOut) -> Iterator[LaidOut]:
    """The usual batch, half of it and so on. An evaluation has no more prompts than an iteration has samples."""
    yield recipe, fields
    batch, data = fields["algorithm.samplesPerIteration"], recipe.data
    while batch > _LEAST_BATCH:
        batch = max(batch // 2, _LEAST_BATCH)
        if batch < data.num_held_out:
            note = f"To fit the budget, evaluation uses only {batch} rows, whose questions are not trained on."
            data = replace(data, num_held_out=batch, evaluation_note=note)
        if laid_out := lay_out(smaller := replace(recipe, batch=batch, data=data)):
            yield smaller, laid_out


def _least_iterations(spec: JobSpec) -> int:
    """Never more than the job has without a budget."""
    for_updates = math.ceil(_LEAST_UPDATES / spec.algorithm.updates_per_iteration)
    return min(max(for_updates, _LEAST_ITERATIONS), spec.algorithm.max_iterations)
