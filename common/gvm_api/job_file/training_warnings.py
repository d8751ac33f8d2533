"""Finds unusual settings, of which only the job's author can know whether they are meant. Pure."""

from collections.abc import Iterator

from gvm_api.errors import SpecProblem
from gvm_api.job_file.proved_faults import RUINOUS_RATE, learning_rates
from gvm_api.job_file.small_data import idle_updates
from gvm_api.paths import is_stated
from gvm_api.spec import JobSpec
from gvm_api.spec.defaults import is_rate_too_low

_HIGHEST_RATE = 1e-2
"""Adam moves each weight by about the rate in every step, and a typical weight is not much larger than this."""

_TIGHT_CLIP = 0.1
"""Recipes for TRL have a `max_grad_norm` of at least this."""


def training_warnings(spec: JobSpec) -> list[SpecProblem]:
    """The warnings that follow from the job alone, so that `gvm validate` and the operator give the same ones."""
    checks = (
        _groups_of_one,
        _tight_clip,
        _unpriced_teacher,
        _extreme_rates,
        _long_warmup,
        _uncorrected_cache,
        _server_length,
        idle_updates,
    )
    return [warning for check in checks for warning in check(spec)]


def _extreme_rates(spec: JobSpec) -> Iterator[SpecProblem]:
    rate, fix = spec.learner.learning_rate, "remove it to get the default"
    if is_rate_too_low(spec):
        trained = "all weights" if spec.model.lora is None else "an adapter (model.lora)"
        yield SpecProblem("spec.learner.learningRate", f"{rate:g} is too low for {trained} to learn much", fix)
    for field, value in learning_rates(spec).items():
        if _HIGHEST_RATE <= value < RUINOUS_RATE:
            yield SpecProblem(field, f"{value:g} would destroy most models in a few steps", fix)


def _long_warmup(spec: JobSpec) -> Iterator[SpecProblem]:
    warmup, num_steps = spec.learner.warmup_steps, spec.algorithm.max_iterations * spec.algorithm.updates_per_iteration
    if warmup > num_steps > 0 and is_stated(spec, "learner.warmupSteps"):
        yield SpecProblem(
            "spec.learner.warmupSteps",
            f"{warmup} exceeds the run's {num_steps} optimiser steps, so it never reaches learningRate",
            f"lower it to about {num_steps // 10}, or raise algorithm.maxIterations",
        )


def _groups_of_one(spec: JobSpec) -> Iterator[SpecProblem]:
    comparing = {part.name for part in spec.reward.resolved_parts if part.scope == "group"}
    for at, data in enumerate(spec.evaluation.datasets):
        asked = spec.reward.parts_for(data, spec.dataset)
        if data.samples == 1 and comparing.intersection(asked if spec.evaluation.metric == "reward" else asked[:1]):
            yield SpecProblem(
                f"spec.evaluation.datasets[{at}].samples",
                "1 leaves the reward with scope group nothing to compare, so it gets lists of one response",
                "raise it, with a temperature above 0, or name only parts without that scope in this set's rewards",
            )


def _tight_clip(spec: JobSpec) -> Iterator[SpecProblem]:
    """A limit that was meant for a loss that averages over the whole response limit."""
    allocation, limit = spec.allocation, spec.learner.max_grad_norm
    if (allocation.selects or spec.algorithm.weighting == "token_mean") and 0 < limit < _TIGHT_CLIP:
        cause = f"allocation.policy {allocation.policy}" if allocation.selects else "algorithm.weights token_mean"
        yield SpecProblem(
            "spec.learner.maxGradNorm",
            f"{limit:g} clips {1 / limit:.2g} times as tightly as TRL's default, because the loss already has TRL's "
            f"scale with {cause}",
            "remove it, unless that is what you want",
        )


def _unpriced_teacher(spec: JobSpec) -> Iterator[SpecProblem]:
    teacher = spec.algorithm.teacher
    if teacher is not None and teacher.url is not None and teacher.size_ratio is None:
        yield SpecProblem(
            "spec.algorithm.teacher.sizeRatio",
            "is unset, so the reported cost counts the teacher as if it were as small as the policy",
            "set it to the teacher's active parameters divided by the policy's",
        )


def _server_length(spec: JobSpec) -> Iterator[SpecProblem]:
    limit, longest_prompt = spec.rollout.engine_args.get("max-model-len"), spec.dataset.max_prompt_tokens
    if str(limit).isdecimal() and int(str(limit)) <= longest_prompt:
        yield SpecProblem(
            "spec.rollout.engineArgs.max-model-len",
            f"a prompt of {limit} tokens or more ends the run, and dataset.maxPromptTokens allows {longest_prompt}",
            "lower that, or remove max-model-len",
        )


def _uncorrected_cache(spec: JobSpec) -> Iterator[SpecProblem]:
    args, algorithm = spec.rollout.engine_args, spec.algorithm
    ratio_corrects = algorithm.name != "raft" and algorithm.old_logprobs == "rollout"
    if str(args.get("kv-cache-dtype")).startswith("fp8") and not (ratio_corrects or algorithm.importance_cap):
        yield SpecProblem(
            "spec.rollout.engineArgs.kv-cache-dtype",
            "an FP8 cache changes the probabilities from which servers sample, and nothing corrects for that",
            "set algorithm.importanceCap: 2",
        )
