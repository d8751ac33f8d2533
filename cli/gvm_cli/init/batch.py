"""Gives a fleet the batch with which it needs the fewest GPU hours to the same accuracy. Pure.

A larger batch shortens the share of the wait for the longest responses. Its tokens are older, so the run is given as
many more samples as the study of updates found that to cost.
"""

import math
from collections.abc import Callable
from dataclasses import replace

from gvm_api.spec import updates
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


def with_best_batch(
    recipe: Recipe, fields: Fields, *, lay_out: Callable[[Recipe], Fields | None], price: Callable[[Fields], float]
) -> tuple[Recipe, Fields]:
    """The job with its batch doubled for as long as that pays. The arguments are those of `budget.within_budget`."""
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
