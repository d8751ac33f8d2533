"""Held-out accuracy, greedy or as a mean over k samples, with the servers and the environment that training uses."""

import asyncio
import math
import statistics
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass

from gvm_api.iteration import EvaluationScore
from gvm_api.spec import EvaluationDataset, JobSpec
from gvm_api.stopping import StoppingRule
from gvm_trainer.environments.base import Environment
from gvm_trainer.prompts.prompt_set import PromptSet
from gvm_trainer.records.reporter import Reporter
from gvm_trainer.records.run_directory import Records
from gvm_trainer.rewards.watch import unjudged_message
from gvm_trainer.rollouts.client import RolloutClient
from gvm_trainer.rollouts.messages import SamplingParams
from gvm_trainer.samples import Group
from gvm_trainer.schedules.sampling import sample_by_rules


@dataclass(frozen=True, kw_only=True, slots=True)
class Evaluator:
    """Evaluates the policy that the servers have."""

    spec: JobSpec
    client: RolloutClient
    environment: Environment
    reporter: Reporter
    records: Records
    held_out: Mapping[str, PromptSet]

    async def run(self, iteration: int) -> dict[str, EvaluationScore]:
        """The scores of all held-out sets, by name. Their responses are recorded as those after `iteration`."""
        datasets = self.spec.evaluation.datasets
        scores: dict[str, EvaluationScore] = {}
        sets: dict[str, list[Group]] = {}

        def report(fraction: float) -> None:
            self.reporter.fraction("evaluate", (len(scores) + fraction) / len(datasets))

        with self.reporter.timed("evaluate"):
            for dataset in datasets:
                groups = sets[dataset.name] = await self._sample(dataset, report)
                scores[dataset.name] = score(groups, samples=dataset.samples, pass_at=dataset.pass_at)
            if sets:
                await asyncio.to_thread(self.records.write_evaluation, iteration, sets)
        return scores

    async def _sample(self, dataset: EvaluationDataset, on_progress: Callable[[float], None]) -> list[Group]:
        prompts = self.held_out[dataset.name].prompts  # tokenised when they are first read
        groups = await asyncio.to_thread(lambda: [Group(prompt=prompt) for prompt in prompts])
        return await sample_by_rules(
            self.client,
            self.environment,
            groups,
            [StoppingRule(looks=(dataset.samples,))] * len(groups),
            stage="main",
            seed=self.spec.algorithm.seed,
            on_progress=on_progress,
            sampling=SamplingParams(
                max_tokens=dataset.max_response_tokens or self.spec.rollout.max_response_tokens,
                temperature=dataset.temperature,
                top_p=dataset.top_p,
            ),
        )


def score(groups: Sequence[Group], *, samples: int, pass_at: Sequence[int] = ()) -> EvaluationScore:
    """Results of judged groups with k samples each."""
    flat = [rollout for group in groups for rollout in group.rollouts]
    num_tokens = sum(r.num_generated for r in flat)
    accuracies = [group.num_accepted / len(group.rollouts) for group in groups]
    return EvaluationScore(
        accuracy=sum(r.is_accepted for r in flat) / len(flat),
        standard_error=statistics.stdev(accuracies) / math.sqrt(len(groups)) if len(groups) > 1 else None,
        pass_at={str(k): statistics.fmean(_passes(group, k) for group in groups) for k in sorted(pass_at)} or None,
        num_prompts=len(groups),
        samples=samples,
        num_unjudged=sum(not r.is_judged for r in flat),
        num_timeouts=sum(r.outcome == "timeout" for r in flat),
        num_errors=sum(r.outcome == "error" for r in flat),
        unjudged_message=unjudged_message(flat),
        response_tokens_mean=num_tokens / len(flat),
        tokens_prompt=sum(len(group.prompt.token_ids) for group in groups),
        tokens_generated=num_tokens,
    )


def _passes(group: Group, k: int) -> float:
    """The share of all choices of k rollouts that contain an accepted one: pass@k without bias (Chen et al., 2021)."""
    num = len(group.rollouts)
    return 1 - math.comb(num - group.num_accepted, k) / math.comb(num, k)
