"""Kueue's settings that a job has had since a release which ignored them. Pure.

Topologies count since release 0.10.0, and the time limit since the one after it. Neither may stop a job that has done
without it, so the status records these settings when the operator first sees the job. One that is edited counts.
"""

import re
from dataclasses import replace

from gvm_api import names
from gvm_api.spec import GVMTrainingJob
from gvm_api.status import QueueStatus
from gvm_operator.children import queue_labels, topology
from gvm_operator.children.queue_labels import TIME_LIMIT_LABEL, queue_of
from gvm_operator.decision.observed import Observed
from gvm_operator.decision.queueing.state import WorkloadState

_NO_TOPOLOGIES = re.compile(r'pod set \w+: (Flavor "[^"]+" does not support TopologyAwareScheduling(, )?)+(;|$)')
"""How Kueue says that none of a queue's flavours has a topology."""


def with_record(observed: Observed, job: GVMTrainingJob) -> Observed:
    """The state with a `status.queue` that has the inherited settings which the job still has."""
    record = observed.status.queue or _first_record(observed, job)
    annotations = _topology_annotations(job)
    if not annotations or not set(annotations) <= set(record.inherited_topology):
        record = record.model_copy(update={"inherited_topology": (), "ignores_topology": False})
    elif _has_run_without_topologies(observed):
        record = record.model_copy(update={"ignores_topology": True})
    if record.ignored_time_limit != queue_labels.time_limit(observed.job):
        record = record.model_copy(update={"ignored_time_limit": None})
    return replace(observed, status=observed.status.model_copy(update={"queue": record}))


def _first_record(observed: Observed, job: GVMTrainingJob) -> QueueStatus:
    existing = WorkloadState.of(observed)
    has_run = bool(observed.status.start_time) or observed.is_started
    if not queue_of(observed.job) or not (has_run or existing.exists):
        return QueueStatus()
    has_topology = any(pod_set.get("topologyRequest") for pod_set in existing.spec.get("podSets", ()))
    ran_without_limit = has_run and not existing.label(TIME_LIMIT_LABEL)
    return QueueStatus(
        inherited_topology=_topology_annotations(job),
        ignores_topology=existing.exists and not has_topology,
        ignored_time_limit=queue_labels.time_limit(observed.job) if ran_without_limit else None,
        had_nodes=existing.exists and bool(observed.status.progress.iteration),
    )


def _has_run_without_topologies(observed: Observed) -> bool:
    """A job that was suspended during the upgrade has no Workload to show this, so Kueue's answer has to."""
    answer = WorkloadState.of(observed).condition("QuotaReserved").get("message", "")
    return bool(observed.status.start_time and _NO_TOPOLOGIES.search(answer))


def _topology_annotations(job: GVMTrainingJob) -> tuple[str, ...]:
    return tuple(
        f"{role}: {key}={value}"
        for role in names.ROLES
        for key, value in topology.settings_of(getattr(job.spec, role).pod_template).items()
    )
