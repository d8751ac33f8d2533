"""The default schedule: each prompt gets a stopping rule from the allocator, and all are sampled in one stream."""

import logging
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path

import numpy as np

from gvm_api import wire
from gvm_trainer.allocation.predictor import Predictor
from gvm_trainer.prompt import Prompt
from gvm_trainer.samples import Group, PlanFigures, SampledBatch, Variances
from gvm_trainer.schedules.base import SamplingPlan, Schedule
from gvm_trainer.schedules.requests import Requests

logger = logging.getLogger(__name__)


@dataclass(kw_only=True)
class Sequential(Schedule):
    """Samples by stopping rules, which come from earlier results and from the policy's view of the prompts."""

    predictor: Predictor = field(default_factory=Predictor)
    """Unused unless `spec.predicts_accept_rates`."""
    _features: np.ndarray | None = field(default=None, init=False)
    """Hidden states of the last plan's prompts, see `Engine.prompt_features`."""

    async def plan(self, prompts: Sequence[Prompt], *, iteration: int, policy_version: int) -> SamplingPlan:
        """See `Schedule.plan`."""
        rates = await self._predict(prompts)
        with self.reporter.timed("plan"):
            answer = await self._rules(prompts, rates, iteration, policy_version)
        rules = [answer.rule(at) for at in range(len(prompts))]
        figures = PlanFigures(
            policy=answer.policy,
            predicted_error=Variances(plan=answer.predicted_error, uniform=answer.predicted_error_uniform),
            num_at_cap=sum(rule.max_samples >= answer.max_samples for rule in rules),
            price=answer.price,
            gradient_noise=answer.gradient_noise,
            num_explored=answer.num_explored,
            prior=answer.prior,
            prior_strength=answer.prior_strength,
        )
        return SamplingPlan(
            iteration=iteration,
            policy_version=policy_version,
            groups=ruled(prompts, answer, rates),
            rules=rules,
            expected_sizes=answer.expected_sizes,
            figures=figures,
        )

    async def finish(self, batch: SampledBatch) -> SampledBatch:
        """See `Schedule.finish`. The predictor only learns from first rounds, see `Group.first_round`."""
        with self.reporter.timed("plan", shown_as="main"):
            await self.reporter.planned(batch.iteration, batch.plan, batch.groups)
            await self._report(batch.groups, "main", batch.iteration, batch.policy_version)
            if self._features is not None:
                judged = np.array([sum(r.is_judged for r in group.first_round) for group in batch.groups])
                accepted = np.array([sum(r.is_accepted for r in group.first_round) for group in batch.groups])
                self.predictor.observe(self._features, judged, accepted)
        return batch

    def save(self, directory: Path) -> None:
        """See `Schedule.save`."""
        if self.spec.predicts_accept_rates:
            self.predictor.save(directory)

    def load(self, directory: Path) -> None:
        """See `Schedule.load`."""
        self.predictor.load(directory)

    async def _predict(self, prompts: Sequence[Prompt]) -> tuple[float, ...]:
        """Acceptance rates from the prompts' hidden states. Empty if they are unused, and before the first results."""
        if not self.spec.predicts_accept_rates:
            return ()
        with self.reporter.timed("score"):
            token_ids = [prompt.token_ids for prompt in prompts]
            self._features = features = await self.collective.call(self.collective.engine.prompt_features, token_ids)
            rates = self.predictor.predict(features)
        return () if rates is None else tuple(rates.tolist())

    async def _rules(
        self, prompts: Sequence[Prompt], rates: tuple[float, ...], iteration: int, policy_version: int
    ) -> wire.Rules:
        longest = self.spec.rollout.max_response_tokens
        request = Requests(self.spec, iteration, policy_version).rules(
            [prompt.id for prompt in prompts],
            seed=self.spec.algorithm.seed,
            predicted_rates=rates,
            expected_rate=self.first_score.accuracy,
            response_tokens=min(self.first_score.response_tokens_mean or longest / 2, longest),
        )
        rules = await self.allocator.rules(request)
        if rules.bound:
            logger.warning("iteration %d: %s", iteration, rules.bound)
        return rules


def ruled(prompts: Sequence[Prompt], rules: wire.Rules, predicted_rates: Sequence[float] = ()) -> list[Group]:
    """The prompts with their estimates and stopping rules. The rule is None if sizes are fixed beforehand."""
    assert [prompt.id for prompt in prompts] == list(rules.prompt_ids), "rules come in the order asked for"
    return [
        Group(
            prompt=prompt,
            predicted_rate=predicted_rates[at] if predicted_rates else None,
            accept_rate=rules.accept_rates[at],
            grad_norm=rules.grad_norms[at],
            rule=None if rules.is_settled else rules.rule(at),
            needs_both_verdicts=rules.needs_both_verdicts,
        )
        for at, prompt in enumerate(prompts)
    ]
