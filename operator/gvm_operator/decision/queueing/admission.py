"""Whether a job may enter the queue that its labels name, and how its admission compares with its request. Pure."""

from collections.abc import Iterator, Sequence
from dataclasses import replace

from gvm_api import names
from gvm_api.errors import SpecError, SpecProblem
from gvm_operator.children import topology, workload
from gvm_operator.children.queue_labels import QUEUE_LABEL, TIME_LIMIT_LABEL, queue_of
from gvm_operator.children.workload import ADMITTED, REQUEST_LABEL
from gvm_operator.decision.acceptance import INVALID_QUEUE, INVALID_SPEC, Acceptance, with_warnings
from gvm_operator.decision.configuration import Operator
from gvm_operator.decision.objects import is_leaving
from gvm_operator.decision.observed import Manifest, Observed
from gvm_operator.decision.queueing import priority
from gvm_operator.decision.queueing.request import Request, request_of
from gvm_operator.decision.queueing.state import WorkloadState

_LATER = "only applies from the job's next admission; to get one now, suspend and resume the job"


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
    if (lost := _lost_flavors(observed)) and observed.of_kind("Deployment"):
        message = (
            f"there is no ResourceFlavor {lost[0]!r} any more, which Kueue chose for this job; create it, because no "
            "pod can be replaced without it"
        )
        return replace(acceptance, reason=INVALID_QUEUE, message=message), request
    return with_warnings(acceptance, [*request.warnings, *_unapplied_settings(observed, request)]), request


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


def may_run(observed: Observed, request: Request) -> bool:
    """Whether the job may have pods: Kueue has admitted it, and neither side has withdrawn.

    A job that has no pods yet must also want what was admitted, because it could be changed in the meantime.
    """
    if not WorkloadState.of(observed).is_admitted or _is_abandoned(observed):
        return False
    return bool(observed.of_kind("Deployment")) or is_usable(observed, request)


def is_usable(observed: Observed, request: Request) -> bool:
    """Whether the job can start with the quota that is reserved for it."""
    existing = WorkloadState.of(observed)
    if request.missing or _lost_flavors(observed) or _is_abandoned(observed):
        return False
    is_current = existing.label(REQUEST_LABEL) == request.label(REQUEST_LABEL)
    return is_current and not priority.is_blocked(existing, request.priority)


def _lost_flavors(observed: Observed) -> list[str]:
    """Resource flavours of the job's admission that do not exist any more."""
    return [flavor.name for flavor in WorkloadState.of(observed).flavors if flavor not in observed.shared]


def with_placement(observed: Observed, children: Sequence[Manifest], request: Request) -> Sequence[Manifest]:
    """The children, with the placement that Kueue chose for their pods.

    Without those that create pods if the placement cannot be read any more.
    """
    if _lost_flavors(observed):
        return [child for child in children if not workload.has_pods(child)]
    existing = WorkloadState.of(observed)
    flavors = {flavor.name: observed.shared[flavor] for flavor in existing.flavors}
    return [workload.with_placement(child, existing.status, flavors, request.pinned_roles) for child in children]


def waiting_message(observed: Observed, request: Request) -> str:
    """What the job is waiting for, including Kueue's explanation if there is one."""
    existing, queue, record = WorkloadState.of(observed), queue_of(observed.job), observed.status.queue
    if request.missing:
        return f"{request.missing[0]} not found; the job enters queue {queue} once you create it"
    if existing.spec.get("active") is False:
        cause = existing.condition("Evicted").get("message") or "The workload is deactivated"
        return f"stopped in queue {queue}: {cause}; to queue the job again, suspend and resume it"
    message = f"waiting in queue {queue}"
    # Until the job's pods are gone, QuotaReserved still describes the admission that it is leaving.
    explanation = existing.condition("Evicted" if existing.is_evicted else "QuotaReserved").get("message")
    if explanation and not _is_abandoned(observed):
        message += f": {explanation}"
    if record is not None and record.excluded_nodes:
        message += (
            f"; hardware faults rule out {', '.join(record.excluded_nodes)}, unless you suspend and resume the job now"
        )
    return message


def _unapplied_settings(observed: Observed, request: Request) -> Iterator[SpecProblem]:
    """A warning for each setting of a running job that its admission does not honour."""
    existing, wanted = WorkloadState.of(observed), request.manifest["spec"]
    if not existing.is_admitted or not observed.pod_controllers:
        return
    if existing.spec.get("queueName") != wanted["queueName"]:
        yield SpecProblem(f"label {QUEUE_LABEL}", f"{wanted['queueName']!r} {_LATER}")
    if existing.label(TIME_LIMIT_LABEL) != request.label(TIME_LIMIT_LABEL):
        yield SpecProblem(f"label {TIME_LIMIT_LABEL}", f"{request.label(TIME_LIMIT_LABEL) or 'its removal'} {_LATER}")
    if priority.is_blocked(existing, request.priority):
        yield SpecProblem("", f"{priority.describe(request.priority)} {_LATER}")
    for pod_set in wanted["podSets"]:
        role, count = pod_set["name"], pod_set["count"]
        num_admitted = existing.assignments.get(role, {}).get("count", count)
        if num_admitted != count:
            yield SpecProblem(
                f"spec.{role}.replicas", f"the job holds quota for {num_admitted}, and a quota for {count} {_LATER}"
            )
        if existing.topology_levels(role) and role not in request.pinned_roles and role != names.ALLOCATOR:
            reason = "a claim or a pod affinity keeps these pods from the nodes that Kueue's topology has assigned"
            yield SpecProblem(f"spec.{role}", f"{reason}, so they may block other jobs", topology.UNTIE)


def _is_abandoned(observed: Observed) -> bool:
    record = observed.status.queue
    return record is not None and record.abandoned_workload == WorkloadState.of(observed).metadata.get("uid")
