"""The operator's Prometheus metrics, with the names in the catalogue. Series of a job disappear with the job."""

from collections.abc import Iterator
from typing import get_args

from prometheus_client import CollectorRegistry
from pydantic import ValidationError

from gvm_api import names
from gvm_api.spec.pods import ResourcesSpec
from gvm_api.status import COLLAPSED, TERMINAL, JobStatus, Phase
from gvm_metrics.operator import OPERATOR
from gvm_metrics.registry import Registry
from gvm_operator.decision import conditions
from gvm_operator.decision.health import lacks_servers
from gvm_operator.decision.objects import time_of
from gvm_operator.decision.observed import Manifest
from gvm_operator.decision.reasons import SILENT
from gvm_operator.runtime.cache import JobKey

_PHASES: tuple[str, ...] = get_args(Phase)
_WAITING = ("Pending", "Starting")

Series = tuple[str, ...]
"""One series of a job: the metric, and its labels after those of the job."""


class Metrics:
    """The operator's metrics."""

    def __init__(self) -> None:
        self._all = Registry(OPERATOR)
        self._jobs: dict[JobKey, set[Series]] = {}

    @property
    def registry(self) -> CollectorRegistry:
        """Everything that /metrics returns."""
        return self._all.prometheus

    def count_request(self, verb: str, resource: str, code: int) -> None:
        """Count a request to the API."""
        self._all.add("gvm_operator_api_requests_total", 1, verb, resource, str(code))

    def count_reconcile(self, seconds: float, *, error: str = "") -> None:
        """Count a reconciled job; `error` is the cause if it failed."""
        self._all.add("gvm_operator_reconcile_total", 1, "error" if error else "success")
        self._all.observe("gvm_operator_reconcile_duration_seconds", [seconds])
        if error:
            self.count_failure(error)

    def count_failure(self, reason: str) -> None:
        """Count a failure by its cause."""
        self._all.add("gvm_operator_reconcile_errors_total", 1, reason)

    def set_resync_time(self, unix_seconds: float) -> None:
        """Set the time of the last complete listing."""
        self._all.set("gvm_operator_last_resync_timestamp_seconds", unix_seconds)

    def due(self, num_jobs: int) -> None:
        """Set the number of waiting jobs."""
        self._all.set("gvm_operator_queue_length", num_jobs)

    def job(self, key: JobKey, manifest: Manifest, status: JobStatus) -> None:
        """Replace the series of a job."""
        series = {each: value for each, value in _series(manifest, status) if value is not None}
        for name, *labels in self._jobs.get(key, set()) - series.keys():
            self._all.remove(name, *key, *labels)
        for (name, *labels), value in series.items():
            self._all.set(name, value, *key, *labels)
        self._jobs[key] = set(series)

    def forget(self, key: JobKey) -> None:
        """Remove the series of a deleted job."""
        for name, *labels in self._jobs.pop(key, ()):
            self._all.remove(name, *key, *labels)


def _series(manifest: Manifest, status: JobStatus) -> Iterator[tuple[Series, float | None]]:
    """The series of a job with their values. One that is None is not exported."""
    spec, progress = manifest.get("spec") or {}, status.progress
    yield ("gvm_job_info", *_kind(spec)), 1
    for phase in _PHASES:
        yield ("gvm_job_phase", phase), phase == status.phase
    yield ("gvm_job_iteration",), progress.iteration
    yield ("gvm_job_max_iterations",), progress.max_iterations
    yield ("gvm_job_accuracy",), progress.accuracy
    yield ("gvm_job_eval_reward",), progress.eval_reward.mean if progress.eval_reward else None
    yield ("gvm_job_restarts",), status.restarts
    yield ("gvm_job_learner_silent",), any((each.reason, each.status) == (SILENT, "True") for each in status.conditions)
    yield ("gvm_job_without_servers",), lacks_servers(status)
    yield ("gvm_job_collapsed",), any(each.reason == COLLAPSED for each in status.conditions)
    yield ("gvm_job_start_time_seconds",), _unix(status.start_time)
    yield ("gvm_job_completion_time_seconds",), _unix(status.completion_time)
    yield ("gvm_job_waiting_since_timestamp_seconds",), _waiting_since(manifest, status)
    for role in names.ROLES:
        counts = status.role(role)
        desired = 0 if status.phase in (*TERMINAL, "Suspended") else counts.desired
        num_gpus = desired * _gpus_per_pod(spec.get(role) or {})
        yield ("gvm_job_pods_desired", role), desired
        yield ("gvm_job_pods_ready", role), counts.ready
        yield ("gvm_job_gpus", role), num_gpus
        yield ("gvm_job_active_gpus", role), num_gpus or None


def _kind(spec: Manifest) -> tuple[str, str, str]:
    """Policy, algorithm and model, with defaults for those that the job does not name."""
    allocation, algorithm, model = (spec.get(name) or {} for name in ("allocation", "algorithm", "model"))
    policy = allocation.get("policy") or ("uniform" if algorithm.get("teacher") else "gvm_auto")
    return str(policy), str(algorithm.get("name") or "grpo"), str(model.get("path") or "")


def _gpus_per_pod(role: Manifest) -> int:
    """0 if the job was never valid."""
    try:
        return ResourcesSpec.model_validate(role.get("resources") or {}).num_gpus
    except ValidationError:
        return 0


def _waiting_since(manifest: Manifest, status: JobStatus) -> float | None:
    """Since when a job has been waiting: since it was created or resumed, or its learner stopped running."""
    if status.phase not in _WAITING:
        return None
    transitions = (
        conditions.changed_at(status.conditions, kind) for kind in (conditions.LEARNER_RUNNING, conditions.SUSPENDED)
    )
    moments = (time_of(manifest["metadata"].get("creationTimestamp")), *transitions)
    return max((moment.timestamp() for moment in moments if moment), default=None)


def _unix(stamp: str | None) -> float | None:
    moment = time_of(stamp)
    return moment.timestamp() if moment else None
