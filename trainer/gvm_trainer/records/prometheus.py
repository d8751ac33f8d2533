"""The learner's Prometheus metrics, and the endpoint that serves them.

Values come from the same record as metrics.jsonl, so dashboards and reports agree.
"""

import math
import time
from collections.abc import Callable, Mapping, Sequence
from time import monotonic
from typing import get_args

import numpy as np
from prometheus_client import start_http_server

from gvm_api import names
from gvm_api.finding import NO_FINDINGS, Finding
from gvm_api.iteration import IterationRecord, Metric, VarianceKind
from gvm_api.spec import GVMTrainingJob
from gvm_api.status import SftProgress
from gvm_api.wire import PriorSource
from gvm_api.wording import share
from gvm_metrics.family import DIFFICULTIES, DIFFICULTY_BOUNDS, STAGES
from gvm_metrics.iteration_gauges import ITERATION_GAUGES
from gvm_metrics.learner import LEARNER
from gvm_metrics.registry import Registry
from gvm_runs.figures.learning_curve import LearningCurve
from gvm_runs.figures.spending import PARTS, spending
from gvm_runs.figures.stages import STAGES as LOOP_STAGES
from gvm_runs.figures.stages import other_seconds
from gvm_runs.figures.variance import VARIANCES
from gvm_trainer.records.scrapes import Scrapes

Stop = Callable[[], None]
_Series = tuple[str, ...]
"""A gauge's name, and its labels."""

RESTING = "idle"
"""Value of gvm_stage between stages and before the first."""


class LearnerMetrics:
    """The metrics of one job, exposed by rank 0."""

    def __init__(self, job: GVMTrainingJob) -> None:
        self.registry = Registry(LEARNER)
        self._job = (job.metadata.namespace, job.metadata.name)
        spec = job.spec
        self._gpus = {
            names.ROLLOUT: 0 if spec.rollout.colocate else spec.rollout.resources.num_gpus,
            names.LEARNER: spec.learner.resources.num_gpus,
        }
        """GPUs per pod."""
        self._pods = {names.ROLLOUT: spec.rollout.replicas, names.LEARNER: spec.learner.replicas}
        self._retries: dict[str, int] = {}
        self._stages: set[str] = set()
        self._reasons: set[str] = set()
        self._labelled: set[_Series] = set()
        self._curve = LearningCurve(spec.evaluation.metric)
        self._pass_at: dict[str, Mapping[str, float | None]] = {}
        self._curve_series: set[_Series] = set()
        self._scrapes, self._shown_at = Scrapes(), 0.0
        self.registry.prometheus.register(self._scrapes)
        self._set("gvm_max_iterations", spec.algorithm.max_iterations)
        self._start_counters()
        self.stage(RESTING)
        self.set_findings(())

    def _start_counters(self) -> None:
        """Create all series at the start, because a rate over a counter that first appears at 5 would miss the 5."""
        for stage in STAGES:
            for name in ("gvm_samples_total", "gvm_prompt_tokens_total", "gvm_generated_tokens_total"):
                self._add(name, 0, stage)
        for stage in (*LOOP_STAGES, "sft", "other"):
            self._count_seconds(stage, 0, self._pods)
        for target in (names.ROLLOUT, names.ALLOCATOR):
            self._add("gvm_retries_total", 0, target)
        for cause in ("timeout", "error"):
            self._add("gvm_verifier_failures_total", 0, cause)
        self._add("gvm_weight_sync_bytes_total", 0)
        for histogram in ("gvm_response_tokens", "gvm_weight_sync_seconds", "gvm_allocation_sample_size"):
            self.registry.observe(histogram, [], *self._job)

    def set_initial_values(self, *, parity_tolerance: float, num_dropped: int) -> None:
        """Set the values that are known before the first iteration."""
        self._set("gvm_parity_tolerance_nats", parity_tolerance)
        self._set("gvm_dropped_prompts", num_dropped)
        self._set("gvm_last_iteration_timestamp_seconds", time.time())

    def follow_queues(self, **queues: Callable[[], float]) -> None:
        """Read the lengths of queues at every scrape."""
        for name, read in queues.items():
            self.registry.follow("gvm_queue_depth", read, *self._job, name)

    def stage(self, name: str) -> None:
        """Set the current stage of the loop."""
        self._stages.add(name)
        for stage in self._stages:
            self._set("gvm_stage", float(stage == name), stage)

    def set_findings(self, findings: Sequence[Finding]) -> None:
        """Set what the run's records show to be wrong."""
        current = {finding.reason for finding in findings} or {NO_FINDINGS}
        self._reasons |= current
        for reason in self._reasons:
            self._set("gvm_finding", float(reason in current), reason)

    def recall(self, earlier: Sequence[IterationRecord]) -> None:
        """Begin the learning curve with the records before the first one that is shown."""
        for line in earlier:
            self._curve.add(line, self._num_gpus(line))

    def show(self, line: IterationRecord) -> None:
        """Set the gauges from an iteration's record.

        A value that was not measured has no series, whereas NaN is a value that went wrong. Alerts distinguish the two.
        """
        for gauge, read in ITERATION_GAUGES.items():
            self._show(gauge.name, read(line))
        for source in get_args(PriorSource):
            self._show("gvm_prior_strength", line.prior_strength if line.prior == source else None, source)
        for kind in VARIANCES:
            self._show("gvm_variance_ratio", share(*line.variances(kind)), kind)
        self._show("gvm_idle_fraction", line.idle_rollout, names.ROLLOUT)
        self._show("gvm_idle_fraction", line.idle_learner, names.LEARNER)
        for name, score in line.scores.items():
            self._show("gvm_accuracy", score.accuracy, name)
            self._show("gvm_eval_reward", score.reward_mean, name)
            for bound, value in zip(("low", "high"), score.reward_interval or (None, None), strict=True):
                self._show("gvm_eval_reward_bound", value, name, bound)
            self._pass_at[name] = dict.fromkeys(self._pass_at.get(name, ())) | (score.pass_at or {})
            for k, chance in self._pass_at[name].items():
                self._show("gvm_pass_at", chance, name, k)
        self._labelled = self._replace_series(self._labelled, _labelled_gauges(line))
        self._curve.add(line, self._num_gpus(line))
        if line.scores or not self._curve_series:
            self._show_curve()
        self._shown_at = monotonic()

    def _show_curve(self) -> None:
        values = _curve_gauges(self._curve, has_gpus=any(self._gpus.values()))
        # One series has no iteration, so that even a curve without points replaces that of an earlier learner.
        iterations = {"", *(iteration for _, iteration, *_ in values)}
        values |= {("gvm_curve_metric", metric): float(metric == self._curve.metric) for metric in get_args(Metric)}
        values |= dict.fromkeys((("gvm_curve_timestamp_seconds", each) for each in iterations), time.time())
        self._curve_series = self._replace_series(self._curve_series, values)

    def _replace_series(self, shown: set[_Series], values: Mapping[_Series, float | None]) -> set[_Series]:
        for name, *labels in shown | values.keys():
            self._show(name, values.get((name, *labels)), *labels)
        return set(values)

    async def wait_until_scraped(self) -> None:
        """Wait for a scrape of the last record, if one is to be expected."""
        await self._scrapes.wait_for_one_after(self._shown_at)

    def show_sft(self, sft: SftProgress) -> None:
        """Set the gauges of supervised fine-tuning."""
        self._show("gvm_sft_loss_nats", sft.loss)
        self._show("gvm_sft_accuracy", sft.accuracy_before, "before")
        self._show("gvm_sft_accuracy", sft.accuracy_after, "after")

    def count_sft_step(self, seconds: float) -> None:
        """Count a supervised step. Like an iteration, it shows that the job has not stalled."""
        self._set("gvm_last_iteration_timestamp_seconds", time.time())
        self._count_seconds("sft", seconds, self._pods)

    def set_variance_saved(self, shares: Mapping[VarianceKind, float | None]) -> None:
        """Set the share of the variance that recent plans saved, realised and predicted."""
        for kind, saved in shares.items():
            self._show("gvm_variance_saved", saved, kind)

    def count(self, line: IterationRecord, response_lengths: Sequence[int]) -> None:
        """Count a finished iteration, given its record and the lengths of its training samples in tokens."""
        self._show("gvm_last_iteration_timestamp_seconds", line.time)
        self._count_stage("pilot", line.num_samples_pilot, line.tokens_prompt_pilot, line.tokens_generated_pilot)
        self._count_stage("main", line.num_samples_main, line.tokens_prompt_main, line.tokens_generated_main)
        self.count_evaluations(line)
        pods = self._pods_in(line)
        for stage in LOOP_STAGES:
            self._count_seconds(stage, line.stage_seconds(stage) or 0.0, pods)
        self._count_seconds("other", other_seconds(line), pods)
        self._count_failures(line.num_timeouts, line.num_errors)
        self.registry.observe("gvm_response_tokens", response_lengths, *self._job)

    def count_evaluations(self, line: IterationRecord) -> None:
        """Count the samples, tokens and failures of a record's evaluations."""
        for score in line.scores.values():
            self._count_stage("evaluate", score.num_samples, score.tokens_prompt, score.tokens_generated)
            self._count_failures(score.num_timeouts, score.num_errors)

    def _pods_in(self, line: IterationRecord) -> dict[str, int]:
        """The number of servers can change."""
        return self._pods | ({} if line.num_servers is None else {names.ROLLOUT: line.num_servers})

    def _num_gpus(self, line: IterationRecord) -> int:
        return sum(num_pods * self._gpus[role] for role, num_pods in self._pods_in(line).items())

    def _count_seconds(self, stage: str, seconds: float, pods: Mapping[str, int]) -> None:
        self._add("gvm_stage_seconds_total", seconds, stage)
        for role, num_gpus in self._gpus.items():
            self._add("gvm_gpu_seconds_total", pods[role] * num_gpus * seconds, role, stage)

    def _count_stage(
        self, stage: str, num_samples: int | None, tokens_prompt: int | None, tokens_generated: int | None
    ) -> None:
        self._add("gvm_samples_total", num_samples or 0, stage)
        self._add("gvm_prompt_tokens_total", tokens_prompt or 0, stage)
        self._add("gvm_generated_tokens_total", tokens_generated or 0, stage)

    def _count_failures(self, num_timeouts: int | None, num_errors: int | None) -> None:
        self._add("gvm_verifier_failures_total", num_timeouts or 0, "timeout")
        self._add("gvm_verifier_failures_total", num_errors or 0, "error")

    def set_allocation(self, sizes: Sequence[int], accept_rates: Sequence[float]) -> None:
        """Set how an iteration's samples are distributed, given each prompt's size over all stages and its rate."""
        self.registry.observe("gvm_allocation_sample_size", sizes, *self._job)
        samples, prompts = np.zeros(len(DIFFICULTIES)), np.zeros(len(DIFFICULTIES))
        np.add.at(samples, classes := np.digitize(accept_rates, DIFFICULTY_BOUNDS), sizes)
        np.add.at(prompts, classes, 1)
        # Every class gets a value, so that graphs have no gaps.
        for name, num_samples, num_prompts in zip(DIFFICULTIES, samples, prompts, strict=True):
            self._set("gvm_allocation_sample_share", num_samples / max(sum(sizes), 1), name)
            self._set("gvm_allocation_prompt_share", num_prompts / len(sizes), name)

    def synced(self, *, seconds: float, num_bytes: int) -> None:
        """Count a weight sync."""
        self.registry.observe("gvm_weight_sync_seconds", [seconds], *self._job)
        self._add("gvm_weight_sync_bytes_total", num_bytes)

    def compared(self, *, mean_abs: float, max_abs: float, tolerance: float) -> None:
        """Set the difference between servers and learner, even if it ends the run."""
        self._set("gvm_parity_mean_abs_nats", mean_abs)
        self._set("gvm_parity_max_abs_nats", max_abs)
        self._set("gvm_parity_tolerance_nats", tolerance)

    def count_retries(self, target: str, total: int) -> None:
        """Count requests that were repeated since the process started."""
        self._add("gvm_retries_total", total - self._retries.get(target, 0), target)
        self._retries[target] = total

    def _show(self, name: str, value: float | None, *labels: str) -> None:
        if value is None:
            self.registry.remove(name, *self._job, *labels)
        else:
            self._set(name, value, *labels)

    def _set(self, name: str, value: float, *labels: str) -> None:
        self.registry.set(name, value, *self._job, *labels)

    def _add(self, name: str, amount: float, *labels: str) -> None:
        self.registry.add(name, amount, *self._job, *labels)


def _curve_gauges(curve: LearningCurve, *, has_gpus: bool) -> dict[_Series, float]:
    """The recorded values of a learning curve, by name, iteration and further labels."""
    points, is_reward = curve.points(), curve.metric == "reward"
    # A reward that turns out to be graded has no accuracy, even if its first values were 0 and 1.
    has_accuracy = not any(math.isnan(point.accuracy) for point in points)
    return {
        (name, str(point.iteration), *labels): value
        for point in points
        for name, labels, value in (
            ("gvm_curve_accuracy", (), point.accuracy if has_accuracy else math.nan),
            ("gvm_curve_reward", (), point.score if is_reward else math.nan),
            ("gvm_curve_bound", ("low",), point.interval[0]),
            ("gvm_curve_bound", ("high",), point.interval[1]),
            ("gvm_curve_samples", (), point.samples),
            ("gvm_curve_cost_tokens", (), point.cost),
            ("gvm_curve_gpu_seconds", (), point.gpu_seconds if has_gpus else math.nan),
        )
        if not math.isnan(value)
    }


def _labelled_gauges(line: IterationRecord) -> dict[_Series, float | None]:
    """Values of the gauges whose labels come from the record, by name and labels."""
    values: dict[_Series, float | None] = {
        ("gvm_no_gradient_token_fraction", "iteration"): line.no_gradient_token_fraction,
        ("gvm_no_gradient_token_fraction", "run"): line.work_total.no_gradient_fraction if line.work_total else None,
    }
    costs = {"gvm_cost_tokens": spending(line), "gvm_iteration_cost_tokens": line.cost}
    for name, cost in costs.items():
        figures = {} if cost is None else cost.figures()
        values |= {(name, part): figures.get(part) for part in PARTS}
    for setting, decision in (line.decisions or {}).items():
        if isinstance(decision.value, str):
            values["gvm_lever_choice", setting, decision.value] = 1.0
        else:
            values["gvm_lever_setting", setting] = decision.value
    values |= {("gvm_reward_part_mean", name): part.mean for name, part in (line.reward_parts or {}).items()}
    values |= {("gvm_reward_metric_mean", name): mean for name, mean in (line.reward_metrics or {}).items()}
    for name, source in (line.sources or {}).items():
        values["gvm_source_prompt_share", name] = share(source.num_prompts, line.num_prompts)
        values["gvm_source_sample_share", name] = share(source.num_samples, line.num_samples)
        values["gvm_source_accept_rate", name] = source.accept_rate
    return values


def serve(registry: Registry, *, host: str, port: int) -> Stop:
    """Serve /metrics in a thread. Call the result to stop.

    Raises:
        OSError: the port is in use.
    """
    server, thread = start_http_server(port, addr=host, registry=registry.prometheus)

    def stop() -> None:
        server.shutdown()
        server.server_close()
        thread.join()

    return stop
