"""Three days of training without a model: events in the loop's order, counted by the product's own metrics classes.

slow    in a cluster: SFT, then iterations of about an hour. Its learner restarts ten times, each time in a new pod.
fast    on one machine, for most of the last hour: iterations of about 5 seconds. Its learner restarts once, under the
        same address.
others  only in the operator's metrics. One of them lives for less than an hour.

vLLM's series and the counters of requests are made up. The events are the truth for tests/component/metrics.
"""

import bisect
import random
from collections import defaultdict
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from types import SimpleNamespace
from typing import Any, NamedTuple
from unittest import mock

import numpy as np
from cluster_in_memory import new_job
from scraped_history import SCRAPE_SECONDS, History, Target, scrapes

from gvm_allocator.service.metrics import Metrics as AllocatorMetrics
from gvm_api.iteration import IterationRecord, Work
from gvm_api.spec import GVMTrainingJob
from gvm_api.status import JobStatus, SftProgress
from gvm_operator.decision.reasons import SILENT
from gvm_operator.runtime.metrics import Metrics as OperatorMetrics
from gvm_trainer.records.prometheus import RESTING, LearnerMetrics

MINUTE, HOUR, DAY = 60, 3600, 86400
START = 1_700_006_400
END = START + 3 * DAY + 37 * MINUTE
NAMESPACE, MAX_ITERATIONS, NUM_PROMPTS, NUM_DROPPED, TOLERANCE = "research", 1000, 16, 3, 0.1
GPUS = {"allocator": 0, "rollout": 6, "learner": 2}
_TWO_GPUS = {"resources": {"limits": {"nvidia.com/gpu": 2}}}
_SPEC = {
    "algorithm": {"maxIterations": MAX_ITERATIONS},
    "rollout": {"replicas": 3, **_TWO_GPUS},
    "learner": {"processesPerNode": 2, **_TWO_GPUS},
}
_PODS = {"allocator": 1, "rollout": 3, "learner": 1}

_STAGE_SHARES = {"pilot": 0.1, "plan": 0.01, "main": 0.45, "train": 0.35, "sync": 0.02, "checkpoint": 0.03}
_BETWEEN_STAGES, _EVALUATION = 0.04, 0.8
"""Shares of an ordinary iteration's time. Every fifth iteration has an evaluation."""
_RANDOM_FIELDS = """accept_rate reward_mean loss kl reference_kl teacher_kl entropy clip_fraction importance_weight
importance_truncated_fraction masked_fraction grad_norm learning_rate truncated_fraction
zero_gradient_fraction replay_age_mean belief_log_loss sample_size_gini prior_strength turns_mean
tool_seconds realised_variance realised_variance_uniform unused_rollout idle_rollout idle_learner samples_per_second
tokens_per_second no_gradient_token_fraction reward_mean_uniform zero_gradient_fraction_uniform useful_fraction
useful_fraction_uniform learner_tokens_per_second learner_mfu"""
_RANDOM_COUNTS = """num_sampled num_explored num_samples_solved num_replayed replay_size num_tool_calls num_tool_errors
tokens_tool num_timeouts num_errors num_at_floor num_at_cap"""

SERVERS = ("server-0", "server-1")
WHILE_SAMPLING = {
    "vllm:num_requests_running": 200,
    "vllm:num_requests_waiting": 12,
    "vllm:kv_cache_usage_perc": 0.9,
    "vllm:num_preemptions_total": 0.25,
    "vllm:generation_tokens_total": 15_000,
    "vllm:prompt_tokens_total": 900,
    "vllm:prefix_cache_queries_total": 800,
    "vllm:prefix_cache_hits_total": 600,
}
"""A gauge's value, or a counter's increase per second, at each server. Both are 0 in other stages."""
QUEUED_SAMPLES = 424
DURATIONS = {
    "vllm:time_to_first_token_seconds": (0.5, 1),
    "vllm:e2e_request_latency_seconds": (60, 120),
    "gvm_allocator_request_seconds": (0.01, 0.025),
    "gvm_operator_reconcile_duration_seconds": (0.1, 0.3),
}
"""The bucket of all values of a histogram, which gets one value per second."""
OPERATOR_RATES = {
    "gvm_operator_reconcile_total": ({"result": "success"}, 0.5),
    "gvm_operator_reconcile_errors_total": ({"reason": "Conflict"}, 0.01),
    "gvm_operator_api_requests_total": ({"verb": "get", "resource": "pods", "code": "200"}, 2),
}
QUEUE_LENGTH = 4


class Event(NamedTuple):
    time: float
    attempt: int
    """Number of the learner's process."""
    content: Any


@dataclass
class Run:
    """What happened in a run."""

    name: str
    start: float
    end: float
    is_in_cluster: bool
    attempts: list[tuple[float, float]] = field(default_factory=list)
    """Start and end of each of the learner's processes."""
    events: dict[str, list[Event]] = field(default_factory=lambda: defaultdict(list))
    """By kind. Iterations are trained, sampled and counted; iteration 0 is not trained, and SFT is only counted."""

    def attempt(self, moment):
        return next((number for number, (start, end) in enumerate(self.attempts) if start < moment <= end), None)

    def between(self, kind, after, until):
        events = self.events[kind]
        first, last = (bisect.bisect(events, moment, key=lambda event: event.time) for moment in (after, until))
        return events[first:last]

    def latest(self, kind, moment):
        """The content of the last event in the process that runs at this moment, or None."""
        index = bisect.bisect(self.events[kind], moment, key=lambda event: event.time) - 1
        is_current = index >= 0 and self.events[kind][index].attempt == self.attempt(moment)
        return self.events[kind][index].content if is_current else None

    def is_sampling(self, moment):
        return self.latest("stage", moment) in ("pilot", "main", "evaluate")


class _InterruptedError(Exception):
    """The learner's process has ended."""


class _Simulator:
    """Fills a run with events, and a history with the scrapes of its learner and its allocator."""

    def __init__(self, run, history, *, pace):
        self.run, self.history, self.pace, self.random = run, history, pace, random.Random(pace)
        self.job_labels = {"namespace": NAMESPACE, "job": run.name}
        self.allocator = AllocatorMetrics(NAMESPACE)
        self.allocator.register_job(run.name)
        self.allocator_target = self.target(self.allocator._registry.prometheus, run.start, "allocator", 0)
        self.line, self.work = None, Work()

    def target(self, registry, start, role, number):
        return Target(self.history, registry, start, **self.job_labels, role=role, instance=f"{role}-{number}")

    def simulate(self):
        manifest = new_job(self.run.name, **_SPEC)
        manifest["metadata"]["namespace"] = NAMESPACE
        for attempt, (start, end) in enumerate(self.run.attempts):
            self.attempt, self.now, self.attempt_end = attempt, start, end
            self.learner = LearnerMetrics(GVMTrainingJob.model_validate(manifest))
            address = self.attempt if self.run.is_in_cluster else 0
            self.learner_target = self.target(self.learner.registry.prometheus, self.now, "learner", address)
            try:
                with mock.patch("gvm_trainer.records.prometheus.time", SimpleNamespace(time=lambda: self.now)):
                    self.start()
                    while True:
                        self.iterate()
            except _InterruptedError:
                continue
        self.allocator_target.until(self.run.end)

    def note(self, kind, content):
        self.run.events[kind].append(Event(self.now, self.attempt, content))

    def spend(self, stage, seconds):
        self.learner.stage(stage)
        self.note("stage", stage)
        self.now += seconds
        for target in (self.learner_target, self.allocator_target):
            target.until(min(self.now, self.attempt_end))
        if self.now >= self.attempt_end:
            raise _InterruptedError

    def start(self):
        self.learner.set_initial_values(parity_tolerance=TOLERANCE, num_dropped=NUM_DROPPED)
        self.note("progress", self.now)
        self.learner.follow_queues(rollout=lambda: QUEUED_SAMPLES if self.is_sampling() else 0, verifier=lambda: 0)
        if self.line is not None:
            self.show()
        self.spend(RESTING, 45)
        self.sync(0.02 * self.pace)
        if self.line is None:
            self.fine_tune()
            seconds = {"evaluate": _EVALUATION * self.pace}
            self.spend("evaluate", seconds["evaluate"])
            seconds["total"] = seconds["evaluate"]
            self.finish(IterationRecord(iteration=0, step=0, eval=self.scores(), seconds=seconds, time=self.now), [])

    def is_sampling(self):
        return self.run.events["stage"][-1].content in ("pilot", "main", "evaluate")

    def fine_tune(self):
        for step in range(1, 7):
            seconds = 0.1 * self.pace
            self.spend("sft", seconds)
            sft = SftProgress(step=step, max_steps=6, loss=1 / step, accuracy_before=0.1, accuracy_after=0.1 * step)
            self.learner.show_sft(sft)
            self.learner.count_sft_step(seconds)
            self.note("sft", sft)
            self.note("progress", self.now)
            step_line = IterationRecord(iteration=0, seconds={"sft": seconds, "total": seconds})
            self.note("counted", SimpleNamespace(line=step_line, lengths=[]))

    def sync(self, seconds):
        self.spend("sync", seconds)
        sync = SimpleNamespace(seconds=seconds, num_bytes=6.4e10, mean=self.random.random() / 50)
        self.learner.synced(seconds=seconds, num_bytes=sync.num_bytes)
        self.learner.compared(mean_abs=sync.mean, max_abs=9 * sync.mean, tolerance=TOLERANCE)
        self.note("sync", sync)

    def observe(self, stage, num_samples):
        request = SimpleNamespace(stage=stage, outcomes=[SimpleNamespace(num_samples=num_samples)])
        self.allocator.count_observation(self.run.name, request)
        self.note("observed", (stage, num_samples))

    def plan(self, line, sizes):
        plan = SimpleNamespace(sample_sizes=sizes, num_at_floor=line.num_at_floor, num_at_cap=line.num_at_cap)
        plan.seconds, plan.num_known = self.random.uniform(0.001, 0.2), NUM_PROMPTS * line.iteration
        plan.accept_rates = [self.random.random() for _ in sizes]
        self.allocator.count_plan(self.run.name, plan, plan.seconds)
        self.allocator.set_known_prompts(self.run.name, plan.num_known)
        self.learner.set_allocation(sizes, plan.accept_rates)
        self.note("plan", plan)

    def iterate(self):
        sizes = [self.random.choice((0, 1, 2, 4, 8, 13)) for _ in range(NUM_PROMPTS)]
        lengths = [self.random.randint(20, 9000) for _ in range(24)]
        line = self.next_line(sizes)
        for stage in ("pilot", "plan", "main", "train", "sync", "evaluate", "checkpoint"):
            if stage == "sync":
                self.sync(line.seconds[stage])
            elif stage in line.seconds:
                self.spend(stage, line.seconds[stage])
            if stage in ("pilot", "main"):
                self.observe(stage, getattr(line, f"num_samples_{stage}"))
            if stage == "plan":
                self.plan(line, sizes)
            if stage == "main" and line.iteration % 4 == 0:
                total = 3 + (self.run.latest("retries", self.now) or 0)
                self.learner.count_retries("rollout", total)
                self.note("retries", total)
        self.spend("checkpoint", 2 * line.seconds["total"] - sum(line.seconds.values()))
        self.work = line.work_total
        self.finish(line.model_copy(update={"time": self.now}), lengths)

    def show(self):
        self.learner.show(self.line)
        self.note("shown", self.line)
        if self.line.scores:
            self.note("evaluated", self.line.scores["heldout"])
        if self.line.iteration:
            self.learner.set_variance_saved({"realised": self.line.variance_saved})

    def finish(self, line, lengths):
        self.line = line
        self.show()
        self.learner.count(line, lengths)
        self.note("progress", self.now)
        for kind in ("counted", "sampled", "trained") if lengths else ("counted", "sampled"):
            self.note(kind, SimpleNamespace(line=line, lengths=lengths))

    def scores(self):
        accuracy = self.random.uniform(0.5, 0.55)
        score = {"accuracy": accuracy, "reward_mean": 2 * accuracy, "reward_interval": (accuracy, 3 * accuracy)}
        counts = {"num_prompts": 50, "samples": 4, "num_timeouts": 1, "tokens_prompt": 20 * self.pace}
        return {"heldout": score | counts | {"pass_at": {"4": accuracy + 0.2}, "tokens_generated": 900 * self.pace}}

    def next_line(self, sizes):
        iteration, draw = self.line.iteration + 1, self.random
        is_evaluated = iteration % 5 == 0
        shares = _STAGE_SHARES | ({"evaluate": _EVALUATION} if is_evaluated else {})
        seconds = {stage: share * self.pace * draw.uniform(0.7, 1.3) for stage, share in shares.items()}
        seconds["total"] = sum(seconds.values()) + _BETWEEN_STAGES * self.pace
        tokens = {
            f"tokens_{kind}_{stage}": round(per_second * self.pace * draw.uniform(0.8, 1.2))
            for kind, stage, per_second in (
                ("generated", "main", 17_000),
                ("generated", "pilot", 2000),
                ("prompt", "main", 300),
                ("prompt", "pilot", 200),
            )
        }
        generated = tokens["tokens_generated_main"]
        work = Work(prefilled=9000, generated=generated, trained=generated // 2, without_gradient=generated // 3)
        predicted = ("predicted_variance", "predicted_variance_uniform") if self.run.is_in_cluster else ()
        return IterationRecord.model_validate(
            {name: draw.uniform(0.2, 0.4) for name in _RANDOM_FIELDS.split()}
            | {name: draw.randint(1, 3) for name in _RANDOM_COUNTS.split()}
            | {name: draw.random() for name in predicted}
            | tokens
            | {
                "iteration": iteration,
                "step": 2 * iteration,
                "staleness": iteration % 2,
                "token_age_mean": 0.5 + iteration % 3,
                "num_updates_skipped": int(iteration % 17 == 0),
                "num_prompts": NUM_PROMPTS,
                "num_samples_pilot": 4 * NUM_PROMPTS,
                "num_samples_main": sum(sizes),
                "prior": "predicted" if iteration > 3 else "population",
                "variance_saved": draw.random(),
                "reward_parts": {"format": {"mean": draw.random()}},
                "reward_metrics": {"steps": draw.random()},
                "sources": {"math": {"num_prompts": 5, "num_samples": 30, "accept_rate": draw.random()}},
                "mirror": {"iteration": iteration // 3 * 3, "message": "refused" if iteration % 11 == 0 else None},
                "decisions": {"width": {"value": iteration % 7}, "baseline": {"value": f"fit{iteration // 20 % 2}"}},
                "work_total": self.work + work,
                "prices": {"prefilled": 0.1, "trained": 0.5},
                "cost": {"prefill": 900, "generation": generated, "training": generated / 4, "replay": 0},
                "eval": self.scores() if is_evaluated else None,
                "seconds": seconds,
            }
        )


def _add_steady(history, labels, moments, *histograms):
    seconds = np.array(moments) - moments[0]
    for name in histograms:
        low, high = DURATIONS[name]
        for bound, counts in ((low, 0), (high, seconds), ("+Inf", seconds)):
            history.add(f"{name}_bucket", labels | {"le": str(bound)}, moments, counts)
        history.add(f"{name}_count", labels, moments, seconds)


def _add_requests(history, run):
    moments, job = scrapes(run.start, run.end), {"namespace": NAMESPACE, "job": run.name}
    _add_steady(history, job | {"route": "progress", "code": "200"}, moments, "gvm_allocator_request_seconds")
    sampling = np.array([run.is_sampling(moment) for moment in moments])
    for server in SERVERS:
        labels = job | {"instance": server, "role": "rollout"}
        history.add("up", labels, moments, 1)
        _add_steady(history, labels, moments, "vllm:time_to_first_token_seconds", "vllm:e2e_request_latency_seconds")
        for name, value in WHILE_SAMPLING.items():
            values = SCRAPE_SECONDS * np.cumsum(sampling) if name.endswith("_total") else sampling
            history.add(name, labels, moments, value * values)


@dataclass(frozen=True)
class State:
    """A job's status from a moment on."""

    time: float
    phase: str | None
    """None once it is deleted."""
    created: float
    restarts: int = 0
    iteration: int = 0
    accuracy: float | None = None
    reward: float | None = None
    is_silent: bool = False

    @property
    def is_collapsed(self):
        return self.phase == "Failed"

    @property
    def has_pods(self):
        return self.phase in ("Pending", "Starting", "Running")

    @property
    def started(self):
        return None if self.phase in ("Pending", "Suspended") else self.created

    @property
    def completed(self):
        return self.time if self.phase in ("Succeeded", "Failed") else None

    def pods(self, role, *, ready):
        is_missing = ready and (self.phase == "Pending" or (self.phase == "Starting" and role == "learner"))
        return _PODS[role] if self.has_pods and not is_missing else 0


def _states(created, *changes):
    states = [State(created, "Pending", created)]
    for moment, fields in sorted(changes, key=lambda change: change[0]):
        states.append(replace(states[-1], time=moment, **fields))
    return states


def _states_of(run):
    changes = [(start, {"phase": "Running"}) for start, _ in run.attempts]
    for number, (_, end) in enumerate(run.attempts[:-1], start=1):
        changes.append((end - 2 * MINUTE, {"is_silent": True}))
        changes.append((end, {"phase": "Starting", "restarts": number, "is_silent": False}))
    changes += [(event.time, {"iteration": event.content.iteration}) for event in run.events["shown"]]
    for event in run.events["evaluated"]:
        changes.append((event.time, {"accuracy": event.content.accuracy, "reward": 2 * event.content.accuracy}))
    return _states(run.start, *changes)


def _stamp(moment):
    return None if moment is None else datetime.fromtimestamp(moment, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")


def _report(metrics, name, state):
    if state.phase is None:
        metrics.forget((NAMESPACE, name))
        return
    silent = {"type": "LearnerRunning", "status": "True", "reason": SILENT, "message": ""}
    collapsed = {"type": "Learning", "status": "False", "reason": "Collapsed", "message": ""}
    conditions = [silent] * state.is_silent + [collapsed] * state.is_collapsed
    reward = None if state.reward is None else {"mean": state.reward}
    progress = {"iteration": state.iteration, "maxIterations": MAX_ITERATIONS, "accuracy": state.accuracy}
    status = {
        "phase": state.phase,
        "restarts": state.restarts,
        "startTime": _stamp(state.started),
        "completionTime": _stamp(state.completed),
        "progress": progress | {"evalReward": reward},
        "conditions": [condition | {"lastTransitionTime": _stamp(state.time)} for condition in conditions],
    } | {role: {"desired": state.pods(role, ready=False), "ready": state.pods(role, ready=True)} for role in _PODS}
    manifest = {"metadata": {"creationTimestamp": _stamp(state.created)}, "spec": {"model": {"path": "m"}, **_SPEC}}
    metrics.job((NAMESPACE, name), manifest, JobStatus.model_validate(status))


def _add_operator(history, jobs, *, replaced_at):
    """The operator's pod is replaced once, and the new one is the first to report what changed at that moment."""
    changes = sorted(((state, name) for name in jobs for state in jobs[name]), key=lambda change: change[0].time)
    for number, (start, end) in enumerate(((START - HOUR, replaced_at), (replaced_at, END))):
        metrics, labels = OperatorMetrics(), {"namespace": "gvm-system", "instance": f"operator-{number}"}
        metrics.due(QUEUE_LENGTH)
        metrics.registry.unregister(metrics._all._collectors["gvm_operator_last_resync_timestamp_seconds"])
        metrics.registry.unregister(metrics._all._collectors["gvm_operator_reconcile_duration_seconds"])
        target = Target(history, metrics.registry, start, **labels)
        for state, name in changes:
            if state.time < end:
                target.until(max(state.time, start))
                _report(metrics, name, state)
        target.until(end)
        moments = scrapes(start, end)
        history.add("gvm_operator_last_resync_timestamp_seconds", labels, moments, np.array(moments) - 5)
        _add_steady(history, labels, moments, "gvm_operator_reconcile_duration_seconds")
        for name, (more, per_second) in OPERATOR_RATES.items():
            history.add(name, labels | more, moments, per_second * (np.array(moments) - moments[0]))


class Days(NamedTuple):
    runs: dict[str, Run]
    jobs: dict[str, list[State]]
    """The jobs in the cluster."""
    operator_replaced_at: float
    history: History


def simulate():
    history = History()
    crashes = [START + round(hours * HOUR) for hours in (7.3, 7.92, 16.1, 23.55, 31.0, 40.4, 47.77, 55.2, 63.6, 70.1)]
    slow = Run("slow", START, END, is_in_cluster=True)
    slow.attempts = list(zip([moment + 4 * MINUTE for moment in (START, *crashes)], [*crashes, END], strict=True))
    fast = Run("fast", END - 58 * MINUTE, END - 4 * MINUTE, is_in_cluster=False)
    fast.attempts = [(fast.start, END - 25 * MINUTE), (END - 24 * MINUTE, fast.end)]
    for run, pace in ((slow, HOUR), (fast, 5)):
        _Simulator(run, history, pace=pace).simulate()
        _add_requests(history, run)
    brief = START + 30 * HOUR + 20 * MINUTE
    jobs = {
        "slow": _states_of(slow),
        "brief": _states(
            brief,
            (brief + 2 * MINUTE, {"phase": "Running"}),
            (brief + 30 * MINUTE, {"restarts": 1}),
            (brief + 50 * MINUTE, {"phase": "Failed"}),
            (brief + 53 * MINUTE, {"phase": None}),
        ),
        "resumed": _states(
            START + HOUR,
            (START + 2 * HOUR, {"phase": "Running"}),
            (START + 10 * HOUR, {"phase": "Failed", "restarts": 3}),
            (START + 20 * HOUR, {"phase": "Running", "restarts": 0}),
            (START + 23 * HOUR, {"phase": "Succeeded", "iteration": MAX_ITERATIONS, "reward": 0.7}),  # graded
        ),
        "ruined": _states(START + 50 * HOUR, (START + 51 * HOUR, {"phase": "Failed"})),
        "suspended": _states(START + 40 * HOUR, (START + 41 * HOUR, {"phase": "Suspended"})),
        "queued": _states(END - 100 * MINUTE),
    }
    _add_operator(history, jobs, replaced_at=crashes[4])
    return Days({"slow": slow, "fast": fast}, jobs, crashes[4], history)
