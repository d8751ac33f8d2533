"""The fields of a new job that do not depend on its layout: data, reward, algorithm, budget and evaluation. Pure."""

import bisect
import math
from dataclasses import dataclass

from gvm_api.rounds import GROUP
from gvm_cli.init.clipping import max_grad_norm
from gvm_cli.init.model import Model
from gvm_cli.init.plan import DataPlan, Fields, RewardPlan
from gvm_cli.plan.remedies import LORA_LEARNING_RATE

_CHARACTERS_PER_TOKEN = 2
"""Low on purpose: prose has about four, but formulas and numbers fewer, and the templates add tokens."""
_CONSIDERED_PER_CHOSEN = 8
_MAX_SAMPLES_PER_PROMPT = 100
"""25 passes with groups of four. Published runs of GRPO lose almost nothing by that many (arXiv 2509.25300)."""
_MIN_SAMPLES_PER_UPDATE = 128
_MAX_UPDATES = 2
"""Most updates per iteration on GPUs. With more, overlap costs accuracy (benchmarks/results/allocation.md)."""


@dataclass(frozen=True, kw_only=True, slots=True)
class Recipe:
    """What a new job trains, and how."""

    model: Model
    data: DataPlan
    reward: RewardPlan
    algorithm: str
    lora: bool = False
    thinking_tokens: int = 16_384
    """The response limit on GPUs of a model that thinks before it answers."""


def recipe_fields(recipe: Recipe, num_gpus: int) -> Fields:
    """A complete job for CPUs. One for GPUs still needs a layout."""
    prompt_tokens, response_tokens = _lengths(recipe, num_gpus)
    reward, budget = recipe.reward, _budget(recipe, num_gpus, prompt_tokens)
    rate, lora_rate = (1e-6, LORA_LEARNING_RATE) if num_gpus else (1e-5, 1e-4)
    fields: Fields = {
        "model.path": recipe.model.path,
        "model.dtype": None if num_gpus else "float32",
        "model.lora": {"rank": 16} if recipe.lora else None,
        **{f"dataset.{name}": value for name, value in (_source(recipe.data) | _prompt(recipe)).items()},
        "dataset.maxPromptTokens": prompt_tokens,
        "reward.type": reward.type,
        "reward.function": reward.function or None,
        "reward.url": reward.url or None,
        "reward.pattern": reward.pattern or None,
        "reward.ignore": list(reward.ignore) or None,
        "reward.requireOrder": reward.require_order or None,
        "reward.acceptThreshold": reward.threshold,
        "algorithm.name": recipe.algorithm,
        "algorithm.replay": {"responsesPerIteration": 0} if recipe.algorithm == "grpo" else None,
        "allocation.policy": "gvm_select",
        "allocation.cost": None if recipe.algorithm == "grpo" else "total",  # RAFT++ chooses its width and replay
        **budget,
        "allocation.knownRates": {"column": recipe.data.rates} if recipe.data.rates else None,
        "allocation.measureVariance": False,
        "rollout.replicas": 1,
        "rollout.maxResponseTokens": response_tokens,
        "learner.learningRate": lora_rate if recipe.lora else rate,
        "learner.warmupSteps": 10 if num_gpus else None,
        "learner.adamEpsilon": 1e-15,
        "learner.maxGradNorm": max_grad_norm(budget["allocation.samplesPerPrompt"] / _width(recipe)),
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


def _lengths(recipe: Recipe, num_gpus: int) -> tuple[int, int]:
    """The limits of prompts, with room for 95 % of them, and of responses."""
    lengths, model = recipe.data.lengths, recipe.model
    context = model.longest_sequence or (32_768 if model.thinks or recipe.data.images else 4096)
    text = 1 << (lengths[len(lengths) * 95 // 100] // _CHARACTERS_PER_TOKEN).bit_length() if lengths else 0
    text = min(max(1024 if num_gpus else 256, text), context // 2, 16_384 if num_gpus else 4096)
    prompt = min(text + recipe.data.images_per_prompt * model.tokens_per_image, context * 7 // 8)
    on_gpus, on_cpus = (recipe.thinking_tokens, 2048) if model.thinks else (3072, 256)
    return prompt, min(on_gpus if num_gpus else on_cpus, context - prompt)


def num_short_prompts(data: DataPlan, prompt_tokens: int) -> int:
    """How many of the prompts that were read are safely within this limit."""
    return bisect.bisect(data.lengths, _CHARACTERS_PER_TOKEN * prompt_tokens)


def _width(recipe: Recipe) -> int:
    """Samples of each chosen prompt."""
    return GROUP if recipe.algorithm == "grpo" else 1


def _budget(recipe: Recipe, num_gpus: int, prompt_tokens: int) -> Fields:
    """More GPUs get larger batches, which shorten the share of the wait for the longest response."""
    data, width = recipe.data, _width(recipe)
    num_rows = data.num_prompts or 2**20
    if data.lengths:
        num_rows = num_rows * num_short_prompts(data, prompt_tokens) // len(data.lengths)
    wanted = min(num_gpus, 4) * (512 if recipe.model.thinks else 1024) or 128
    num_prompts = max(
        1, min(_CONSIDERED_PER_CHOSEN * wanted // width, num_rows - num_rows // 10)
    )  # more may be too long
    per_prompt = min(round(wanted / num_prompts, 3), width / 2)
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
        held_out |= {"temperature": 1.0, "samples": num_samples, "passAt": [num_samples]}
    return {
        "evaluation.metric": "reward" if recipe.reward.may_be_graded else None,
        "evaluation.everyIterations": 10 if num_gpus else None,
        "evaluation.datasets": [held_out],
    }
