"""The steps of the two-stage schedule: pilot, gradient norms, plan, second stage, measured variance."""

import time
from collections.abc import Sequence
from dataclasses import replace

import numpy as np

from gvm_api import wire
from gvm_tasks.datatypes.prompt import Prompt
from gvm_tasks.datatypes.samples import Group, PlanFigures, SampledBatch, SamplingPlan
from gvm_trainer.engine.scoring import score_rollouts
from gvm_trainer.method.estimator.weighting import Strata
from gvm_trainer.method.schedules.base import Schedule
from gvm_trainer.method.schedules.two_stage.meter import predicted_variances, realised_variances, variance_coefficients
from gvm_trainer.method.schedules.two_stage.pilot import Pilot, main_budget, pilot_sizes


class TwoStage(Schedule):
    """Samples a pilot, and divides the rest of the budget by its acceptance rates and gradient norms."""

    async def plan(
        self, prompts: Sequence[Prompt], *, iteration: int, policy_version: int, num_pending: int = 0
    ) -> SamplingPlan:
        """See `Schedule.plan`."""
        assert not num_pending, "the stages need the learner, so no other iteration is open"
        begun, ids = time.perf_counter(), [prompt.id for prompt in prompts]
        with self.reporter.timed("pilot"):
            sizes = pilot_sizes(ids, await self.allocator.posterior(ids), self.spec.allocation)
            groups = await self._draw([Group(prompt=p) for p in prompts], sizes, "pilot", iteration)
        pilot_seconds = time.perf_counter() - begun
        with self.reporter.timed("grad_norms"):
            if accepted := [r for group in groups for r in group.rollouts if r.is_accepted]:
                groups, _ = await score_rollouts(self.collective, groups, accepted, with_norms=True)
        with self.reporter.timed("plan"):
            await self._report(groups, "pilot", iteration, policy_version)
            drawn = tuple(group.size("pilot") for group in groups)
            request = wire.PlanRequest(
                iteration=iteration,
                key="plan",
                policy_version=policy_version,
                prompt_ids=tuple(ids),
                budget=main_budget(drawn, self.spec.allocation),
                pooled_sizes=drawn if self.spec.pilot_reuse == "pooled" else (),
                gradient_source=self.spec.allocation.grad_norm.source,
            )
            plan = await self.allocator.plan(request)
            groups = groups_with_plan(groups, plan)
            figures = PlanFigures(
                policy=plan.policy,
                predicted_variance=predicted_variances(self.spec, groups),
                num_at_floor=plan.num_at_floor,
                num_at_cap=plan.num_at_cap,
            )
            await self.reporter.record_plan(iteration, figures, groups)
        return SamplingPlan(
            iteration=iteration,
            policy_version=policy_version,
            groups=groups,
            sizes=[group.planned_size for group in groups],
            figures=figures,
            sampling_seconds=pilot_seconds,
        )

    async def finish(self, batch: SampledBatch) -> SampledBatch:
        """See `Schedule.finish`."""
        with self.reporter.timed("score"):
            batch = await self._measure(batch)
            await self._report(batch.groups, "main", batch.iteration, batch.policy_version)
        return batch

    def strata(self, group: Group) -> Strata:
        """See `Pilot.strata`."""
        return Pilot.of(self.spec).strata(group)

    async def _measure(self, batch: SampledBatch) -> SampledBatch:
        """One pass for gradient norms and the variance of the gradient. Neither depends on rejected rollouts."""
        spec = self.spec
        chosen = [rollout for rollout in batch.rollouts if rollout.is_accepted]
        if not chosen:
            return batch
        coefficients = None
        if spec.allocation.measure_variance:
            generator = np.random.default_rng((spec.algorithm.seed, batch.iteration))
            coefficients = variance_coefficients(spec, batch.groups, chosen, generator=generator)
        groups, sums = await score_rollouts(
            self.collective, batch.groups, chosen, coefficients=coefficients, with_norms=True
        )
        return replace(batch, groups=groups, realised=None if coefficients is None else realised_variances(sums))


def groups_with_plan(groups: Sequence[Group], plan: wire.Plan) -> list[Group]:
    """Add each prompt's estimates and number of rollouts to its group."""
    columns = zip(plan.accept_rates, plan.grad_norms, plan.sample_sizes, strict=True)
    by_id = dict(zip(plan.prompt_ids, columns, strict=True))
    return [
        replace(group, accept_rate=accept_rate, grad_norm=grad_norm, planned_size=size)
        for group in groups
        for accept_rate, grad_norm, size in [by_id[group.prompt.id]]
    ]
