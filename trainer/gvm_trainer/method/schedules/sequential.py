"""The default schedule: the allocator gives each prompt a number of samples, and all are drawn in one stream."""

import logging
from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Any

from gvm_api import wire
from gvm_tasks.datatypes.prompt import Prompt
from gvm_tasks.datatypes.samples import Group, PlanFigures, SampledBatch, SamplingPlan
from gvm_tasks.prompts.anticipation import Anticipated
from gvm_trainer.method.predictor.prediction import BudgetedPrediction
from gvm_trainer.method.schedules.base import Schedule
from gvm_trainer.method.schedules.requests import Requests
from gvm_trainer.method.selection.focus import Focus
from gvm_trainer.method.selection.reward_spread import JudgedGroup, RewardSpread
from gvm_trainer.method.tuning.tuner import Tuner

logger = logging.getLogger(__name__)


@dataclass(kw_only=True)
class Sequential(Schedule):
    """Samples by the allocator's rules, in one stage. This is the schedule of every policy but gvm_paper."""

    focus: Focus
    spread: RewardSpread | None = None
    """The range of recent rewards. Only set if prompts are chosen for the differences between their rewards."""
    tuner: Tuner | None = None
    predictor: BudgetedPrediction | None = None

    def anticipated(self) -> list[Anticipated[Any]]:
        """See `Schedule.anticipated`."""
        return [each for part in (self.predictor, self.tuner) if part is not None for each in part.anticipated()]

    async def plan(
        self, prompts: Sequence[Prompt], *, iteration: int, policy_version: int, num_pending: int = 0
    ) -> SamplingPlan:
        """See `Schedule.plan`."""
        ids, focus = [prompt.id for prompt in prompts], 0.0
        group_size, decisions = self.tuner.for_sampling(len(prompts)) if self.tuner else (1, {})
        if self.spec.allocation.selects:
            focus = self.focus.value
            decisions |= {"focus": decision} if (decision := self.focus.decide()) else {}
        rates, disagreements = (
            await self.predictor.predict(prompts, group_size, iteration) if self.predictor else ([], [])
        )
        with self.reporter.timed("plan"):
            request = Requests(self.spec, iteration, policy_version, num_pending).rules(
                ids,
                seed=self.spec.algorithm.seed,
                predicted_rates=rates,
                predicted_disagreements=disagreements,
                costs=None if self.tuner is None else self.tuner.costs(group_size),
                sources=[prompt.source for prompt in prompts],
                focus=focus,
                known=self.known_rates.results_for(ids) if self.known_rates else ((), ()),
            )
            answer = await self.allocator.rules(request)
        if answer.bound:
            logger.warning("iteration %d: %s", iteration, answer.bound)
        plan = SamplingPlan(
            iteration=iteration,
            policy_version=policy_version,
            groups=groups_with_rules(prompts, answer, rates, disagreements),
            sizes=answer.first_rounds,
            figures=PlanFigures(
                policy=answer.policy,
                num_explored=answer.num_explored,
                prior=answer.prior,
                prior_strength=answer.prior_strength,
                width=group_size,
                focus=focus,
                decisions=decisions,
            ),
        )
        return plan if self.predictor is None else await self.predictor.follow(plan)

    async def finish(self, batch: SampledBatch) -> SampledBatch:
        """See `Schedule.finish`."""
        with self.reporter.timed("plan", shown_as="main"):
            batch = self._with_spreads(batch)
            await self.reporter.record_plan(batch.iteration, batch.plan, batch.groups)
            await self._report(batch.groups, "main", batch.iteration, batch.policy_version)
            self.focus.observe(batch.groups)
            if self.tuner is not None:
                self.tuner.observe_samples(batch.groups)
        if self.predictor is not None:
            await self.predictor.learn(batch)
        return batch

    def _with_spreads(self, batch: SampledBatch) -> SampledBatch:
        if self.spread is None:
            return batch
        sampled = {at: group for at, group in enumerate(batch.groups) if group.rollouts}
        spreads = self.spread.measure([_judged(group) for group in sampled.values()])
        groups = list(batch.groups)
        for (at, group), (num_better, is_useful) in zip(sampled.items(), spreads, strict=True):
            groups[at] = replace(group, is_useful=is_useful if len(group.rollouts) > 1 else None, num_better=num_better)
        if self.spread.has_widened and self.predictor is not None:
            self.predictor.forget(batch)
        return replace(batch, groups=groups)


def _judged(group: Group) -> JudgedGroup:
    judged = [rollout for rollout in group.rollouts if rollout.is_judged]
    return JudgedGroup(
        group.rewards, [r.is_accepted for r in judged], [r.is_penalised for r in judged], group.prompt.source
    )


def groups_with_rules(
    prompts: Sequence[Prompt],
    rules: wire.Rules,
    predicted_rates: Sequence[float] = (),
    predicted_disagreements: Sequence[float] = (),
) -> list[Group]:
    """The prompts with their estimates."""
    assert [prompt.id for prompt in prompts] == list(rules.prompt_ids), "rules come in the order asked for"
    return [
        Group(
            prompt=prompt,
            predicted_rate=predicted_rates[at] if predicted_rates else None,
            predicted_disagreement=predicted_disagreements[at] if predicted_disagreements else None,
            chance=rules.chances[at] if rules.chances else None,
            accept_rate=rules.accept_rates[at],
        )
        for at, prompt in enumerate(prompts)
    ]
