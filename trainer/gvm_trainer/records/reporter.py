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
from dataclasses import dataclass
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
)
from gvm_api.load import one_line
from gvm_api.progress import Progress
from gvm_api.status import LearnerCondition, MeanReward, Resumed
from gvm_api.wording import share, shortened, without_numbers
from gvm_host.concurrency import in_background
from gvm_runs.directory import resumption_after
from gvm_runs.display.decisions import decision_text
from gvm_runs.display.summary import iteration_warnings, summary_line
from gvm_runs.figures.cadence import pacing_records
from gvm_runs.figures.score_limits import limits_in_run
from gvm_runs.figures.sft import sft_progress
from gvm_runs.figures.stages import stage_fractions
from gvm_runs.figures.summary import tool_trouble, unchanged_message, unjudged_fraction
from gvm_runs.figures.variance import RECENT_ITERATIONS, VARIANCES, variance_saved
from gvm_runs.history import Switch
from gvm_runs.verdicts.relevant import relevant_records
from gvm_tasks.datatypes.samples import Group, PlanFigures, SampledBatch
from gvm_tasks.rewards.watch import episode_fault
from gvm_trainer.allocation.client import AllocatorClient, AllocatorError
from gvm_trainer.process.termination import leave_result, leave_stop_message
from gvm_trainer.records.iteration_metrics import Trained, iteration_record
from gvm_trainer.records.prometheus import RESTING, LearnerMetrics
from gvm_trainer.records.run_writer import Records
from gvm_trainer.records.stopwatch import Stopwatch
from gvm_trainer.records.trackers import Trackers
from gvm_trainer.records.utilisation import Utilisation
from gvm_trainer.rollouts.client import RolloutClient
from gvm_trainer.run_state import RunState

logger = logging.getLogger(__name__)

_EVERY_SECONDS = 1.0


@dataclass(kw_only=True, eq=False)
class Reporter:
    """Receives everything that the loop reports."""

    max_iterations: int
    metric: Metric = "accuracy"
    learner_id: str
    allocator: AllocatorClient
    client: RolloutClient
    records: Records
    metrics: LearnerMetrics
    trackers: Trackers
    prices: Prices
    utilisation: Utilisation | None = None
    """None if the learner's peak rate is unknown."""
    mirror: Callable[[], Mirror | None] = lambda: None
    models: Callable[[], Mapping[str, object]] = dict
    """Reads the fields of `Progress` that name checkpoints, which are written in the background."""
    troubles: dict[LearnerCondition, str] | None = None
    """Where other threads and tasks leave messages for `trouble`."""
    judge: Callable[[Sequence[IterationRecord]], Sequence[Finding]] = lambda _: ()

    def __post_init__(self) -> None:
        self._progress = Progress(phase="Starting", learner_id=self.learner_id, max_iterations=self.max_iterations)
        self._recent: deque[IterationRecord] = deque(maxlen=RECENT_ITERATIONS)
        self.relevant: list[IterationRecord] = []
        """The records that `judge` needs."""
        self.pacing: list[IterationRecord] = []
        """The records that decide when to evaluate and to save."""
        self._retries = {names.ROLLOUT: 0, names.ALLOCATOR: 0}
        self._conclusion = self._unchanged = ""
        self._episode_fault = ""
        """Why episodes of the current iteration failed."""
        self.stopwatch = Stopwatch(self.client.downtime.seconds)

    @asynccontextmanager
    async def reporting(self) -> AsyncIterator[None]:
        """Report to the allocator every second, where the operator, the terminal and the live page read it."""

        async def report() -> None:
            while True:
                self._count_retries()
                self._collect_troubles()
                with suppress(AllocatorError):  # only progress; a lasting failure stops the loop's own requests
                    now = {"waiting": self.client.waiting or self.client.heartbeat.silent, **self.models()}
                    await self.allocator.progress(self._progress.model_copy(update=now))
                await asyncio.sleep(_EVERY_SECONDS)

        async with in_background(report()):
            yield

    def running(self, notes: Sequence[SpecProblem | str] = ()) -> None:
        """Report that training has started, and what the user should know about the run.

        Until then, messages say what the learner is waiting for.
        """
        self._update(phase="Running")
        if notes:
            self.warn("; ".join(map(str, notes)))

    def resumed(self, iteration: int, switches: Sequence[Switch]) -> None:
        """Report the checkpoint from which the run continues, and the changes of its settings, the latest first."""
        changes = one_line("; ".join(switch.text for switch in reversed(switches)), 400)
        self._update(resumed=Resumed(iteration=iteration, changes=changes))

    async def succeeded(self) -> None:
        """Report that the run has finished. Failures are ignored."""
        self.stage(RESTING)
        self._collect_troubles()
        self.trackers.has_succeeded = True
        if message := unchanged_message(self.records.newest(self._progress.iteration + 1)):
            self.unchanged(message)
        message = self._unchanged or self._conclusion or self._progress.message
        self._update(message=message, is_unchanged=bool(self._unchanged))
        last = self._progress.model_copy(update={"phase": "Succeeded", "stage": "", **self.models()})
        leave_result(last)
        with suppress(AllocatorError):
            await self.allocator.progress(last)

    def stopped(self, iteration: int | None) -> None:
        """Report a stop, with the figures of the newest checkpoint. `iteration` is None if there is no checkpoint."""
        message = env.STOPPED + resumption_after(iteration)
        self.warn(message)
        kept = {"phase", "learner_id", "max_iterations", "sft", "resumed"}
        figures = {name: value for name, value in self._progress if name in kept}
        if iteration is not None:
            lines = [line for line in self.records.newest(sys.maxsize) if line.iteration <= iteration]
            figures |= _figures(lines) | {"iteration": iteration, **self.models()}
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
        self._update(message=message)

    def trouble(self, condition: LearnerCondition, message: str) -> None:
        """Report a problem with a part of the run as a condition, and warn if it is new. An empty message clears it."""
        before = self._progress.troubles.get(condition, "")
        self._update(troubles={**self._progress.troubles, condition: message})
        is_new = without_numbers(message) != without_numbers(before)
        if is_new and before and without_numbers(before) == without_numbers(self._progress.message):
            self._update(message=message)
        if is_new and message:
            self.warn(message)

    def stage(self, name: str) -> None:
        """Report the start of a stage."""
        self._update(stage=name, stage_fraction=None)
        self.metrics.stage(name.replace(" ", "_"))

    @contextmanager
    def timed(self, stage: str, *, shown_as: str = "") -> Iterator[None]:
        """Report the start of a stage, and add the duration of the block to it."""
        self.stage(shown_as or stage)
        with self.stopwatch.measure(stage):
            yield

    def restart_stopwatch(self) -> None:
        """Begin to measure an iteration."""
        self.stopwatch.restart()
        self.client.usage.restart(now=asyncio.get_running_loop().time())

    def fraction(self, stage: str, fraction: float) -> None:
        """Report the completed fraction of a stage, 0 to 1. Ignored for a stage that runs next to the current one."""
        if stage == self._progress.stage:
            self._update(stage_fraction=fraction)

    def sft_step(self, record: SftRecord, *, seconds: float) -> None:
        """Report the supervised steps so far, of which the last took `seconds`."""
        self.stage("sft")
        self.fraction("sft", record.step / record.max_steps)
        self._show_sft(IterationRecord(iteration=0, sft=record))
        self.metrics.count_sft_step(seconds)
        if record.losses:
            logger.info("SFT step %d/%d, loss %.3f", record.step, record.max_steps, record.losses[-1])

    def _show_sft(self, line: IterationRecord) -> None:
        if (sft := sft_progress(line)) is not None:
            self._update(sft=sft)
            self.metrics.show_sft(sft)

    async def record_plan(self, iteration: int, plan: PlanFigures, groups: Sequence[Group]) -> None:
        """Record how many samples each prompt gets, including the pilot."""
        await asyncio.to_thread(self.records.write_plan, iteration, plan, groups)
        sizes = [group.size("pilot") + group.planned_size for group in groups]
        self.metrics.set_allocation(sizes, [group.accept_rate for group in groups])

    async def record_samples(self, batch: SampledBatch) -> None:
        """Record an iteration's rollouts."""
        self._episode_fault = episode_fault(batch.rollouts)
        await asyncio.to_thread(self.records.write_samples, batch.iteration, batch.groups)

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
        train_seconds = self.stopwatch.read()["train"]
        return iteration_record(
            batch,
            trained,
            self.prices,
            self._recent[-1] if self._recent else None,
            self.retries(),
            synced,
            iteration=state.iteration,
            policy_version=state.iteration,
            num_servers=self.client.num_servers,
            num_prompts_dropped=num_dropped,
            samples_total=state.samples_total,
            tokens_total=state.tokens_total,
            mirror=self.mirror(),
            eval=scores,
            learner_tokens_per_second=share(trained.work.trained + trained.work.replayed or None, train_seconds),
            learner_mfu=self.utilisation.mfu(trained.updates, train_seconds) if self.utilisation else None,
        )

    def with_times(self, line: IterationRecord, state: RunState) -> IterationRecord:
        """The record with the iteration's times so far."""
        idle = {f"idle_{role}": share for role, share in self.stopwatch.idle().items()}
        seconds = self.stopwatch.read()
        unused = self.client.usage.unused_share(seconds=seconds["total"], num_servers=self.client.num_servers)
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
        earlier = self.relevant or self.records.newest(sys.maxsize)  # a resumed run needs older ones than it shows
        self._show_sft(earlier[0] if earlier else line)
        earlier = [past for past in earlier if past.iteration < line.iteration]
        if not self.relevant:
            self.metrics.recall(earlier)
        self.relevant = relevant_records([*earlier, line])
        self.pacing = pacing_records([*(p for p in self.pacing or earlier if p.iteration < line.iteration), line])
        self._update(
            **_figures(self._recent),
            score_limits=_score_limits(self.relevant),
            unjudged_fraction=unjudged_fraction(line),
            unjudged_message=line.unjudged_message or "",
            findings=tuple(self.judge(self.relevant)),
        )
        self.metrics.set_findings(self._progress.findings)
        self.metrics.show(line)
        self.metrics.set_variance_saved({kind: variance_saved(self._recent, kind) for kind in VARIANCES})

    def write(self, line: IterationRecord, response_lengths: Sequence[int]) -> None:
        """Record a finished iteration everywhere, given the lengths of its training samples in tokens."""
        self.records.write_metrics(line)
        self._show_and_log(line)
        self.metrics.count(line, response_lengths)
        self.trackers.log(line)
        if (trouble := shortened(self._episode_fault) or tool_trouble(line)) or line.num_tool_calls is not None:
            self.trouble("EnvironmentWorking", trouble)

    def add_scores(self, line: IterationRecord) -> None:
        """Replace the newest record by one with scores that were made when the run resumed."""
        self._recent.pop()
        self.records.replace_newest(line)
        self._show_and_log(line)
        self.metrics.count_evaluations(line)
        self.trackers.log(IterationRecord.of(iteration=line.iteration, eval=line.eval))  # they have the other figures

    def _show_and_log(self, line: IterationRecord) -> None:
        earlier_reasons = {finding.reason for finding in self._progress.findings}
        self.show(line)
        summary = summary_line(line, self.max_iterations, self.metric)
        decisions = [decision_text(name, decision) for name, decision in (line.decisions or {}).items()]
        for text in (summary, *decisions, *iteration_warnings(line, self.relevant)):
            logger.info("%s", text)
        for finding in self._progress.findings:
            if finding.reason not in earlier_reasons:
                logger.warning("%s", finding.public_text)

    def retries(self) -> RetryCounts:
        """Number of requests that were repeated since the last call."""
        totals = self._count_retries()
        new = {target: total - self._retries[target] for target, total in totals.items()}
        self._retries = totals
        return RetryCounts(num_retries_rollout=new[names.ROLLOUT], num_retries_allocator=new[names.ALLOCATOR])

    def _update(self, **fields: object) -> None:
        self._progress = self._progress.model_copy(update=fields)

    def _collect_troubles(self) -> None:
        while self.troubles:
            self.trouble(*self.troubles.popitem())

    def _count_retries(self) -> dict[str, int]:
        totals = {names.ROLLOUT: self.client.num_retries, names.ALLOCATOR: self.allocator.num_retries}
        for target, total in totals.items():
            self.metrics.count_retries(target, total)
        return totals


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
