"""The designs of the study. All draw the same number of samples per iteration, and none replays."""

from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import Any

from benchmarks.job_files import Settings
from benchmarks.pretrained.task import NUM_SAMPLES

from gvm_allocator.allocation.select import policy as gvm_select
from gvm_trainer.loop import TrainingLoop
from gvm_trainer.prompt import Prompt

BASELINE = "uniform-8"
WIDTHS = {"grpo": ("uniform-4", "uniform-2"), "raftpp": ("uniform-1", "uniform-2")}
"""Besides groups of 8, the best of these on the tuning set is studied."""
POLICIES = ("gvm_select", "gvm_select+known", "gvm", "gvm_select+length")


def settings_of(design: str, algorithm: str) -> Settings:
    """The fields of the job."""
    policy, _, option = design.partition("+")
    per_prompt = 0.5 if algorithm == "grpo" else 0.125  # gvm_select chooses one prompt in eight
    allocation: dict[str, Any] = {"policy": policy, "measureVariance": policy == "gvm"}  # no other decides by it
    if policy.startswith("uniform-"):
        allocation["policy"], per_prompt = "uniform", int(policy.removeprefix("uniform-"))
    elif policy == "gvm":  # as in the study on the tiny model
        allocation, per_prompt = allocation | {"cost": "total", "maxSamples": 16}, 4 if algorithm == "grpo" else 0.5
    if option == "known":
        allocation["knownRates"] = {"column": "pass_rate"}
    return {
        "allocation": allocation | {"samplesPerPrompt": per_prompt},
        "algorithm.name": algorithm,
        "algorithm.promptsPerIteration": round(NUM_SAMPLES / per_prompt),
    }


def use_length_priors() -> None:
    """An idea on trial: in this process, the prompts of each length have their own prior, as those of a source do.

    The choice is in proportion to the priority, instead of its square, because a sharp one collapsed in a pilot.
    """
    next_prompts, probabilities = TrainingLoop._next_prompts, gvm_select.probabilities

    async def with_lengths(*arguments: Any) -> Sequence[Prompt]:
        prompts = await next_prompts(*arguments)
        return [replace(prompt, source=f"{prompt.source}{len(prompt.token_ids)}") for prompt in prompts]

    def mildly(*arguments: Any, sharpness: float, least: float) -> Any:
        return probabilities(*arguments, sharpness=sharpness / 2, least=least)

    replacement: Callable[..., Any] = with_lengths
    TrainingLoop._next_prompts = replacement  # type: ignore[method-assign]  # the idea is not in the product
    vars(gvm_select)["probabilities"] = mildly
