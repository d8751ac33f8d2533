"""Executes a decision about a job and writes its status. Blocking, and independent of the cache."""

import logging
from collections.abc import Callable, Collection

from gvm_api.spec import KIND
from gvm_api.status import TERMINAL, JobStatus
from gvm_operator.clients.cluster import Cluster, ClusterError
from gvm_operator.decision import events, job_status
from gvm_operator.decision.observed import Manifest, Observed
from gvm_operator.decision.result import ReconcileResult
from gvm_operator.runtime.execution import ActionResults, Executor, status_patch

logger = logging.getLogger(__name__)

Saw = Callable[[Manifest], object]
"""Called with every object that the API server returns."""


def carry_out(
    cluster: Cluster, observed: Observed, decision: ReconcileResult, saw: Saw, unknown_kinds: Collection[str] = ()
) -> tuple[JobStatus, ActionResults]:
    """Execute the decision, as `Executor.perform` does, and write the status. Returns the outcomes of both.

    Raises:
        ClusterError: the status cannot be written, e.g. (409) because the job has changed since.
    """
    if decision.status.phase in TERMINAL:  # first, so that the end is recorded even if cleaning up fails
        _write_status(cluster, observed, decision.status, saw)
    done = Executor(cluster, observed.job).perform(decision.actions, unknown_kinds)
    for manifest in done.seen:
        saw(manifest)
    for refusal in done.refusals:
        logger.warning("%s: %s", _name(observed), refusal.message)
    status = job_status.with_refusals(observed, decision.status, done.refusals)
    if status.phase not in TERMINAL:
        _write_status(cluster, observed, status, saw)
    return status, done


def _write_status(cluster: Cluster, observed: Observed, status: JobStatus, saw: Saw) -> None:
    job = observed.job
    if status == observed.status:
        return
    try:
        written = cluster.patch_status(job, status_patch(status))
    except ClusterError as error:
        if error.code == 404:
            return  # deleted; the watch reports it
        if error.code == 409:  # changed; the next pass decides again
            saw({**cluster.get(KIND, job["metadata"]["namespace"], observed.name), "kind": KIND})
        raise
    saw({**written, "kind": KIND})
    for event in events.transitions(observed.status, status):
        _record(cluster, observed, event)


def _record(cluster: Cluster, observed: Observed, event: events.Event) -> None:
    """Events are only for people, so an event that cannot be recorded is not an error."""
    try:
        cluster.record(events.manifest(event, observed.job, observed.now))
    except ClusterError as error:
        logger.warning("%s: the event %s was not recorded: %s", _name(observed), event.reason, error)
    logger.info("%s: %s: %s", _name(observed), event.reason, event.message)


def _name(observed: Observed) -> str:
    return f"{observed.job['metadata']['namespace']}/{observed.name}"
