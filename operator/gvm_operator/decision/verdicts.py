"""What each condition of a job says, from what is observed. Pure."""

from collections.abc import Sequence
from datetime import UTC, datetime
from urllib.parse import urlsplit

from gvm_api import names
from gvm_api.finding import with_warning
from gvm_api.load import one_line
from gvm_api.progress import Progress
from gvm_api.spec import GVMTrainingJob
from gvm_api.status import JobStatus, RoleStatus
from gvm_operator.children.placement import followers
from gvm_operator.decision import conditions, nodes, objects, reasons, reports
from gvm_operator.decision.acceptance import Acceptance
from gvm_operator.decision.conditions import ConditionState, met, troubled, unmet
from gvm_operator.decision.failures import failure_of, silence
from gvm_operator.decision.gang import Gang
from gvm_operator.decision.observed import Manifest, Observed

FINISHED = "Finished"
"""Reason why a learner is not running: its processes have ended successfully, and its last report is being read."""
SERVERS_UNREACHABLE = "ServersUnreachable"
"""Reason why the servers are not ready: the learner waits, because none of them answers."""
NOT_ANSWERING = "NotAnswering"
"""Reason why a role is not ready: a pod that has been ready fails its probe, as when a server's engine hangs."""


def accepted_verdict(acceptance: Acceptance) -> ConditionState:
    """The condition Accepted."""
    verdict = met if acceptance.reason == "Accepted" else troubled
    return verdict(conditions.ACCEPTED, acceptance.reason, acceptance.message)


def rollout_verdict(observed: Observed, job: GVMTrainingJob, counts: RoleStatus) -> ConditionState:
    """The condition RolloutReady."""
    kind, message = conditions.ROLLOUT_READY, f"{counts.summary} servers in the learner's pod are ready"
    if not job.spec.rollout.colocate:
        return ready_verdict(observed, job, kind, counts)
    # The learner's condition reports the pod's problems.
    return met(kind, "Ready", message) if counts.ready else unmet(kind, "Starting", message)


def ready_verdict(observed: Observed, job: GVMTrainingJob, condition: str, counts: RoleStatus) -> ConditionState:
    """Whether the pods of the servers or of the allocator are ready."""
    role, message = counts.name, f"{counts.summary} pods are ready"
    if counts.ready >= counts.desired:
        return met(condition, "Ready", message)
    pods = _unready_pods(observed, role)
    lost = nodes.lost_pods(observed, role) if role == names.ALLOCATOR else []  # it is not replaced yet
    if problem := reasons.unreachable_node_trouble(lost):
        return troubled(condition, problem.reason, problem.message)
    uncreated = reasons.creation_trouble(observed.of_role("Deployment", role))
    follows_learner = role in followers(job, observed.access_modes)
    if follows_learner and not uncreated and not any(map(objects.is_placed, [*pods, *observed.pods_of(names.LEARNER)])):
        message = "waiting for the learner's node, because the volume can only be mounted on one"
        return unmet(condition, "Starting", message)
    if problem := reasons.trouble(pods, observed.now) or uncreated:
        return troubled(condition, problem.reason, problem.message)
    if unready := reasons.unready_text(pods):
        message += f"; {unready}"
    if any(map(objects.has_stopped_answering, pods)):
        return troubled(condition, NOT_ANSWERING, message)
    return unmet(condition, "Starting", message)


def _starting_nodes_text(pods: Sequence[Manifest]) -> str:
    """Names the nodes of pods that have not started, because nothing else may show that such a node is dead."""
    where = reasons.on_nodes([pod for pod in pods if objects.phase_of(pod) == "Pending"])
    return f", starting{where}" if where else ""


def _unready_pods(observed: Observed, role: str) -> list[Manifest]:
    """Pods of servers or the allocator that are not ready, without failed ones that a newer ready pod has replaced.

    Kubernetes keeps evicted pods for days.
    """
    pods = observed.pods_of(role)
    newest = max((_created_at(pod) for pod in pods if objects.is_ready(pod)), default="")
    return [pod for pod in pods if not objects.is_ready(pod) and (objects.is_active(pod) or _created_at(pod) >= newest)]


def _created_at(pod: Manifest) -> str:
    return str(pod["metadata"].get("creationTimestamp", ""))


def unreachable_verdict(observed: Observed, learner: Gang) -> ConditionState | None:
    """What the learner is waiting for, if it reports this and Kubernetes shows no problem with the servers' pods."""
    progress = observed.report_of(learner.attempt)
    pods = _unready_pods(observed, names.ROLLOUT)
    if progress is None or progress.waiting is None or learner.state != "run" or reasons.trouble(pods, observed.now):
        return None
    waiting = progress.waiting
    # Without the duration, which would change the message, and write the status, every time.
    since = objects.stamp(datetime.fromtimestamp(waiting.since, UTC))
    host = urlsplit(waiting.target).hostname
    named = [pod for pod in observed.pods_of(names.ROLLOUT) if host and pod["status"].get("podIP") == host]
    target = f"pod {named[0]['metadata']['name']} ({waiting.target})" if named else waiting.target
    cause = waiting.cause
    # The learner only knows that an address is missing, or does not answer. The pods show why.
    if not any(map(objects.is_ready, named)) and (unready := reasons.unready_text(pods)):
        target, cause = "a server", unready
    message = one_line(f"{waiting.who} has been waiting for {target} since {since}: {cause}")
    return troubled(conditions.ROLLOUT_READY, SERVERS_UNREACHABLE, message)


def learner_verdict(
    observed: Observed, job: GVMTrainingJob, learner: Gang, roles: dict[str, RoleStatus]
) -> ConditionState:
    """The condition LearnerRunning."""
    kind = conditions.LEARNER_RUNNING
    if learner.state == "complete":
        return unmet(kind, FINISHED, "reading the final results")
    if learner.state == "wait":
        return (unmet if learner.reason == "Stopping" else troubled)(kind, learner.reason, learner.message)
    if learner.attempt not in observed.learner_jobs and (missing := observed.missing_claims):
        message = f'persistentvolumeclaim "{missing[0]}" not found'  # as the scheduler would say
        return troubled(kind, "Unschedulable", message)
    counts, pods = roles[names.LEARNER], observed.pods_of(names.LEARNER, attempt=learner.attempt)
    progress = observed.report_of(learner.attempt)
    # The allocator may not answer, or may have another learner's report. A learner only starts running with all servers
    # ready, but can then lose some and continue.
    servers_ready = roles[names.ROLLOUT].ready > 0 and roles[names.ALLOCATOR].ready > 0
    may_run = servers_ready or conditions.is_true(observed.status.conditions, conditions.LEARNER_RUNNING)
    num_running = sum(map(objects.has_running_learner, pods))
    if silent := silence(observed, job, learner.attempt):
        seconds = job.spec.run_policy.restart_after_silence_seconds
        restart = (
            "if it hangs, delete its Job, and it restarts" if seconds is None else f"after {seconds} s it restarts"
        )
        message = f"{silent[1].message}; {restart} from its checkpoint"
        return ConditionState(type=kind, status=True, reason=reasons.SILENT, message=message, is_trouble=True)
    if may_run and progress is not None and progress.phase == "Running" and num_running == counts.desired:
        return _running_verdict(progress, observed.progress_error)  # even if a container that the user added has ended
    if problem := reasons.removal(observed.learners_of(learner.attempt)):  # its Job is about to fail
        return troubled(kind, problem.reason, f"{problem.message}; {reasons.RESTARTS}")
    if problem := reasons.trouble(pods, observed.now):
        return troubled(kind, problem.reason, problem.message)
    current = observed.learner_jobs.get(learner.attempt)
    if current is not None and current["spec"].get("suspend"):
        message = f"somebody else, such as Kueue or a webhook, has suspended Job {current['metadata']['name']}"
        return troubled(kind, "JobSuspended", message)
    if observed.uncreated:
        return troubled(kind, "FailedCreate", observed.uncreated)
    # Kubernetes sets the Job's condition seconds later, or not while another container runs.
    if any(objects.phase_of(pod) == "Succeeded" or objects.end_of(pod, names.LEARNER) for pod in pods):
        return unmet(kind, FINISHED, "reading the final results")
    cause = failure_of(observed, learner.attempt - 1)
    previous_failure = f"; the attempt before ended with {cause.message}" if cause else ""
    if counts.ready < counts.desired and not (job.spec.rollout.colocate and num_running):  # its servers are loading
        message = f"{counts.summary} learner pods are running{_starting_nodes_text(pods)}"
        return unmet(kind, "Starting", message + previous_failure)
    if may_run and (progress is None or progress.phase in ("Running", "Succeeded")):
        return _running_verdict(progress, observed.progress_error)
    connecting = "is loading the model or connecting to the servers"
    activity = connecting if servers_ready else "is waiting for servers and allocator"
    return unmet(kind, "Starting", ((progress and progress.message) or f"the learner {activity}") + previous_failure)


def _running_verdict(progress: Progress | None, progress_error: str) -> ConditionState:
    kind, unknown = conditions.LEARNER_RUNNING, "the learner is running, but its progress cannot be read"
    if progress_error:
        message = f"{unknown} from the allocator: {progress_error}"
        return ConditionState(type=kind, status=True, reason="ProgressUnknown", message=message, is_trouble=True)
    activity = f"iteration {progress.iteration} of {progress.max_iterations}" if progress else ""
    if progress and not progress.max_iterations:
        activity = f"SFT {progress.sft.text}" if progress.sft else "before SFT"
    activity = with_warning(activity + reports.resumption_note(progress), progress.findings if progress else ())
    return met(kind, "Running", activity or f"{unknown} from the allocator")


def created_verdicts(observed: Observed) -> list[ConditionState]:
    """The Created condition, which only exists once an object was missing. `with_refusals` may set it to False."""
    for claim in filter(objects.is_leaving, observed.of_kind("PersistentVolumeClaim")):
        message = (
            f"somebody deleted PersistentVolumeClaim {claim['metadata']['name']}; copy its checkpoints now, because it "
            "goes when no pod uses it any more, and the run then starts from the beginning"
        )
        return [troubled(conditions.CREATED, "ClaimDeleted", message)]
    if conditions.find(observed.status.conditions, conditions.CREATED) is None:
        return []
    return [met(conditions.CREATED, "Created", "all objects were created")]


def resumed_verdicts(status: JobStatus) -> list[ConditionState]:
    """The condition Suspended of a job that may run. It only exists once the job was suspended."""
    if conditions.find(status.conditions, conditions.SUSPENDED) is None:
        return []
    return [unmet(conditions.SUSPENDED, "Resumed", "the job was resumed")]


def not_running_verdicts(reason: str) -> list[ConditionState]:
    """The conditions of the three roles, if none of them has pods."""
    kinds = (conditions.ROLLOUT_READY, conditions.ALLOCATOR_READY, conditions.LEARNER_RUNNING)
    states = {"Suspended": "the job is suspended", "Starting": "the job waits for its model"}
    message = states.get(reason, "the run is finished")
    return [unmet(kind, reason, message) for kind in kinds]
