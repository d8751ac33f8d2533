"""Finds the settings with which a job would take a reward for a verdict, or ignore a part of it. Pure.

Only real responses show whether a user's reward has other values than 0 and 1, so the callers bring such a value.
"""

from collections.abc import Iterator

from gvm_api.errors import SpecError
from gvm_api.spec import JobSpec


def undefined_correctness(spec: JobSpec, name: str, value: float, *, trains: bool = True) -> SpecError | None:
    """The error if the job needs to know what is correct, although the part `name` has given this value.

    `trains` is false for an evaluation alone.
    """
    if (use := next(_uses_of_correctness(spec, name, trains=trains), None)) is None:
        return None
    (setting, remedy), reward = use, spec.reward
    at = next((f".parts[{at}]" for at, part in enumerate(reward.parts) if part.name == name), "")
    return SpecError(
        f"spec.reward{at}.acceptThreshold",
        f"is not set and a response got {value:g}, which is neither 0 nor 1, but {setting} needs to know which "
        "responses are correct",
        f"set it to the lowest reward of a correct response, or {remedy}",
    )


def ignored_parts(spec: JobSpec) -> SpecError | None:
    """The error if parts of the reward have a weight, but judge nothing, or only the deciding one is trained on."""
    reward = spec.reward
    asked = [source.rewards or reward.deciding_first for source in spec.dataset.sources] or [reward.deciding_first]
    used = {name for names in (*asked, *(data.rewards for data in spec.evaluation.datasets)) for name in names or ()}
    if unused := [part.name for part in reward.parts if part.weight and part.name not in used]:
        return SpecError(
            "spec.reward.parts",
            f"{', '.join(unused)} would be ignored, because it is in the rewards of no source",
            "add it to dataset.sources[].rewards, or remove the part",
        )
    ignored = [part.name for part in reward.parts if part.weight and any(part.name in names[1:] for names in asked)]
    if not ignored or (use := _training_by_verdicts(spec)) is None:
        return None
    setting, remedy = use
    return SpecError(
        "spec.reward.parts",
        f"{', '.join(ignored)} would be ignored, because {setting} trains only on which responses are accepted",
        f"{remedy}, or give such a part the weight 0, so that it is only reported",
    )


def _uses_of_correctness(spec: JobSpec, name: str, *, trains: bool) -> Iterator[tuple[str, str]]:
    """The settings that depend on this part's verdicts, each with the way to do without them."""
    evaluation, default = spec.evaluation, spec.reward.deciding_first
    deciding = [(source.rewards or default)[0] for source in spec.dataset.sources] or default[:1]
    if trains and name in deciding and (use := _training_by_verdicts(spec)):
        yield use
    for at, data in enumerate(evaluation.datasets):
        if spec.reward.parts_for(data, spec.dataset)[0] != name:
            continue
        if data.pass_at:
            yield f"evaluation.datasets[{at}].passAt", "remove passAt"
        if trains and at == 0 and evaluation.metric == "accuracy":
            if evaluation.stop is not None and evaluation.stop.at_accuracy is not None:
                yield "evaluation.stop.atAccuracy", "use atReward"
            yield "evaluation.metric accuracy", "set evaluation.metric: reward"


def _training_by_verdicts(spec: JobSpec) -> tuple[str, str] | None:
    algorithm = spec.algorithm
    if spec.counts_rewards or not algorithm.trains_on_reward:
        return None
    return algorithm.name, "set algorithm.name: grpo"
