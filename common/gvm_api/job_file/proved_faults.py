"""Finds valid settings that give a wrong result or waste the run, whatever the model and the data. Pure.

They are not rules of the spec, because a run that has started with one must be able to continue.
"""

import json
from collections.abc import Iterator
from dataclasses import replace

from gvm_api.errors import SpecProblem
from gvm_api.job_file.reward_use import ignored_parts
from gvm_api.job_models import JobModel
from gvm_api.spec import JobSpec

RUINOUS_RATE = 1.0
"""Adam moves each weight by about the rate in every step, and hardly any weight is as large as this."""


def proved_faults(spec: JobSpec, *, trains: bool = True) -> Iterator[SpecProblem]:
    """The job's faults. One that leaves something to learn from is a plain warning.

    `trains` is false for an evaluation alone.
    """
    yield from _unloadable_models(spec)
    yield from _thresholds_out_of_range(spec)
    if not trains:
        return
    yield from _ruinous_rates(spec)
    yield from _rope_of_servers(spec)
    if error := ignored_parts(spec):
        yield replace(error.problem, is_proved=True)


def learning_rates(spec: JobSpec) -> dict[str, float]:
    """The job's learning rates, by their fields."""
    rates = {"spec.learner.learningRate": spec.learner.learning_rate}
    return rates | ({"spec.sft.learningRate": spec.sft.learning_rate} if spec.sft else {})


def _unloadable_models(spec: JobSpec) -> Iterator[SpecProblem]:
    for field, model in spec.models.items():
        if "://" in model.path and not JobModel.named_by(model.path):
            reason = f"{model.path!r} is a URL, which the learner cannot load"
            yield SpecProblem(field, reason, "give a hub ID, a folder in its pod, or job://NAME", is_proved=True)


def _thresholds_out_of_range(spec: JobSpec) -> Iterator[SpecProblem]:
    """Built-in rewards that accept nothing, or reject nothing."""
    reward = spec.reward
    deciding = {(source.rewards or reward.deciding_first)[0] for source in spec.dataset.sources}
    deciding = deciding or {reward.deciding.name}
    is_proved = len(deciding) == 1 and not spec.counts_rewards
    for index, part in enumerate(reward.resolved_parts):
        if part.name not in deciding or not part.is_built_in or 0 < part.threshold <= 1:
            continue
        has_threshold = reward.parts and reward.parts[index].accept_threshold is not None
        yield SpecProblem(
            f"spec.reward{f'.parts[{index}]' if has_threshold else ''}.acceptThreshold",
            f"is {part.threshold:g}, but type {part.type} gives 0 or 1, so {'no' if part.threshold > 1 else 'every'} "
            "response would be accepted",
            "remove it",
            is_proved=is_proved,
        )


def _ruinous_rates(spec: JobSpec) -> Iterator[SpecProblem]:
    for field, rate in learning_rates(spec).items():
        if rate >= RUINOUS_RATE:
            with_minus = f"{rate:.1e}".replace("e+", "e-")
            fix = f"did you mean {with_minus}?" if rate >= 1000 else "remove it to get the default"
            yield SpecProblem(field, f"{rate:g} would destroy the model in one step", fix, is_proved=True)


def _rope_of_servers(spec: JobSpec) -> Iterator[SpecProblem]:
    overrides = {name: value for name, value in spec.rollout.engine_args.items() if name.startswith("hf-overrides")}
    if "rope_" in json.dumps(overrides):
        yield SpecProblem(
            "spec.rollout.engineArgs.hf-overrides",
            "its RoPE settings only reach the servers, and not the learner or the trained model",
            "put them into the config.json of a copy of the model",
            is_proved=True,
        )
