"""The default schedule: each prompt gets a stopping rule from the allocator, and all are sampled in one stream."""

import logging
from collections.abc import Sequence
from contextlib import nullcontext
from dataclasses import dataclass, field, replace
from pathlib import Path

import numpy as np

from gvm_api import wire
from gvm_api.cost import Prices, prices_of
from gvm_api.iteration import Decision
from gvm_trainer.allocation.forecasts import Forecaster, ReadsAll, ReadsWhatPays
from gvm_trainer.prompt import Prompt
from gvm_trainer.samples import Group, PlanFigures, SampledBatch, Variances
from gvm_trainer.schedules.base import SamplingPlan, Schedule
from gvm_trainer.schedules.requests import Requests

logger = logging.getLogger(__name__)


@dataclass(kw_only=True)
class Sequential(Schedule):
    """Samples by stopping rules, which come from earlier results and from the policy's view of the prompts."""

    _prices: Prices | None = field(default=None, init=False)
    """None unless the job economises its total cost."""
    _forecaster: Forecaster | None = field(default=None, init=False)
    """None unless the job predicts acceptance rates."""
    _tokens_read: int = field(default=0, init=False)

    def __post_init__(self) -> None:
        if self.spec.allocation.cost == "total":
            self._prices = prices_of(self.spec, self.collective.engine.policy.model.config.to_dict())
        if self.spec.predicts_accept_rates and self._prices is not None:
            self._forecaster = ReadsWhatPays(self.spec, self._prices, lambda: self.rejected_share())
        elif self.spec.predicts_accept_rates:
            self._forecaster = ReadsAll()

    async def plan(self, prompts: Sequence[Prompt], *, iteration: int, policy_version: int) -> SamplingPlan:
        """See `Schedule.plan`."""
        forecaster, self._tokens_read = self._forecaster, 0
        with self.reporter.timed("score") if forecaster else nullcontext():
            predicted = await forecaster.predict(prompts, self._read, iteration) if forecaster else None
        rates = () if predicted is None else tuple(predicted.tolist())
        with self.reporter.timed("plan"):
            answer = await self._rules(prompts, rates, iteration, policy_version)
        with self.reporter.timed("score") if forecaster else nullcontext():
            sampled = np.flatnonzero(answer.first_rounds).tolist()
            decisions = await forecaster.follow(sampled, self._read) if forecaster else {}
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
            tokens_predicted=self._tokens_read,
            decisions=decisions,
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
        """See `Schedule.finish`."""
        with self.reporter.timed("plan", shown_as="main"):
            await self.reporter.planned(batch.iteration, batch.plan, batch.groups)
            await self._report(batch.groups, "main", batch.iteration, batch.policy_version)
            fault = self._forecaster.learn(batch.groups) if self._forecaster else ""
        return _with_fault(batch, fault) if fault else batch

    def save(self, directory: Path) -> None:
        """See `Schedule.save`."""
        if self._forecaster:
            self._forecaster.save(directory)

    def load(self, directory: Path) -> None:
        """See `Schedule.load`."""
        if self._forecaster:
            self._forecaster.load(directory)

    async def _read(self, prompts: Sequence[Prompt]) -> np.ndarray:
        token_ids = [prompt.token_ids for prompt in prompts]
        self._tokens_read += sum(map(len, token_ids))
        features: np.ndarray = await self.collective.call(self.collective.engine.prompt_features, token_ids)
        return features

    def _costs(self, prompts: Sequence[Prompt]) -> wire.SampleCosts | None:
        if (prices := self._prices) is None:
            return None
        is_scored = self.spec.algorithm.old_logprobs == "learner"
        return wire.SampleCosts(
            prefilled=prices.prefilled,
            trained=prices.of(trained=1, prefilled=is_scored),
            prompt_tokens=tuple(len(prompt.token_ids) for prompt in prompts),
            rejected_share=self.rejected_share(),
            width=self._forecaster.width if self._forecaster else 1,
        )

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
            costs=self._costs(prompts),
            sources=[prompt.source for prompt in prompts],
        )
        rules = await self.allocator.rules(request)
        if rules.bound:
            logger.warning("iteration %d: %s", iteration, rules.bound)
        return rules


def _with_fault(batch: SampledBatch, fault: str) -> SampledBatch:
    """The batch with a record that the predictor starts again."""
    decided = batch.plan.decisions.get("predictor", Decision(value=len(batch.groups)))
    decision = decided.model_copy(update={"reason": f"the predictor starts again, because {fault}"})
    return replace(batch, plan=replace(batch.plan, decisions={**batch.plan.decisions, "predictor": decision}))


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
