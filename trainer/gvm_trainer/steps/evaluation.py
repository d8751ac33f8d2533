"""Held-out accuracy and mean reward, with the servers and the environment that training uses."""

import asyncio
import math
import statistics
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from fractions import Fraction

from gvm_api.iteration import EvaluationScore, IterationRecord
from gvm_api.spec import EvaluationDataset, JobSpec
from gvm_runs.figures.cadence import Cadence
from gvm_runs.figures.evaluations import SetResults
from gvm_runs.verdicts.early_stop import score_stop_message
from gvm_tasks.datatypes.samples import Group, Rollout
from gvm_tasks.environments.base import Environment
from gvm_tasks.prompts.prompt_set import PromptSet
from gvm_tasks.prompts.task_settings import possible_settings
from gvm_tasks.rewards.correctness import Correctness
from gvm_tasks.rewards.given_answers import common_answers
from gvm_tasks.rewards.watch import penalty_figures, unjudged_message
from gvm_trainer.method.schedules.sampling import sample_groups
from gvm_trainer.records.reporter import Reporter
from gvm_trainer.records.run_writer import Evaluation, Records
from gvm_trainer.rollouts.client import RolloutClient
from gvm_trainer.rollouts.messages import SamplingParams
from gvm_trainer.run_state import RunState


@dataclass(frozen=True, kw_only=True, slots=True)
class Evaluator:
    """Evaluates the policy that the servers have."""

    spec: JobSpec
    client: RolloutClient
    environment: Environment
    reporter: Reporter
    records: Records
    held_out: Mapping[str, PromptSet]
    correctness: Correctness
    code: str | None = None
    """See `EvaluationScore.code`."""

    async def run(self, iteration: int | None) -> dict[str, EvaluationScore]:
        """The scores of all held-out sets, by name. Their responses are recorded under `iteration`, if there is one."""
        with self.reporter.timed("evaluate"):
            evaluation = await self.measure("evaluate")
            if evaluation.groups and iteration is not None:
                await asyncio.to_thread(self.records.write_evaluation, iteration, evaluation.groups, evaluation.results)
        return evaluation.scores

    async def measure(self, stage: str) -> Evaluation:
        """Sample and judge all held-out sets, and record nothing. The progress is reported as that of `stage`."""
        datasets = self.spec.evaluation.datasets
        scores: dict[str, EvaluationScore] = {}
        sets: dict[str, list[Group]] = {}
        results: dict[str, SetResults] = {}

        def report(fraction: float) -> None:
            self.reporter.fraction(stage, (len(sets) + fraction) / len(datasets))

        for dataset in datasets:
            self.correctness.observe(rows := await self._sample(dataset, report))
            sets[dataset.name] = rows
        for dataset in datasets:  # a later set may show that a reward is no verdict
            rows = sets[dataset.name] = self.correctness.reported(sets[dataset.name])
            scores[dataset.name], results[dataset.name] = await asyncio.to_thread(self._summarise, dataset, rows)
        return Evaluation(scores, sets, results)

    def is_due(self, state: RunState) -> bool:
        """Whether the sets, if there are any, are evaluated after this iteration."""
        return Cadence.measured(self.spec, self.reporter.pacing).evaluates_after(state.iteration)

    def is_overdue(self, state: RunState) -> bool:
        """Whether the run was stopped between an iteration's updates and the end of its evaluation."""
        is_due = bool(self.spec.evaluation.datasets) and self.is_due(state)
        return is_due and all(line.iteration != state.iteration for line in state.evaluations)

    def has_other_set(self, state: RunState) -> bool:
        """Whether the first set or its limit has changed, and `Reevaluation` has not given a conclusive score."""
        if not (state.evaluations and self.spec.evaluation.datasets):
            return False
        name = self.spec.evaluation.datasets[0].name
        latest, record = state.evaluations[-1].scores.get(name), self.held_out[name].record
        return latest is not None and record is not None and latest.fingerprint not in (None, record.fingerprint)

    def early_stop_message(self, state: RunState) -> str:
        """Why `evaluation.stop` ends the run after this iteration. Empty if the run goes on."""
        if self.spec.evaluation.stop is None or not state.evaluations:
            return ""
        latest = state.evaluations[-1].scores.get(self.spec.evaluation.datasets[0].name)
        if self.has_other_set(state) or (latest and latest.code not in (None, self.code)):
            return ""  # there is no score yet that still counts
        return score_stop_message(self.spec, [*state.evaluations, IterationRecord(iteration=state.iteration)])

    def _summarise(self, dataset: EvaluationDataset, rows: Sequence[Group]) -> tuple[EvaluationScore, SetResults]:
        environment, parts = self.spec.environment, rows[0].prompt.rewards
        reads_rows = environment is not None and bool(environment.class_ or environment.agent)
        groups = merge_repeats(rows, reads_rows=reads_rows, id_field=dataset.id_field)
        result = score(groups, samples=dataset.samples, pass_at=dataset.pass_at)
        part = parts[0] if len(parts) == 1 < len(self.spec.reward.parts) else None
        prompts = self.held_out[dataset.name]
        set_fields = {
            "reward_part": part,
            "fingerprint": prompts.record and prompts.record.fingerprint,
            **({"code": self.code} if self.code else {}),
            "num_in_training": prompts.num_in_training if prompts.record else None,
            "num_too_long": prompts.num_dropped,
            "num_unanswered": prompts.num_unanswered,
        }
        deciding = (parts or self.spec.reward.deciding_first)[0]
        reward = next(candidate for candidate in self.spec.reward.resolved_parts if candidate.name == deciding)
        return result.model_copy(update=set_fields | common_answers(groups, reward)), by_prompt(groups)

    async def _sample(self, dataset: EvaluationDataset, on_progress: Callable[[float], None]) -> list[Group]:
        prompts = self.held_out[dataset.name].prompts  # tokenised when they are first read
        groups = await asyncio.to_thread(lambda: [Group(prompt=replace(each, is_evaluated=True)) for each in prompts])
        return await sample_groups(
            self.client,
            self.environment,
            groups,
            [dataset.samples] * len(groups),
            stage="main",
            seed=self.spec.algorithm.seed,
            on_progress=on_progress,
            sampling=SamplingParams(
                max_tokens=dataset.max_response_tokens or self.spec.rollout.max_response_tokens,
                temperature=dataset.temperature,
                top_p=dataset.top_p,
                top_k=dataset.top_k,
            ),
        )


def merge_repeats(rows: Sequence[Group], *, reads_rows: bool, id_field: str | None) -> list[Group]:
    """One group for each different prompt, under the ID of its first row.

    With `reads_rows`, an environment makes the task from the row, so its `possible_settings` must be equal too.
    """
    groups: dict[object, Group] = {}
    for row in rows:
        prompt = row.prompt
        columns = possible_settings(prompt.row, id_field) if reads_rows else {}
        key = (tuple(prompt.token_ids), tuple(image.digest for image in prompt.images), repr(columns))
        groups[key] = groups[key].with_rollouts(row.rollouts) if key in groups else row
    return list(groups.values())


def by_prompt(groups: Sequence[Group]) -> SetResults:
    """Each prompt's mean reward, and its accuracy if the reward says which responses are correct."""
    has_verdicts = all(r.outcome != "scored" for group in groups for r in group.rollouts)
    accuracies = {group.prompt.id: group.num_accepted / len(group.rollouts) for group in groups if has_verdicts}
    judged = [r.reward for group in groups for r in group.rollouts if r.reward is not None]
    if not judged:
        return SetResults(accuracies=accuracies)
    # Leaving out a response that could not be judged would favour a model whose bad responses time out.
    worst = min(0.0, *judged)
    rewards = {
        group.prompt.id: statistics.fmean(worst if r.reward is None else r.reward for r in group.rollouts)
        for group in groups
    }
    return SetResults(accuracies=accuracies, rewards=rewards)


def score(groups: Sequence[Group], *, samples: int, pass_at: Sequence[int] = ()) -> EvaluationScore:
    """Results of judged groups of different prompts, which have `samples` samples for each of their rows."""
    rollouts = [rollout for group in groups for rollout in group.rollouts]
    num_tokens = sum(r.num_generated for r in rollouts)
    results = by_prompt(groups)
    accuracies, reward = list(results.accuracies.values()), results.reward_estimate()
    # Exact fractions, so that equally many accepted responses are a tie.
    accuracy = float(statistics.mean(Fraction(group.num_accepted, len(group.rollouts)) for group in groups))
    reward_mean = statistics.fmean(results.rewards.values()) if results.rewards else None
    cut_off_wrong = _mean_share(groups, lambda r: r.finish_reason == "length" and not r.is_accepted)
    return EvaluationScore(
        accuracy=accuracy if accuracies else None,
        reward_mean=accuracy if results.rewards == results.accuracies else reward_mean,
        reward_interval=(reward.low, reward.high) if reward else None,
        standard_error=statistics.stdev(accuracies) / math.sqrt(len(groups)) if len(accuracies) > 1 else None,
        pass_at={str(k): statistics.fmean(_passes(group, k) for group in groups) for k in sorted(pass_at)} or None,
        num_prompts=len(groups),
        num_rows=len(rollouts) // samples,
        samples=samples,
        num_unjudged=sum(not r.is_judged for r in rollouts),
        num_timeouts=sum(r.outcome == "timeout" for r in rollouts),
        num_errors=sum(r.outcome == "error" for r in rollouts),
        unjudged_message=unjudged_message(rollouts),
        response_tokens_mean=num_tokens / len(rollouts),
        tokens_prompt=sum(len(group.prompt.token_ids) * len(group.rollouts) for group in groups) // samples,
        tokens_generated=num_tokens,
        cut_off_fraction=_mean_share(groups, lambda r: r.finish_reason == "length"),
        cut_off_wrong_fraction=cut_off_wrong if accuracies else None,
        **penalty_figures(rollouts),
    )


def _mean_share(groups: Sequence[Group], counts: Callable[[Rollout], bool]) -> float:
    return statistics.fmean(statistics.fmean(map(counts, group.rollouts)) for group in groups)


def _passes(group: Group, k: int) -> float:
    """Unbiased pass@k: the fraction of all subsets of k rollouts that contain an accepted one (Chen et al., 2021)."""
    num = len(group.rollouts)
    return 1 - math.comb(num - group.num_accepted, k) / math.comb(num, k)
