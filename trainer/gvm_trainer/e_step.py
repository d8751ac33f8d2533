"""Sampling in one iteration, with either schedule. All results go to the allocator.

With the sequential schedule: stopping rules, then one stream of samples, in three parts so that the learner can train
during the second. `prepare` needs the learner and the allocator, `sample` only servers and verifiers, and `observe`
updates the allocator and the predictor. With the two-stage schedule: pilot, gradient norms, plan, second stage.
"""

import asyncio
import logging
import time
from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from functools import partial

import numpy as np

from gvm_api import wire
from gvm_api.iteration import EvaluationScore
from gvm_api.spec import JobSpec
from gvm_api.stopping import StoppingRule
from gvm_trainer import allocation, budgets
from gvm_trainer.allocation import AllocatorClient
from gvm_trainer.engine.collective import Collective
from gvm_trainer.engine.scoring import scored
from gvm_trainer.estimator.choice import (
    needs_grad_norms,
    predicted_variances,
    realised_variances,
    variance_coefficients,
)
from gvm_trainer.estimator.predictor import Predictor
from gvm_trainer.estimator.variance import Variances
from gvm_trainer.estimator.weighting import trained_on
from gvm_trainer.gathered import Gathered, PlanFigures
from gvm_trainer.records.reporter import Reporter
from gvm_trainer.records.run_directory import Records
from gvm_trainer.records.stopwatch import Stopwatch
from gvm_trainer.rewards import Verifier
from gvm_trainer.rollouts.client import RolloutClient
from gvm_trainer.rollouts.sampling import sample_by_rules, sample_seed
from gvm_trainer.samples import Group, Prompt, Stage

logger = logging.getLogger(__name__)


@dataclass(frozen=True, kw_only=True, slots=True)
class Ruled:
    """An iteration's prompts with their stopping rules. Sampling them needs only servers and verifiers."""

    iteration: int
    policy_version: int
    groups: list[Group]
    rules: wire.Rules
    features: np.ndarray | None
    """Hidden states of the prompts, see `Engine.prompt_features`; None if acceptance rates are not predicted."""


@dataclass(frozen=True, kw_only=True, slots=True)
class EStep:
    """Draws and judges an iteration's samples."""

    spec: JobSpec
    client: RolloutClient
    verifier: Verifier
    allocator: AllocatorClient
    collective: Collective
    records: Records
    reporter: Reporter
    predictor: Predictor = field(default_factory=Predictor)
    """Part of every checkpoint; unused unless `spec.predicts_accept_rates`."""
    first_score: EvaluationScore = field(default_factory=EvaluationScore)
    """Result of the initial policy on held-out prompts; empty in a resumed run. Until there are results, the training
    prompts are expected to be as hard, because a weak policy would otherwise draw twice as many samples as it may."""

    async def run(
        self, block: Sequence[Prompt], *, iteration: int, policy_version: int, seconds: Stopwatch
    ) -> Gathered:
        """Sample the given prompts with the policy of `policy_version`."""
        if self.spec.allocation.schedule == "two_stage":
            groups = [Group(prompt=prompt) for prompt in block]
            return await self._in_stages(groups, iteration, policy_version, seconds)
        ruled = await self.prepare(block, iteration=iteration, policy_version=policy_version, seconds=seconds)
        self.reporter.stage("main")
        with seconds.of("main"):
            gathered = await self.sample(ruled)
        await self.observe(ruled, gathered, seconds=seconds)
        return gathered

    async def prepare(
        self, block: Sequence[Prompt], *, iteration: int, policy_version: int, seconds: Stopwatch
    ) -> Ruled:
        """Get stopping rules, from earlier results and from the current policy's view of the prompts."""
        with seconds.of("score"):
            groups, features = await self._predict([Group(prompt=prompt) for prompt in block])
        with seconds.of("plan"):
            rules = await self._rules(groups, iteration, policy_version)
        return Ruled(
            iteration=iteration,
            policy_version=policy_version,
            groups=allocation.ruled(groups, rules),
            rules=rules,
            features=features,
        )

    async def sample(self, ruled: Ruled) -> Gathered:
        """Draw and judge samples by the stopping rules."""
        begun, rules = time.perf_counter(), ruled.rules
        groups = await self._sample(
            ruled.groups,
            [rules.rule(at) for at in range(len(ruled.groups))],
            "main",
            ruled.iteration,
            expected_sizes=rules.expected_sizes,
        )
        return Gathered(
            iteration=ruled.iteration,
            policy_version=ruled.policy_version,
            groups=[replace(group, planned_size=group.size("main")) for group in groups],
            plan=PlanFigures.of_rules(rules),
            sampling_seconds=time.perf_counter() - begun,
        )

    async def observe(self, ruled: Ruled, gathered: Gathered, *, seconds: Stopwatch) -> None:
        """Report the results to the allocator and the predictor, for the next stopping rules."""
        with seconds.of("plan"):
            await asyncio.to_thread(self.records.write_plan, gathered.iteration, gathered.plan, gathered.groups)
            self.reporter.planned(gathered.groups)
            await self._observe(gathered.groups, "main", gathered.iteration, gathered.policy_version)
            self._learn(gathered.groups, ruled.features)

    async def _in_stages(
        self, groups: list[Group], iteration: int, policy_version: int, seconds: Stopwatch
    ) -> Gathered:
        ids = [group.prompt.id for group in groups]
        self.reporter.stage("pilot")
        with seconds.of("pilot"):
            known = await self.allocator.posterior(ids)
            pilot_sizes = budgets.pilot_sizes(ids, known, self.spec.allocation)
            groups = await self._sample(groups, fixed_rules(pilot_sizes), "pilot", iteration)
        self.reporter.stage("grad_norms")
        with seconds.of("grad_norms"):
            if accepted := [s for group in groups for s in group.samples if s.is_accepted]:
                groups, _ = await scored(self.collective, groups, accepted, with_norms=True)
        with seconds.of("plan"):
            await self._observe(groups, "pilot", iteration, policy_version)
            plan = await self._plan(groups, iteration, policy_version)
            groups = allocation.planned(groups, plan)
            figures = PlanFigures.of_plan(plan, predicted_variances(self.spec, groups))
            await asyncio.to_thread(self.records.write_plan, iteration, figures, groups)
            self.reporter.planned(groups)
        self.reporter.stage("main")
        with seconds.of("main"):
            sizes = [group.planned_size for group in groups]
            groups = await self._sample(groups, fixed_rules(sizes), "main", iteration)
        with seconds.of("score"):
            groups, realised = await self._measure(groups, iteration)
            await self._observe(groups, "main", iteration, policy_version)
        spent = seconds.read()
        return Gathered(
            iteration=iteration,
            policy_version=policy_version,
            groups=groups,
            plan=figures,
            sampling_seconds=spent["pilot"] + spent["main"],
            realised=realised,
        )

    async def _predict(self, groups: list[Group]) -> tuple[list[Group], np.ndarray | None]:
        """Hidden states of the prompts, and acceptance rates predicted from them.

        There are no predictions before the first results.
        """
        if not self.spec.predicts_accept_rates:
            return groups, None
        self.reporter.stage("score")
        prompts = [group.prompt.token_ids for group in groups]
        features = await self.collective.call(self.collective.engine.prompt_features, prompts)
        rates = self.predictor.predict(features)
        if rates is not None:
            groups = [replace(g, predicted_rate=rate) for g, rate in zip(groups, rates.tolist(), strict=True)]
        return groups, features

    def _learn(self, groups: Sequence[Group], features: np.ndarray | None) -> None:
        """Learn from the results of first rounds, for the next predictions."""
        if features is not None:
            judged = np.array([sum(s.is_judged for s in group.opening) for group in groups])
            accepted = np.array([sum(s.is_accepted for s in group.opening) for group in groups])
            self.predictor.observe(features, judged, accepted)

    async def _sample(
        self,
        groups: list[Group],
        rules: Sequence[StoppingRule],
        stage: Stage,
        iteration: int,
        *,
        expected_sizes: Sequence[float] = (),
    ) -> list[Group]:
        if not any(rule.first_round for rule in rules):
            return groups
        return await sample_by_rules(
            self.client,
            self.verifier,
            groups,
            rules,
            expected_sizes=expected_sizes,
            stage=stage,
            seed=sample_seed(self.spec.algorithm.seed, iteration, stage),
            on_progress=partial(self.reporter.fraction, stage),
        )

    async def _observe(self, groups: Sequence[Group], stage: Stage, iteration: int, policy_version: int) -> None:
        outcomes = allocation.outcomes(groups, stage)
        if outcomes:
            await self.allocator.observe(
                wire.ObserveRequest(
                    iteration=iteration, key=stage, stage=stage, policy_version=policy_version, outcomes=outcomes
                )
            )

    async def _rules(self, groups: Sequence[Group], iteration: int, policy_version: int) -> wire.Rules:
        self.reporter.stage("plan")
        longest = self.spec.rollout.max_response_tokens
        rules = await self.allocator.rules(
            wire.RulesRequest(
                iteration=iteration,
                key="rules",
                policy_version=policy_version,
                prompt_ids=tuple(group.prompt.id for group in groups),
                budget=budgets.block_budget(len(groups), self.spec.allocation),
                family=self.spec.algorithm.family,
                seed=self.spec.algorithm.seed,
                predicted_rates=tuple(g.predicted_rate for g in groups if g.predicted_rate is not None),
                expected_rate=self.first_score.accuracy,
                response_tokens=min(self.first_score.response_tokens_mean or longest / 2, longest),
            )
        )
        if rules.bound:
            logger.warning("iteration %d: %s", iteration, rules.bound)
        return rules

    async def _plan(self, groups: Sequence[Group], iteration: int, policy_version: int) -> wire.Plan:
        self.reporter.stage("plan")
        return await self.allocator.plan(
            wire.PlanRequest(
                iteration=iteration,
                key="plan",
                policy_version=policy_version,
                prompt_ids=tuple(group.prompt.id for group in groups),
                budget=budgets.main_budget([group.size("pilot") for group in groups], self.spec.allocation),
                pooled_sizes=tuple(g.size("pilot") for g in groups) if self.spec.pilot_reuse == "pooled" else (),
                gradient_source=self.spec.allocation.grad_norm.source,
            )
        )

    async def _measure(self, groups: list[Group], iteration: int) -> tuple[list[Group], Variances | None]:
        """One pass over all training samples: gradient norms, old log-probabilities, variance of the gradient."""
        spec = self.spec
        chosen = trained_on(groups, spec.algorithm.name)
        if not chosen or not needs_grad_norms(spec.allocation):
            return groups, None
        self.reporter.stage("score")
        coefficients = None
        if spec.allocation.measure_variance:
            generator = np.random.default_rng((spec.algorithm.seed, iteration))
            coefficients = variance_coefficients(spec, groups, chosen, generator=generator)
        groups, sums = await scored(self.collective, groups, chosen, coefficients=coefficients, with_norms=True)
        return groups, None if coefficients is None else realised_variances(sums)


def fixed_rules(sizes: Sequence[int]) -> list[StoppingRule]:
    """Rules that draw the given numbers of samples, whatever their results."""
    return [StoppingRule(looks=(size,) if size else ()) for size in sizes]
