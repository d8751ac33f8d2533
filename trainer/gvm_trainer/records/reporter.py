"""Reports the run's progress to the allocator (for the status and the live page), Prometheus, trackers and the log.

A failure to report never fails the run.
"""

import asyncio
import logging
import sys
import time
from collections import deque
from collections.abc import AsyncIterator, Callable, Iterator, Mapping, Sequence
from contextlib import asynccontextmanager, contextmanager, suppress
from typing import Any

from gvm_api import env, names
from gvm_api.cost import Prices
from gvm_api.errors import SpecProblem
from gvm_api.finding import Finding
from gvm_api.iteration import (
    EvaluationScore,
    IterationRecord,
    Metric,
    Mirror,
    RetryCounts,
    SftRecord,
    Synced,
    TokenPrices,
    Work,
)
from gvm_api.load import one_line
from gvm_api.progress import Progress
from gvm_api.status import LearnerCondition, MeanReward, Resumed
from gvm_api.wording import shortened, without_numbers
from gvm_host.concurrency import in_background
from gvm_metrics.iteration_gauges import share
from gvm_runs.directory import resumption_after
from gvm_runs.display.decisions import decision_text
from gvm_runs.display.summary import iteration_warnings, summary_line
from gvm_runs.figures.cadence import pacing_records
from gvm_runs.figures.score_limits import limits_in_run
from gvm_runs.figures.sft import sft_progress
from gvm_runs.figures.spending import cost_of
from gvm_runs.figures.stages import stage_fractions
from gvm_runs.figures.summary import tool_trouble, unchanged_message, unjudged_fraction
from gvm_runs.figures.variance import RECENT_ITERATIONS, VARIANCES, variance_saved
from gvm_runs.history import Switch
from gvm_runs.verdicts.relevant import relevant_records
from gvm_tasks.datatypes.samples import Group, PlanFigures, SampledBatch
from gvm_tasks.rewards.watch import episode_fault
from gvm_trainer.allocation.client import AllocatorClient, AllocatorError
from gvm_trainer.process.pod_files import leave_result
from gvm_trainer.process.termination import leave_stop_message
from gvm_trainer.records.iteration_metrics import Trained, plan_metrics, sample_metrics
from gvm_trainer.records.prometheus import RESTING, LearnerMetrics
from gvm_trainer.records.run_writer import Records
from gvm_trainer.records.stopwatch import Stopwatch
from gvm_trainer.records.trackers import Trackers
from gvm_trainer.records.utilisation import Utilisation
from gvm_trainer.records.work import sampling_work
from gvm_trainer.rollouts.client import RolloutClient
from gvm_trainer.run_state import RunState

logger = logging.getLogger(__name__)

_EVERY_SECONDS = 1.0


class Reporter:
    """Receives everything that the loop reports.

    Args:
        utilisation: None if the learner's peak rate is unknown.
        mirror: reads the state of `storage.mirror`.
        models: reads the fields of `Progress` that name checkpoints, which are written in the background.
        troubles: where other threads and tasks leave messages for `trouble`.
        judge: turns the run's records into findings about its health.
    """

    def __init__(
        self,
        *,
        max_iterations: int,
        metric: Metric = "accuracy",
        learner_id: str,
        allocator: AllocatorClient,
        client: RolloutClient,
        records: Records,
        metrics: LearnerMetrics,
        trackers: Trackers,
        prices: Prices,
        utilisation: Utilisation | None = None,
        mirror: Callable[[], Mirror | None] = lambda: None,
        models: Callable[[], Mapping[str, object]] = dict,
        troubles: dict[LearnerCondition, str] | None = None,
        judge: Callable[[Sequence[IterationRecord]], Sequence[Finding]] = lambda _: (),
    ) -> None:
        self._allocator, self._client = allocator, client
        self._records, self._metrics, self._trackers = records, metrics, trackers
        self._progress = Progress(phase="Starting", learner_id=learner_id, max_iterations=max_iterations)
        self._recent: deque[IterationRecord] = deque(maxlen=RECENT_ITERATIONS)
        self._judge, self._metric = judge, metric
        self.relevant: list[IterationRecord] = []
        """The records that `judge` needs."""
        self.pacing: list[IterationRecord] = []
        """The records that decide when to evaluate and to save."""
        self._retries = {names.ROLLOUT: 0, names.ALLOCATOR: 0}
        self._prices, self._utilisation = prices, utilisation
        self._conclusion = self._unchanged = ""
        self._episode_fault = ""
        """Why episodes of the current iteration failed."""
        self._work_total: Work | None = Work()
        """Total work up to the newest record, which a checkpoint contains. None if the records lack it."""
        self._accounting: str | None = "shared_prefixes"
        """How the total counts work. None if some of it was counted in another way."""
        self.stopwatch = Stopwatch()
        """Measures the current iteration."""
        self._mirror, self._models, self._troubles = mirror, models, troubles

    @asynccontextmanager
    async def reporting(self) -> AsyncIterator[None]:
        """Report to the allocator every second, where the operator, the terminal and the live page read it."""

        async def report() -> None:
            while True:
                self._count_retries()
                self._collect_troubles()
                with suppress(AllocatorError):  # only progress; a lasting failure stops the loop's own requests
                    now = {"waiting": self._client.waiting or self._client.heartbeat.silent, **self._models()}
                    await self._allocator.progress(self._progress.model_copy(update=now))
                await asyncio.sleep(_EVERY_SECONDS)

        async with in_background(report()):
            yield

    def running(self, notes: Sequence[SpecProblem | str] = ()) -> None:
        """Report that training has started, and what the user should know about the run.

        Until then, messages say what the learner is waiting for.
        """
        self._progress = self._progress.model_copy(update={"phase": "Running"})
        if notes:
            self.warn("; ".join(map(str, notes)))

    def resumed(self, iteration: int, switches: Sequence[Switch]) -> None:
        """Report the checkpoint from which the run continues, and the changes of its settings, the latest first."""
        changes = one_line("; ".join(switch.text for switch in reversed(switches)), 400)
        self._progress = self._progress.model_copy(update={"resumed": Resumed(iteration=iteration, changes=changes)})

    async def succeeded(self) -> None:
        """Report that the run has finished. Failures are ignored."""
        self.stage(RESTING)
        self._collect_troubles()
        self._trackers.has_succeeded = True
        if message := unchanged_message(self._records.newest(self._progress.iteration + 1)):
            self.unchanged(message)
        self._progress = self._progress.model_copy(
            update={
                "message": self._unchanged or self._conclusion or self._progress.message,
                "is_unchanged": bool(self._unchanged),
            }
        )
        last = self._progress.model_copy(update={"phase": "Succeeded", "stage": "", **self._models()})
        leave_result(last)
        with suppress(AllocatorError):
            await self._allocator.progress(last)

    def stopped(self, iteration: int | None) -> None:
        """Report a stop, with the figures of the newest checkpoint. `iteration` is None if there is no checkpoint."""
        message = env.STOPPED + resumption_after(iteration)
        self.warn(message)
        kept = {"phase", "learner_id", "max_iterations", "sft", "resumed"}
        figures = {name: value for name, value in self._progress if name in kept}
        if iteration is not None:
            lines = [line for line in self._records.newest(sys.maxsize) if line.iteration <= iteration]
            figures |= _figures(lines) | {"iteration": iteration, **self._models()}
            figures["score_limits"] = _score_limits(lines)
        leave_stop_message(message, Progress(**figures))

    def unchanged(self, message: str) -> None:
        """Say why the run ends with the model with which it began."""
        self.warn(message)
        self._unchanged = message

    def conclude(self, message: str) -> None:
        """Say why the run succeeds before its last iteration. `succeeded` reports it."""
        logger.info("%s", message)
        self._conclusion = message

    def warn(self, message: str) -> None:
        """Report a problem that does not stop the run."""
        logger.warning("%s", message)
        self._progress = self._progress.model_copy(update={"message": message})

    def trouble(self, condition: LearnerCondition, message: str) -> None:
        """Report a problem with a part of the run as a condition, and warn if it is new. An empty message clears it."""
        before = self._progress.troubles.get(condition, "")
        changes: dict[str, object] = {"troubles": {**self._progress.troubles, condition: message}}
        is_new = without_numbers(message) != without_numbers(before)
        if is_new and before and without_numbers(before) == without_numbers(self._progress.message):
            changes["message"] = message
        self._progress = self._progress.model_copy(update=changes)
        if is_new and message:
            self.warn(message)

    def stage(self, name: str) -> None:
        """Report the start of a stage."""
        self._progress = self._progress.model_copy(update={"stage": name, "stage_fraction": None})
        self._metrics.stage(name.replace(" ", "_"))

    @contextmanager
    def timed(self, stage: str, *, shown_as: str = "") -> Iterator[None]:
        """Report the start of a stage, and add the duration of the block to it."""
        self.stage(shown_as or stage)
        with self.stopwatch.measure(stage):
            yield

    def restart_stopwatch(self) -> None:
        """Begin to measure an iteration."""
        self.stopwatch.restart()
        self._client.usage.restart(now=asyncio.get_running_loop().time())

    def fraction(self, stage: str, fraction: float) -> None:
        """Report the completed fraction of a stage, 0 to 1. Ignored for a stage that runs next to the current one."""
        if stage == self._progress.stage:
            self._progress = self._progress.model_copy(update={"stage_fraction": fraction})

    def sft_step(self, record: SftRecord, *, seconds: float) -> None:
        """Report the supervised steps so far, of which the last took `seconds`."""
        self.stage("sft")
        self.fraction("sft", record.step / record.max_steps)
        self._show_sft(IterationRecord(iteration=0, sft=record))
        self._metrics.count_sft_step(seconds)
        if record.losses:
            logger.info("SFT step %d/%d, loss %.3f", record.step, record.max_steps, record.losses[-1])

    def _show_sft(self, line: IterationRecord) -> None:
        if (sft := sft_progress(line)) is not None:
            self._progress = self._progress.model_copy(update={"sft": sft})
            self._metrics.show_sft(sft)

    async def record_plan(self, iteration: int, plan: PlanFigures, groups: Sequence[Group]) -> None:
        """Record how many samples each prompt gets, including the pilot."""
        await asyncio.to_thread(self._records.write_plan, iteration, plan, groups)
        sizes = [group.size("pilot") + group.planned_size for group in groups]
        self._metrics.set_allocation(sizes, [group.accept_rate for group in groups])

    async def record_samples(self, batch: SampledBatch) -> None:
        """Record an iteration's rollouts."""
        self._episode_fault = episode_fault(batch.rollouts)
        await asyncio.to_thread(self._records.write_samples, batch.iteration, batch.groups)

    def record(
        self,
        state: RunState,
        batch: SampledBatch,
        trained: Trained,
        synced: Synced,
        scores: Mapping[str, EvaluationScore] | None,
        *,
        num_dropped: int,
    ) -> IterationRecord:
        """The record of the iteration that has just been trained, without its times."""
        num_sampled = sum(bool(group.rollouts) for group in batch.groups)
        sharing = self._prices.sharing
        work = sampling_work(batch.groups, sharing, tokens_predicted=batch.plan.tokens_predicted) + trained.work
        work_total = None if self._work_total is None else self._work_total + work
        train_seconds = self.stopwatch.read()["train"]
        return IterationRecord.of(
            sample_metrics(batch.groups, batch.sampling_seconds),
            plan_metrics(batch.plan, batch.groups, batch.realised),
            trained.random_groups,
            trained.replayed,
            trained.updated,
            self.retries(),
            synced,
            iteration=state.iteration,
            step=trained.step,
            policy_version=state.iteration,
            staleness=batch.staleness,
            token_age_mean=trained.token_age_mean,
            num_servers=self._client.num_servers,
            num_prompts_dropped=num_dropped,
            num_with_gradient=trained.num_with_gradient,
            zero_gradient_fraction=(num_sampled - trained.num_with_gradient) / num_sampled if num_sampled else None,
            samples_total=state.samples_total,
            tokens_total=state.tokens_total,
            accounting=self._accounting,
            work=work,
            work_total=work_total,
            prices=TokenPrices(prefilled=self._prices.prefilled, trained=self._prices.trained),
            cost=cost_of(work, self._prices),
            cost_total=None if work_total is None else cost_of(work_total, self._prices),
            no_gradient_token_fraction=work.no_gradient_fraction,
            decisions={**batch.plan.decisions, **trained.decisions} or None,
            mirror=self._mirror(),
            eval=scores,
            learner_tokens_per_second=share(work.trained + work.replayed or None, train_seconds),
            learner_mfu=self._utilisation.mfu(trained.updates, train_seconds) if self._utilisation else None,
        )

    def with_times(self, line: IterationRecord, state: RunState) -> IterationRecord:
        """The record with the iteration's times so far."""
        idle = {f"idle_{role}": share for role, share in self.stopwatch.idle().items()}
        seconds = self.stopwatch.read()
        unused = self._client.usage.unused_share(seconds=seconds["total"], num_servers=self._client.num_servers)
        times = {
            "seconds": seconds,
            "stage_fractions": stage_fractions(seconds),
            "time": time.time(),
            "elapsed_seconds": state.elapsed_seconds,
        }
        return line.model_copy(update=idle | times | {"unused_rollout": unused})

    def show(self, line: IterationRecord) -> None:
        """Report a finished iteration as the newest one, also if a run resumes after it."""
        self._recent.append(line)
        earlier = self.relevant or self._records.newest(sys.maxsize)  # a resumed run needs older ones than it shows
        self._show_sft(earlier[0] if earlier else line)
        earlier = [past for past in earlier if past.iteration < line.iteration]
        if not self.relevant:
            self._metrics.recall(earlier)
        self.relevant = relevant_records([*earlier, line])
        self.pacing = pacing_records([*(p for p in self.pacing or earlier if p.iteration < line.iteration), line])
        self._work_total = line.work_total if line.iteration else Work()
        self._accounting = line.accounting if line.iteration else "shared_prefixes"
        self._progress = self._progress.model_copy(
            update={
                **_figures(self._recent),
                "score_limits": _score_limits(self.relevant),
                "unjudged_fraction": unjudged_fraction(line),
                "unjudged_message": line.unjudged_message or "",
                "findings": tuple(self._judge(self.relevant)),
            }
        )
        self._metrics.set_findings(self._progress.findings)
        self._metrics.show(line)
        self._metrics.set_variance_saved({kind: variance_saved(self._recent, kind) for kind in VARIANCES})

    def write(self, line: IterationRecord, response_lengths: Sequence[int]) -> None:
        """Record a finished iteration everywhere.

        Args:
            line: the iteration's record.
            response_lengths: length of each training sample, in tokens.
        """
        self._write_and_log(line)
        self._metrics.count(line, response_lengths)
        self._trackers.log(line)
        if (trouble := shortened(self._episode_fault) or tool_trouble(line)) or line.num_tool_calls is not None:
            self.trouble("EnvironmentWorking", trouble)

    def add_scores(self, line: IterationRecord) -> None:
        """Replace the newest record, whose evaluation a stop had interrupted, by one with the scores."""
        self._recent.pop()
        self._records.resume(after_iteration=line.iteration - 1)
        self._write_and_log(line)
        self._metrics.count_evaluations(line)
        self._trackers.log(IterationRecord.of(iteration=line.iteration, eval=line.eval))  # they have the other figures

    def _write_and_log(self, line: IterationRecord) -> None:
        self._records.write_metrics(line)
        earlier_reasons = {finding.reason for finding in self._progress.findings}
        self.show(line)
        summary = summary_line(line, self._progress.max_iterations, self._metric)
        decisions = [decision_text(name, decision) for name, decision in (line.decisions or {}).items()]
        for text in (summary, *decisions, *iteration_warnings(line, self.relevant)):
            logger.info("%s", text)
        for finding in self._progress.findings:
            if finding.reason not in earlier_reasons:
                logger.warning("%s", finding.public_text)

    def retries(self) -> RetryCounts:
        """Number of requests that were repeated since the last call."""
        self._count_retries()
        totals = {names.ROLLOUT: self._client.num_retries, names.ALLOCATOR: self._allocator.num_retries}
        new = {target: total - self._retries[target] for target, total in totals.items()}
        self._retries = totals
        return RetryCounts(num_retries_rollout=new[names.ROLLOUT], num_retries_allocator=new[names.ALLOCATOR])

    def _collect_troubles(self) -> None:
        while self._troubles:
            self.trouble(*self._troubles.popitem())

    def _count_retries(self) -> None:
        self._metrics.count_retries(names.ROLLOUT, self._client.num_retries)
        self._metrics.count_retries(names.ALLOCATOR, self._allocator.num_retries)


def _figures(lines: Sequence[IterationRecord]) -> dict[str, Any]:
    """The fields of `Progress` that describe the run after these records. Without an evaluation, there is no score."""
    if not lines:
        return {}
    last, recent = lines[-1], list(lines)[-RECENT_ITERATIONS:]
    figures: dict[str, Any] = {
        "iteration": last.iteration,
        "step": last.step or 0,
        "accept_rate": last.accept_rate,
        "samples_per_second": last.samples_per_second,
        "variance_reduction": variance_saved(recent, "predicted"),
        "realised_variance_reduction": variance_saved(recent, "realised"),
    }
    first_scores = [next(iter(line.scores.values())) for line in lines if line.scores]
    if first_scores:
        figures |= {"accuracy": first_scores[-1].accuracy, "eval_reward": _mean_reward(first_scores[-1])}
    return figures


def _score_limits(lines: Sequence[IterationRecord]) -> str:
    first_set = next((name for line in reversed(lines) for name in line.scores), "")
    return "; ".join(limits_in_run(lines, first_set))


def _mean_reward(score: EvaluationScore) -> MeanReward | None:
    low, high = score.reward_interval or (None, None)
    return None if score.reward_mean is None else MeanReward(mean=score.reward_mean, low=low, high=high)
