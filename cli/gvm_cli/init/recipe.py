"""The fields of a new job that do not depend on its layout: data, reward, algorithm, budget and evaluation. Pure."""

import math
from dataclasses import dataclass

from gvm_api.job_file.recommended import (
    ADAM_EPSILON,
    ADAPTER_LEARNING_RATE,
    BASELINE,
    CHOSEN_SHARE,
    LEARNING_RATE,
    POLICY,
    group_size,
)
from gvm_cli.init.lengths import context_tokens, prompt_limit
from gvm_cli.init.model import Model
from gvm_cli.init.plan import DataPlan, Fields, RewardPlan
from gvm_host.model_verdict import needs_bfloat16_on_cpus

_MAX_SAMPLES_PER_PROMPT = 100
"""25 passes with groups of four. Published runs of GRPO lose almost nothing by that many (arXiv 2509.25300)."""
_MIN_SAMPLES_PER_UPDATE = 128
_MAX_UPDATES = 2
"""Most updates per iteration on GPUs. With more, overlap costs accuracy (benchmarks/results/policies.md)."""


@dataclass(frozen=True, kw_only=True, slots=True)
class Recipe:
    """What a new job trains, and how."""

    model: Model
    data: DataPlan
    reward: RewardPlan
    algorithm: str
    baseline: str = ""
    """Empty unless the command names one."""
    lora: bool = False
    thinking_tokens: int = 16_384
    """The response limit on GPUs of a model that thinks before it answers."""
    response_tokens: int | None = None
    """The mean length of a response, if the user knows it."""


def recipe_fields(recipe: Recipe, num_gpus: int) -> Fields:
    """A complete job for CPUs. One for GPUs still needs a layout."""
    prompt_tokens, num_prompts = prompt_limit(recipe.model, recipe.data, has_gpus=num_gpus > 0)
    response_tokens = _response_limit(recipe, num_gpus, prompt_tokens)
    reward, budget = recipe.reward, _budget(recipe, num_gpus, num_prompts)
    rate, lora_rate = (LEARNING_RATE, ADAPTER_LEARNING_RATE) if num_gpus else (1e-5, 1e-4)
    cpu_dtype = "bfloat16" if needs_bfloat16_on_cpus(recipe.model.config) else "float32"
    fields: Fields = {
        "model.path": recipe.model.path,
        "model.dtype": None if num_gpus else cpu_dtype,
        "model.lora": {"rank": 16} if recipe.lora else None,
        **{f"dataset.{name}": value for name, value in (_source(recipe.data) | _prompt(recipe)).items()},
        "dataset.maxPromptTokens": prompt_tokens,
        "reward.type": reward.type,
        "reward.function": reward.function or None,
        "reward.url": reward.url or None,
        "reward.pattern": reward.pattern or None,
        "reward.ignore": list(reward.ignore) or None,
        "reward.requireOrder": reward.require_order,
        "rollout.replicas": 1,
        "rollout.maxResponseTokens": response_tokens,
        "learner.learningRate": lora_rate if recipe.lora else rate,
        "learner.stopOnCollapse": True,
        "learner.warmupSteps": 10 if num_gpus else None,
        "learner.adamEpsilon": ADAM_EPSILON if num_gpus else None,
        "algorithm.name": recipe.algorithm,
        "algorithm.baseline": BASELINE if recipe.baseline == BASELINE else None,
        "allocation.policy": POLICY,
        # The policy has both by default. They keep the budget of a script that sets another policy.
        "algorithm.replay": {"responsesPerIteration": 0} if recipe.algorithm == "grpo" else None,
        "allocation.cost": None if _chosen_width(recipe) > 1 else "total",
        **budget,
        "allocation.knownRates": {"column": recipe.data.rates} if recipe.data.rates else None,
        "learner.microBatchTokens": max(8192, prompt_tokens + response_tokens),
        **_evaluation(recipe, num_gpus),
        "storage.accessModes": ["ReadWriteOnce"],
        "storage.claimRetentionPolicy": "Retain",
        "storage.checkpointEveryIterations": 5,
        "runPolicy.restartAfterSilenceSeconds": 600,
    }
    return {path: value for path, value in fields.items() if value is not None}


def _source(data: DataPlan) -> Fields:
    config = {"config": data.config} if data.config else {}
    return {"path": data.path, **config, "promptField": data.question, "answerField": data.answer}


def _prompt(recipe: Recipe) -> Fields:
    system, template = recipe.reward.instruction, recipe.data.template
    return {
        "imageField": recipe.data.images or None,
        "showTools": recipe.data.has_tools or None,
        "systemPrompt": system or None,
        "promptTemplate": None if template == "{prompt}" else template,
    }


def _response_limit(recipe: Recipe, num_gpus: int, prompt_tokens: int) -> int:
    on_gpus, on_cpus = (recipe.thinking_tokens, 2048) if recipe.model.thinks else (3072, 256)
    return min(on_gpus if num_gpus else on_cpus, context_tokens(recipe.model, recipe.data) - prompt_tokens)


def _chosen_width(recipe: Recipe) -> int:
    """Samples of each chosen prompt, if the data has enough prompts."""
    return 1 if recipe.baseline == BASELINE else group_size(recipe.algorithm)


def _budget(recipe: Recipe, num_gpus: int, num_rows: int) -> Fields:
    """More GPUs get larger batches, which shorten the share of the wait for the longest response.

    The baseline does not change the number of samples, so on small data a fitted one gets two per prompt.
    """
    width, most_per_prompt = _chosen_width(recipe), group_size(recipe.algorithm) / 2
    wanted = min(num_gpus, 4) * (512 if recipe.model.thinks else 1024) or 128
    num_prompts = max(1, min(int(wanted / CHOSEN_SHARE / width), num_rows - num_rows // 10))  # more may be too long
    per_prompt = min(round(wanted / num_prompts, 3), most_per_prompt)
    num_samples, num_iterations, num_updates = num_prompts * per_prompt, 20, min(4, num_prompts)
    if num_gpus:
        num_iterations = min(90, 10 * math.floor(_MAX_SAMPLES_PER_PROMPT * max(1, num_rows) / num_samples / 10))
        num_updates = max(1, min(_MAX_UPDATES, int(num_samples / _MIN_SAMPLES_PER_UPDATE)))
    return {
        "algorithm.maxIterations": num_iterations,
        "algorithm.promptsPerIteration": num_prompts,
        "algorithm.updatesPerIteration": num_updates,
        "allocation.samplesPerPrompt": per_prompt,
    }


def _evaluation(recipe: Recipe, num_gpus: int) -> Fields:
    """On GPUs it samples, because greedy accuracy hides a loss of diversity."""
    if not recipe.data.evaluation:
        return {}
    held_out = {"name": "heldout", **_source(recipe.data), **recipe.data.evaluation}
    if num_gpus:
        num_samples = 4 if held_out["holdOut"] > 125 else 16
        held_out |= {"temperature": 1.0, "samples": num_samples}
        held_out |= {} if recipe.reward.is_own else {"passAt": [num_samples]}
    return {
        "evaluation.metric": "reward" if recipe.reward.is_own else None,
        "evaluation.everyIterations": 10 if num_gpus else None,
        "evaluation.datasets": [held_out],
    }
