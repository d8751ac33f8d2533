"""The optional parts of the sequential schedule, and the settings through which they influence an iteration."""

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any, Protocol

from gvm_api import wire
from gvm_api.iteration import Decision
from gvm_tasks.datatypes.prompt import Prompt
from gvm_tasks.datatypes.samples import Group, SampledBatch
from gvm_tasks.prompts.anticipation import Anticipated
from gvm_trainer.checkpoints.parts import Part
from gvm_trainer.method.schedules.base import SamplingPlan


@dataclass(frozen=True, kw_only=True, slots=True)
class SamplingSettings:
    """What the learner tells the allocator about an iteration, besides its prompts. See `wire.RulesRequest`."""

    focus: float = 0.0
    """0 under other policies than gvm_auto."""
    width: int = 1
    """How many samples to ask for where the policy would draw a single one."""
    costs: wire.SampleCosts | None = None
    predicted_rates: Sequence[float] = ()
    predicted_disagreements: Sequence[float] = ()
    decisions: dict[str, Decision] = field(default_factory=dict)
    """The decisions behind these settings, for the iteration's record."""


class Tuning(Protocol):
    """Chooses the width by what samples cost."""

    def anticipated(self) -> list[Anticipated[Any]]:
        """See `Schedule.anticipated`."""

    def for_sampling(self, num_prompts: int) -> SamplingSettings:
        """The settings that follow from the iterations so far."""

    def costs(self, width: int) -> wire.SampleCosts:
        """The sample costs to send to the allocator."""

    def observe_samples(self, groups: Sequence[Group]) -> None:
        """Learn from an iteration's samples."""


class Prediction(Part, Protocol):
    """Predicts the results of prompts. Each iteration calls the methods in this order."""

    def anticipated(self) -> list[Anticipated[Any]]:
        """See `Schedule.anticipated`."""

    async def predict(self, prompts: Sequence[Prompt], settings: SamplingSettings, iteration: int) -> SamplingSettings:
        """The settings with the predictions."""

    async def follow(self, plan: SamplingPlan) -> SamplingPlan:
        """The plan with what the predictions have cost."""

    def forget(self) -> None:
        """Drop what earlier iterations have taught. Only called if their results have turned out to be misleading."""

    async def learn(self, batch: SampledBatch) -> SampledBatch:
        """Learn from the results. Returns the batch with any remark for the iteration's record."""
