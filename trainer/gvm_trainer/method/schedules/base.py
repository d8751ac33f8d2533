"""The interface of a schedule, and the sampling that all of them share.

An iteration's rollouts are drawn in three parts, so that the learner can train during the second: `plan` may use the
learner and the allocator, `sample` needs only servers and reward, and `finish` reports the results.
"""

import time
from abc import ABC, abstractmethod
from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from typing import Any

import numpy as np

from gvm_api import wire
from gvm_api.spec import JobSpec
from gvm_tasks.datatypes.prompt import Prompt
from gvm_tasks.datatypes.samples import Group, Rollout, SampledBatch, SamplingPlan, Stage
from gvm_tasks.environments.base import Environment
from gvm_tasks.prompts.anticipation import Anticipated
from gvm_trainer.allocation.client import AllocatorClient
from gvm_trainer.allocation.known_rates import KnownRates
from gvm_trainer.engine.collective import Collective
from gvm_trainer.method.estimator.weighting import Strata, single_stratum
from gvm_trainer.method.schedules.requests import Requests
from gvm_trainer.method.schedules.sampling import sample_groups, sample_seed
from gvm_trainer.records.reporter import Reporter
from gvm_trainer.rollouts.client import RolloutClient


@dataclass(kw_only=True)
class Schedule(ABC):
    """Decides how often the prompts of an iteration are sampled, draws the rollouts, and tells the allocator."""

    spec: JobSpec
    client: RolloutClient
    environment: Environment
    allocator: AllocatorClient
    collective: Collective
    reporter: Reporter
    known_rates: KnownRates | None = None
    _drawing: set[int] = field(default_factory=set, init=False)

    def anticipated(self) -> list[Anticipated[Any]]:
        """The functions of a later plan's prompts that need no results, and so can be computed ahead."""
        return []

    @abstractmethod
    async def plan(
        self, prompts: Sequence[Prompt], *, iteration: int, policy_version: int, num_pending: int = 0
    ) -> SamplingPlan:
        """Decide how the policy of `policy_version` samples the prompts. See `wire.RulesRequest.num_pending`."""

    async def sample(self, plan: SamplingPlan) -> SampledBatch:
        """Draw the planned rollouts."""
        begun = time.perf_counter()
        groups = await self._draw(plan.groups, plan.sizes, "main", plan.iteration)
        return SampledBatch(
            iteration=plan.iteration,
            policy_version=plan.policy_version,
            groups=[replace(g, planned_size=g.size("main")) if g.rollouts or g.planned_size else g for g in groups],
            plan=plan.figures,
            sampling_seconds=plan.sampling_seconds + time.perf_counter() - begun,
        )

    @abstractmethod
    async def finish(self, batch: SampledBatch) -> SampledBatch:
        """Learn from the results of the oldest open plan, for the next ones. Returns the batch to train on."""

    def strata(self, group: Group) -> Strata:
        """See `Estimator.strata`."""
        return single_stratum(group)

    async def _draw(self, groups: list[Group], sizes: Sequence[int], stage: Stage, iteration: int) -> list[Group]:
        if not any(sizes):
            return groups

        def show(fraction: float) -> None:
            if iteration == min(self._drawing):  # the learner waits for the oldest
                self.reporter.fraction(stage, fraction)

        seed = sample_seed(self.spec.algorithm.seed, iteration, stage)
        self._drawing.add(iteration)
        try:
            return await sample_groups(
                self.client, self.environment, groups, sizes, stage=stage, seed=seed, on_progress=show
            )
        finally:
            self._drawing.remove(iteration)

    async def _report(self, groups: Sequence[Group], stage: Stage, iteration: int, policy_version: int) -> None:
        """Enter the results of a stage in the allocator's ledger."""
        if stage_outcomes := outcomes(groups, stage, self.known_rates):
            await self.allocator.observe(Requests(self.spec, iteration, policy_version).observe(stage, stage_outcomes))


def outcomes(groups: Sequence[Group], stage: Stage, known: KnownRates | None = None) -> tuple[wire.PromptOutcome, ...]:
    """The results of a stage for the ledger, one entry per sampled prompt."""
    sampled = [(group, rollouts) for group in groups if (rollouts := group.of_stage(stage))]
    accepted, samples = (
        known.results_for([group.prompt.id for group, _ in sampled]) if known else np.zeros((2, len(sampled)))
    )
    return tuple(_outcome(*pair, k, n) for pair, k, n in zip(sampled, accepted.tolist(), samples.tolist(), strict=True))


def _outcome(
    group: Group, rollouts: Sequence[Rollout], known_accepted: float, known_samples: float
) -> wire.PromptOutcome:
    norms = [r.score.grad_norm for r in rollouts if r.is_accepted and r.score is not None]
    num_accepted = sum(r.is_accepted for r in rollouts)
    return wire.PromptOutcome(
        id=group.prompt.id,
        num_samples=len(rollouts),
        num_accepted=num_accepted,
        num_better=None if group.num_better == num_accepted else group.num_better,
        num_unjudged=sum(not r.is_judged for r in rollouts),
        num_tokens=sum(r.num_generated for r in rollouts),
        grad_norms=tuple(norm for norm in norms if norm is not None),
        predicted_rate=group.predicted_rate,
        predicted_disagreement=group.predicted_disagreement,
        source=group.prompt.source,
        known_accepted=known_accepted,
        known_samples=known_samples,
    )
