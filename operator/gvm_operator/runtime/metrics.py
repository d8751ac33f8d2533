"""The operator's Prometheus metrics, with the names in the catalogue. Series of a job disappear with the job."""

from collections.abc import Iterator
from typing import NamedTuple, get_args

from prometheus_client import CollectorRegistry
from pydantic import ValidationError

from gvm_api import names
from gvm_api.spec.pods import ResourcesSpec
from gvm_api.status import COLLAPSED, TERMINAL, JobStatus, Phase
from gvm_metrics.operator import OPERATOR
from gvm_metrics.registry import Registry
from gvm_operator.decision import conditions
from gvm_operator.decision.observed import Manifest, time_of
from gvm_operator.decision.reasons import SILENT
from gvm_operator.runtime.cache import JobKey

_PHASES: tuple[str, ...] = get_args(Phase)
_WAITING = ("Pending", "Starting")


class Series(NamedTuple):
    """One series of a job: the metric, and its labels in the catalogue's order."""

    name: str
    labels: tuple[str, ...]


class Metrics:
    """The operator's metrics."""

    def __init__(self) -> None:
        self._all = Registry(OPERATOR)
        self._jobs: dict[JobKey, dict[Series, float]] = {}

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
        series = dict(_series(key, manifest, status))
        for old in self._jobs.get(key, {}).keys() - series.keys():
            self._all.remove(old.name, *old.labels)
        for job_series, value in series.items():
            self._all.set(job_series.name, value, *job_series.labels)
        self._jobs[key] = series

    def forget(self, key: JobKey) -> None:
        """Remove the series of a deleted job."""
        for job_series in self._jobs.pop(key, {}):
            self._all.remove(job_series.name, *job_series.labels)


def _series(key: JobKey, manifest: Manifest, status: JobStatus) -> Iterator[tuple[Series, float]]:
    """The series of a job. Unknown values have none."""
    yield Series("gvm_job_info", (*key, *_kind(manifest))), 1.0
    for phase in _PHASES:
        yield Series("gvm_job_phase", (*key, phase)), float(phase == status.phase)
    for name, value in (
        ("gvm_job_iteration", status.progress.iteration),
        ("gvm_job_max_iterations", status.progress.max_iterations),
        ("gvm_job_accuracy", status.progress.accuracy),
        ("gvm_job_eval_reward", status.progress.eval_reward.mean if status.progress.eval_reward else None),
        ("gvm_job_restarts", status.restarts),
        (
            "gvm_job_learner_silent",
            any(condition.reason == SILENT and condition.status == "True" for condition in status.conditions),
        ),
        ("gvm_job_collapsed", any(condition.reason == COLLAPSED for condition in status.conditions)),
        ("gvm_job_start_time_seconds", _unix(status.start_time)),
        ("gvm_job_completion_time_seconds", _unix(status.completion_time)),
        ("gvm_job_waiting_since_timestamp_seconds", _waiting_since(manifest, status)),
    ):
        if value is not None:
            yield Series(name, key), float(value)
    for role in names.ROLES:
        counts = status.role(role)
        desired = 0 if status.phase in (*TERMINAL, "Suspended") else counts.desired
        yield Series("gvm_job_pods_desired", (*key, role)), float(desired)
        yield Series("gvm_job_pods_ready", (*key, role)), float(counts.ready)
        num_gpus = float(desired * _gpus_per_pod(manifest, role))
        yield Series("gvm_job_gpus", (*key, role)), num_gpus
        if num_gpus:
            yield Series("gvm_job_active_gpus", (*key, role)), num_gpus


def _kind(manifest: Manifest) -> tuple[str, str, str]:
    """Policy, algorithm and model, with defaults for those that the job does not name."""
    return (
        _text(manifest, "allocation", "policy") or "gvm_auto",
        _text(manifest, "algorithm", "name") or "grpo",
        _text(manifest, "model", "path"),
    )


def _text(manifest: Manifest, section: str, field: str) -> str:
    return str(((manifest.get("spec") or {}).get(section) or {}).get(field) or "")


def _gpus_per_pod(manifest: Manifest, role: str) -> int:
    """Number of GPUs per pod of the role, or 0 if the job was never valid."""
    resources = ((manifest.get("spec") or {}).get(role) or {}).get("resources") or {}
    try:
        return ResourcesSpec.model_validate(resources).num_gpus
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
