"""The fields of a new job that do not depend on its layout: data, reward, limits, budget and evaluation. Pure."""

import math
from dataclasses import dataclass

from gvm_api.spec.policies import GROUP
from gvm_checks.plan.fields import Fields
from gvm_cli.init.lengths import context_tokens, prompt_limit
from gvm_cli.init.model import Model
from gvm_cli.init.plan import DataPlan, EpisodePlan, RewardPlan
from gvm_host.model_verdict import needs_bfloat16_on_cpus

_MAX_SAMPLES_PER_PROMPT = 100
"""25 passes with groups of four. Published runs of GRPO lose almost nothing by that many (arXiv 2509.25300)."""
_AGENT_STEP_SECONDS = 300
"""Between two requests, an agent may start its framework, run several tools, or wait for a judge."""
_EPISODES_ON_CPUS = 16
"""Each is a process, for which a laptop needs the memory."""


@dataclass(frozen=True, kw_only=True, slots=True)
class Recipe:
    """What a new job trains, and how."""

    model: Model
    data: DataPlan
    reward: RewardPlan
    algorithm: str = ""
    baseline: str = ""
    """Both are empty unless the command names them."""
    lora: bool = False
    thinking_tokens: int = 32_768
    """The response limit on GPUs of a model that thinks before it answers."""
    max_response_tokens: int | None = None
    """The response limit, if the user has chosen one."""
    response_tokens: int | None = None
    """The mean length of a response, if the user knows it."""
    gpu_hours: float | None = None
    batch: int | None = None
    max_iterations: int | None = None
    """The user's budget, and what it leaves of the usual batch and length."""


def recipe_fields(recipe: Recipe, num_gpus: int) -> Fields:
    """A complete job for CPUs. One for GPUs has the smallest layout, and so the defaults of GPUs."""
    prompt_tokens, num_prompts = prompt_limit(recipe.model, recipe.data, has_gpus=num_gpus > 0)
    data, reward, one_gpu = recipe.data, recipe.reward, {"nvidia.com/gpu": 1} if num_gpus else None
    batch, num_iterations = _batch_and_length(recipe, num_gpus, num_prompts)
    response_tokens = _response_limit(recipe, num_gpus, prompt_tokens)
    fields: Fields = {
        "model.path": recipe.model.path,
        "model.dtype": "bfloat16" if not num_gpus and needs_bfloat16_on_cpus(recipe.model.config) else None,
        "model.lora": {} if recipe.lora else None,
        "dataset.path": data.path,
        "dataset.config": data.config or None,
        "dataset.promptField": data.question,
        "dataset.answerField": data.answer,
        "dataset.imageField": data.images or None,
        "dataset.showTools": (data.has_tools and data.episodes is None) or None,
        "dataset.systemPrompt": reward.instruction or None,
        "dataset.promptTemplate": data.template,
        "dataset.maxPromptTokens": prompt_tokens,
        **(_episode_fields(data.episodes, num_gpus, response_tokens) if data.episodes else {}),
        "reward.type": reward.type,
        "reward.function": reward.function or None,
        "reward.url": reward.url or None,
        "reward.pattern": reward.pattern or None,
        "reward.ignore": list(reward.ignore) or None,
        "reward.requireOrder": reward.require_order,
        "rollout.maxResponseTokens": response_tokens,
        "rollout.resources.limits": one_gpu,
        "learner.resources.limits": one_gpu,
        "algorithm.name": recipe.algorithm or None,
        "algorithm.baseline": recipe.baseline or None,
        "algorithm.maxIterations": num_iterations,
        "algorithm.samplesPerIteration": batch,
        "allocation.knownRates": {"column": recipe.data.rates} if recipe.data.rates else None,
        "evaluation.datasets": [_held_out(recipe, num_gpus, batch)] if data.num_held_out else [],
    }
    return {path: value for path, value in fields.items() if value is not None}


def _episode_fields(episodes: EpisodePlan, num_gpus: int, response_tokens: int) -> Fields:
    """A single result may take a quarter of an episode's tokens."""
    return {
        "environment.tools": list(episodes.tools) or None,
        "environment.class": episodes.class_ or None,
        "environment.agent": episodes.agent or None,
        "environment.stepTimeoutSeconds": _AGENT_STEP_SECONDS if episodes.agent else None,
        "environment.maxToolResultTokens": max(1, response_tokens // 4),
        "environment.concurrency": None if num_gpus else _EPISODES_ON_CPUS,
    }


def _response_limit(recipe: Recipe, num_gpus: int, prompt_tokens: int) -> int:
    room = context_tokens(recipe.model, recipe.data) - prompt_tokens
    if (chosen := recipe.max_response_tokens) is None:
        on_gpus, on_cpus = (recipe.thinking_tokens, 2048) if recipe.model.thinks else (3072, 256)
        if recipe.data.episodes:  # all turns and results share the limit
            on_gpus, on_cpus = (recipe.thinking_tokens, 4096) if recipe.model.thinks else (8192, 1024)
        return min(on_gpus if num_gpus else on_cpus, room)
    if recipe.model.longest_sequence and chosen > room:
        raise ValueError(
            f"--max-response-tokens {chosen} is more than the model's context of {recipe.model.longest_sequence} "
            f"leaves after prompts of up to {prompt_tokens} tokens; give at most {room}"
        )
    return chosen


def _batch_and_length(recipe: Recipe, num_gpus: int, num_rows: int) -> tuple[int, int]:
    """More GPUs get larger batches, which shorten the share of the wait for the longest response.

    On small data, at most half of the prompts are sampled in an iteration, so that the allocation has a choice.
    """
    wanted = recipe.batch or min(num_gpus, 4) * (512 if recipe.model.thinks else 1024) or 128
    group_size = 1 if recipe.algorithm == "raftpp" else GROUP
    num_usable = num_rows - num_rows // 10  # more may be too long
    num_samples = min(wanted, max(1, group_size * num_usable // 2))
    most_iterations = 10 * math.floor(_MAX_SAMPLES_PER_PROMPT * max(1, num_rows) / num_samples / 10)
    return num_samples, recipe.max_iterations or (min(90, most_iterations) if num_gpus else 20)


def _held_out(recipe: Recipe, num_gpus: int, batch: int) -> Fields:
    """On GPUs it samples, because greedy accuracy hides a loss of diversity.

    It repeats prompts only as far as an iteration has as many samples, so that a run can afford to evaluate often.
    """
    data = recipe.data
    held_out: Fields = {"name": "heldout"}
    if data.evaluation_split:
        held_out |= {"split": data.evaluation_split}
    if data.evaluation_split or recipe.gpu_hours:
        held_out |= {"holdOut": data.num_held_out}
    if num_gpus:
        held_out |= {"temperature": 1.0}
        if (num_samples := min(4 if data.num_held_out > 125 else 16, batch // data.num_held_out)) > 1:
            held_out |= {"samples": num_samples} | ({} if recipe.reward.is_own else {"passAt": [num_samples]})
    return held_out
