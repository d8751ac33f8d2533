"""Decides whether a job may enter the queue that its labels name. Pure."""

from dataclasses import replace

from gvm_api.errors import SpecError
from gvm_operator.children.queue_labels import QUEUE_LABEL, queue_of
from gvm_operator.children.workload import ADMITTED
from gvm_operator.decision.acceptance import INVALID_QUEUE, INVALID_SPEC, Acceptance, with_warnings
from gvm_operator.decision.configuration import Operator
from gvm_operator.decision.observed import Observed, is_leaving
from gvm_operator.decision.queueing import admission, priority
from gvm_operator.decision.queueing.request import Request, request_of
from gvm_operator.decision.queueing.state import WorkloadState


def enter(observed: Observed, acceptance: Acceptance, operator: Operator) -> tuple[Acceptance, Request | None]:
    """The acceptance with the queue's problems and warnings, and the job's request unless it stays outside."""
    if not queue_of(observed.job):
        return acceptance, None
    if message := _problem(observed, serves_queues=operator.serves_queues):
        # A running job continues, because stopping it would lose more than its place in a queue.
        job = acceptance.job if observed.is_started else None
        return Acceptance(job=job, reason=INVALID_QUEUE, message=message), None
    if acceptance.job is None:
        return acceptance, None
    try:
        request = request_of(observed, acceptance.job, operator)
    except SpecError as error:
        suspended = acceptance.job if acceptance.job.spec.suspend else None
        return Acceptance(job=suspended, reason=INVALID_SPEC, message=str(error)), None
    if message := _lost_flavor(observed):
        return replace(acceptance, reason=INVALID_QUEUE, message=message), request
    return with_warnings(acceptance, [*request.warnings, *admission.unapplied_settings(observed, request)]), request


def refusal_without_queue(observed: Observed) -> Acceptance | None:
    """Why a job may not run where every job needs a queue. One that has run since before that rule may go on."""
    if queue_of(observed.job) or (_runs_unqueued(observed) and not WorkloadState.of(observed).exists):
        return None
    message = f"label {QUEUE_LABEL}: is missing, but this operator only runs jobs that Kueue admits; name a LocalQueue"
    return Acceptance(job=None, reason=INVALID_QUEUE, message=message)


def _problem(observed: Observed, *, serves_queues: bool) -> str:
    queue = queue_of(observed.job)
    if not serves_queues:
        return (
            f"label {QUEUE_LABEL}: this operator does not support Kueue, so the job cannot wait in queue {queue!r}; "
            "set settings.kueue=true in its chart, or remove the label"
        )
    was_admitted = observed.is_started and not _runs_unqueued(observed)
    if was_admitted or WorkloadState.of(observed).exists:
        return ""
    named = priority.labelled_class(observed.job)
    if named is not None and named not in observed.shared:
        return str(priority.problem(named))
    if _runs_unqueued(observed):
        return (
            f"label {QUEUE_LABEL}: was added while the job runs, so the job continues without waiting in queue "
            f"{queue!r}; suspend it if it should wait there"
        )
    return ""


def _runs_unqueued(observed: Observed) -> bool:
    """Whether the job has servers that were created without an admission."""
    labels = [child["metadata"]["labels"] for child in observed.of_kind("Deployment") if not is_leaving(child)]
    return bool(labels) and not any(ADMITTED.items() <= own.items() for own in labels)


def _lost_flavor(observed: Observed) -> str:
    """The problem of a running job whose ResourceFlavor has been deleted. Empty if there is none."""
    lost = admission.lost_flavors(observed)
    if not lost or not observed.of_kind("Deployment"):
        return ""
    return (
        f"there is no ResourceFlavor {lost[0]!r} any more, which Kueue chose for this job; create it, because no pod "
        "can be replaced without it"
    )
