"""Open iterations as JSON in a checkpoint.

A planned one names its prompts by ID. A sampled one has them without their rows, which are only needed until a rollout
has been judged. Arrays are written in base64. What constraints allowed is written once for all rollouts, which share
most of their sets.
"""

import base64
from collections.abc import Sequence
from dataclasses import fields, replace
from typing import Annotated, Any, Self

import numpy as np
from pydantic import PlainSerializer, PlainValidator, TypeAdapter

from gvm_api.base import Contract
from gvm_tasks.datatypes.constraint import AllowedTokens, join_allowed, shared
from gvm_tasks.datatypes.frame import NO_FRAME, Frame
from gvm_tasks.datatypes.prompt import Prompt
from gvm_tasks.datatypes.samples import EpisodeRecord, Group, PlanFigures, Rollout, SampledBatch, SamplingPlan

_ARRAYS = {"token_ids": "<i4", "logprobs": "<f4", "loss_mask": "?"}
_PROMPT_FIELDS = ("id", "text", "answer", "source")
_ESTIMATES = ("accept_rate", "predicted_rate", "predicted_disagreement", "chance")
_PLAN = TypeAdapter(PlanFigures)


class SavedChoice(Contract):
    """A prompt of a plan with its number of samples. The other fields are those of `Group`."""

    id: str
    size: int
    accept_rate: float
    predicted_rate: float | None = None
    predicted_disagreement: float | None = None
    chance: float | None = None


class SavedPlan(Contract):
    """A `SamplingPlan`."""

    iteration: int
    choices: list[SavedChoice]
    figures: PlanFigures

    @classmethod
    def of(cls, plan: SamplingPlan) -> Self:
        """What a checkpoint keeps of the plan."""
        choices = [
            SavedChoice(id=group.prompt.id, size=size, **_estimates(group))
            for group, size in zip(plan.groups, plan.sizes, strict=True)
        ]
        return cls(iteration=plan.iteration, choices=choices, figures=plan.figures)

    def reopened(self, prompts: Sequence[Prompt], policy_version: int) -> SamplingPlan:
        """The plan for these weights to draw. `prompts` are those that `ids` name, in their order."""
        return SamplingPlan(
            iteration=self.iteration,
            policy_version=policy_version,
            groups=[Group(prompt=p, **_estimates(choice)) for p, choice in zip(prompts, self.choices, strict=True)],
            sizes=[choice.size for choice in self.choices],
            figures=self.figures,
        )

    @property
    def ids(self) -> list[str]:
        """The IDs of the plan's prompts, in their order."""
        return [choice.id for choice in self.choices]


def _estimates(source: Group | SavedChoice) -> dict[str, Any]:
    return {name: getattr(source, name) for name in _ESTIMATES}


def _write(batch: SampledBatch) -> dict[str, Any]:
    assert batch.realised is None, "nothing that needs the learner is measured ahead"
    groups = [_write_group(group) for group in batch.groups]
    entries = _entries(batch) | {"groups": groups, "plan": _PLAN.dump_python(batch.plan, exclude_unset=True)}
    if allowed := join_allowed((len(rollout.token_ids), rollout.allowed) for rollout in batch.rollouts):
        entries["allowed"] = {
            "sets": [base64.b64encode(each).decode() for each in allowed.sets],
            "indices": base64.b64encode(allowed.indices.astype("<i4").tobytes()).decode(),
        }
    return entries


def _write_group(group: Group) -> dict[str, Any]:
    entries = _entries(group)
    for name in ("predicted_disagreement", "chance", "num_better", "is_useful"):
        if entries[name] is None:
            del entries[name]
    return entries | {
        "prompt": {name: getattr(group.prompt, name) for name in _PROMPT_FIELDS}
        | {"token_ids": tuple(group.prompt.token_ids)},
        "rollouts": [_write_rollout(rollout) for rollout in group.rollouts],
    }


def _write_rollout(rollout: Rollout) -> dict[str, Any]:
    assert rollout.score is None, "rollouts are scored by the iteration that trains on them"
    entries = _entries(rollout)
    del entries["server"], entries["is_at_fault"], entries["later_versions"], entries["num_reread"]
    del entries["allowed"]  # `_write` has it
    if rollout.frame == NO_FRAME:
        del entries["frame"]
    if rollout.episode is None:
        del entries["starts"], entries["episode"]
    else:
        entries["episode"] = _entries(rollout.episode)
    packed = {name: np.asarray(entries[name], kind).tobytes() for name, kind in _ARRAYS.items()}
    return entries | {name: base64.b64encode(raw).decode() for name, raw in packed.items()}


def _entries(value: Any) -> dict[str, Any]:
    return {field.name: getattr(value, field.name) for field in fields(value)}


def _read(saved: Any) -> SampledBatch:
    if isinstance(saved, SampledBatch):
        return saved
    try:
        groups = [_read_group(group) for group in saved["groups"]]
        plan = _PLAN.validate_python(saved["plan"])
        entries = saved | {"groups": groups, "plan": plan}
        if "allowed" in entries:
            entries["groups"] = _with_allowed(groups, entries.pop("allowed"))
        return SampledBatch(**entries)
    except (AttributeError, IndexError, KeyError, TypeError) as error:
        raise ValueError(f"these are not the rollouts of an iteration: {error!r}") from error


def _with_allowed(groups: list[Group], saved: dict[str, Any]) -> list[Group]:
    sets = tuple(shared(base64.b64decode(each)) for each in saved["sets"])
    indices = np.frombuffer(base64.b64decode(saved["indices"]), "<i4")
    lengths = [len(rollout.token_ids) for group in groups for rollout in group.rollouts]
    pieces = iter(AllowedTokens(sets, indices).split(lengths))
    return [
        replace(group, rollouts=tuple(replace(rollout, allowed=next(pieces)) for rollout in group.rollouts))
        for group in groups
    ]


def _read_group(saved: dict[str, Any]) -> Group:
    """JSON has no NaN, so an unknown estimate is null or the text "NaN"."""
    values = dict(saved)
    values |= {name: np.nan if saved[name] is None else float(saved[name]) for name in ("accept_rate", "grad_norm")}
    values["prompt"] = Prompt(**saved["prompt"] | {"token_ids": tuple(saved["prompt"]["token_ids"])})
    values["rollouts"] = tuple(map(_read_rollout, saved["rollouts"]))
    return Group(**values)


def _read_rollout(saved: dict[str, Any]) -> Rollout:
    saved = saved | {"frame": Frame(*saved.get("frame", ()))}
    if "episode" in saved:
        saved = saved | {"starts": tuple(saved["starts"]), "episode": EpisodeRecord(**saved["episode"])}
    saved |= {name: np.frombuffer(base64.b64decode(saved[name]), kind) for name, kind in _ARRAYS.items()}
    return Rollout(**saved)


SavedBatch = Annotated[SampledBatch, PlainValidator(_read), PlainSerializer(_write)]
"""A `SampledBatch` as a field of a pydantic model."""
