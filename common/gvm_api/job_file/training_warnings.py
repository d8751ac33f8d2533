"""Finds valid settings with which a job would train differently from what its author probably expects."""

import math
from collections.abc import Iterator

from gvm_api.errors import SpecWarning
from gvm_api.job_file.recommended import (
    ADAM_EPSILON,
    CHOSEN_SHARE,
    POLICY,
    TYPICAL_LENGTH_SHARE,
    is_rate_too_low,
    max_grad_norm,
    usual_learning_rate,
)
from gvm_api.job_file.small_data import idle_updates
from gvm_api.rounds import GROUP, selection_uses_prices, usual_width
from gvm_api.spec import JobSpec
from gvm_api.spec.training import MAX_PROMPTS

_MEDIAN_ENTRY = 7.6
"""Median entry of the gradient of n sampled tokens' log-probabilities, times √(parameters / n). Measured on
SmolLM2-135M; larger models are assumed to spread the same norm over more weights."""

_GPU_SIZED = 1_500_000_000
"""Parameters that are assumed if a job has GPUs, and its model's size is unknown."""

_HIGHEST_RATE = 1e-2
"""Adam moves each weight by about the rate in every step, and a typical weight is not much larger than this."""

_WIDE_FOR_GSPO = 0.1
_TIGHT_CLIP = 0.1
"""Recipes for TRL have a `max_grad_norm` of at least this."""


def training_warnings(spec: JobSpec, num_parameters: int | None) -> list[str]:
    """The warnings for a job whose model has `num_parameters`, or None if that is unknown."""
    checks = (_groups_of_one, _wide_bounds, _tight_clip, _baseline_cost_warnings, _unpriced_teacher)
    return [
        *(warning for check in checks for warning in check(spec)),
        *_unworkable_rates(spec),
        *_long_warmup(spec),
        *_large_epsilon(spec, num_parameters),
        *_engine_options(spec),
        *idle_updates(spec),
    ]


def allocation_advice(spec: JobSpec, max_prompts: int = MAX_PROMPTS) -> str:
    """The recommended settings, for the same number of samples. Empty if the job has them, or chose another policy.

    The data set is known to have at most `max_prompts`.
    """
    algorithm, allocation = spec.algorithm, spec.allocation
    width = GROUP if algorithm.needs_groups else 1
    if spec.reward.compares_groups and max(width, allocation.min_samples) == 1:
        return ""  # a smaller budget would leave single samples
    if allocation.facts.selects:
        width = max(width, allocation.min_samples)
        if allocation.samples_per_prompt < width and (allocation.cost == "total" or not selection_uses_prices(spec)):
            return ""
    elif not allocation.facts.has_price:
        return ""
    per_prompt = min(width * CHOSEN_SHARE, allocation.samples_per_prompt)
    num_samples = algorithm.prompts_per_iteration * allocation.samples_per_prompt
    num_prompts = min(round(num_samples / per_prompt), max_prompts, MAX_PROMPTS)
    if allocation.tokens_per_prompt is None and num_prompts < round(num_samples / per_prompt):
        per_prompt = round(num_samples / num_prompts, 3)
        if allocation.facts.selects and per_prompt >= width:  # every prompt would still be sampled
            return ""
    fields = f"allocation: {{policy: {POLICY}, samplesPerPrompt: {per_prompt:g}}}"
    if allocation.tokens_per_prompt is None and num_prompts != algorithm.prompts_per_iteration:
        condition = "each source has its share of them" if spec.dataset.sources else "the data has that many"
        fields += f" and algorithm.promptsPerIteration: {num_prompts}, if {condition}"
    return f"the recommended settings are {fields}; gvm simulate --log compares them on a recorded run"


def _unworkable_rates(spec: JobSpec) -> Iterator[str]:
    rate, usual = spec.learner.learning_rate, f"try {usual_learning_rate(spec):.1e}"
    if is_rate_too_low(spec):
        trained = "all weights" if spec.model.lora is None else "an adapter (model.lora)"
        yield SpecWarning("spec.learner.learningRate", f"{rate:g} is too low for {trained} to learn much", usual)
    rates = {"learner": rate, "sft": spec.sft.learning_rate if spec.sft else None}
    for section, value in rates.items():
        if value is not None and value >= _HIGHEST_RATE:
            with_minus = f"{value:.1e}".replace("e+", "e-")
            fix = f"did you mean {with_minus}?" if value >= 1000 else usual
            yield SpecWarning(f"spec.{section}.learningRate", f"{value:g} would destroy the model in a few steps", fix)


def _long_warmup(spec: JobSpec) -> Iterator[str]:
    warmup, num_steps = spec.learner.warmup_steps, spec.algorithm.max_iterations * spec.algorithm.updates_per_iteration
    if warmup > num_steps:
        yield SpecWarning(
            "spec.learner.warmupSteps",
            f"{warmup} exceeds the run's {num_steps} optimiser steps, so it never reaches learningRate",
            f"lower it to about {num_steps // 10}, or raise algorithm.maxIterations",
        )


def _groups_of_one(spec: JobSpec) -> Iterator[str]:
    comparing = {part.name for part in spec.reward.resolved_parts if part.scope == "group"}
    for at, data in enumerate(spec.evaluation.datasets):
        asked = spec.reward.parts_for(data, spec.dataset)
        if data.samples == 1 and comparing.intersection(asked if spec.evaluation.metric == "reward" else asked[:1]):
            yield SpecWarning(
                f"spec.evaluation.datasets[{at}].samples",
                "1 leaves the reward with scope group nothing to compare, so it gets lists of one response",
                "raise it, with a temperature above 0, or name only parts without that scope in this set's rewards",
            )


def _wide_bounds(spec: JobSpec) -> Iterator[str]:
    algorithm = spec.algorithm
    if algorithm.loss == "gspo" and algorithm.clip_high >= _WIDE_FOR_GSPO:
        yield SpecWarning(
            "spec.algorithm.clipHigh",
            f"{algorithm.clip_high:g} will hardly ever clip with loss gspo, whose ratio is a mean over a response's "
            "tokens",
            "its paper has clipLow: 0.0003 and clipHigh: 0.0004",
        )


def _tight_clip(spec: JobSpec) -> Iterator[str]:
    """A limit that was meant for a loss that averages over skipped prompts and the whole response limit."""
    allocation, limit = spec.allocation, spec.learner.max_grad_norm
    if not allocation.facts.has_trl_scale and spec.algorithm.weighting != "token_mean":
        return
    chosen_share = min(allocation.samples_per_prompt / usual_width(spec, allocation.samples_per_prompt), 1.0)
    if 0 < limit < _TIGHT_CLIP or (chosen_share < 1 and limit == max_grad_norm(chosen_share)):
        cause = "algorithm.weights token_mean"
        if allocation.facts.has_trl_scale:
            cause = f"allocation.policy {allocation.policy}"
        yield SpecWarning(
            "spec.learner.maxGradNorm",
            f"{limit:g} clips {1 / limit:.2g} times as tightly as TRL's default, because the loss already has TRL's "
            f"scale with {cause}",
            "remove it, unless that is what you want",
        )


def _baseline_cost_warnings(spec: JobSpec) -> Iterator[str]:
    if spec.algorithm.fits_baseline and spec.allocation.cost != "total":
        yield SpecWarning(
            "spec.algorithm.baseline",
            f"{spec.algorithm.baseline} trains on every response, which can cost more than groups do",
            "set allocation.cost: total to train on only as many as pay",
        )


def _unpriced_teacher(spec: JobSpec) -> Iterator[str]:
    teacher = spec.algorithm.teacher
    if teacher is not None and teacher.url is not None and teacher.size_ratio is None:
        yield SpecWarning(
            "spec.algorithm.teacher.sizeRatio",
            "is unset, so the reported cost counts the teacher as if it were as small as the policy",
            "set it to the teacher's active parameters divided by the policy's",
        )


def _engine_options(spec: JobSpec) -> Iterator[str]:
    args, algorithm = spec.rollout.engine_args, spec.algorithm
    if name := next((name for name in args if name.startswith(("speculative-config", "spec-"))), ""):
        yield SpecWarning(
            f"spec.rollout.engineArgs.{name}",
            "with speculative decoding a sample may depend on its batch as well as its seed, and then a resumed run "
            "ends with other weights",
            "remove it if you need the same ones",
        )
    ratio_corrects = algorithm.name != "raft" and algorithm.old_logprobs == "rollout"
    if str(args.get("kv-cache-dtype")).startswith("fp8") and not (ratio_corrects or algorithm.importance_cap):
        yield SpecWarning(
            "spec.rollout.engineArgs.kv-cache-dtype",
            "an FP8 cache changes the probabilities from which servers sample, and nothing corrects for that",
            "set algorithm.importanceCap: 2",
        )


def _large_epsilon(spec: JobSpec, num_parameters: int | None) -> Iterator[str]:
    if num_parameters is None and not spec.learner.resources.num_gpus:
        return
    entry, epsilon = median_gradient(spec, num_parameters or _GPU_SIZED), spec.learner.adam_epsilon
    if entry < 10 * epsilon:
        yield SpecWarning(
            "spec.learner.adamEpsilon",
            f"{epsilon:g} is close to this job's gradients, which are estimated at {entry:.0e} for a typical weight, "
            f"so it would make only {entry / (entry + epsilon):.0%} of its step",
            f"set adamEpsilon: {ADAM_EPSILON:.1e}",
        )


def median_gradient(spec: JobSpec, num_parameters: int) -> float:
    """A rough estimate of the median entry of an update's gradient, with responses of a quarter of their limit."""
    algorithm, allocation, limit = spec.algorithm, spec.allocation, spec.rollout.max_response_tokens
    num_prompts, length = (
        algorithm.prompts_per_iteration / algorithm.updates_per_iteration,
        limit * TYPICAL_LENGTH_SHARE,
    )
    size = allocation.tokens_per_prompt / length if allocation.tokens_per_prompt else allocation.samples_per_prompt
    if allocation.facts.has_trl_scale:  # a mean over the sampled tokens
        return _MEDIAN_ENTRY / math.sqrt(num_prompts * size * length * num_parameters)
    # Independent terms add up as a root. Several samples of a prompt are averaged, and fewer than one leave it out.
    noise = math.sqrt(num_prompts * length * min(size, 1 / size))
    divisor = num_prompts * (limit if algorithm.weighting == "prompt_mean" else length)
    return _MEDIAN_ENTRY * noise / divisor / math.sqrt(num_parameters)
