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
from gvm_operator.decision import conditions, nodes, reports
from gvm_operator.decision.acceptance import Acceptance
from gvm_operator.decision.conditions import ConditionState
from gvm_operator.decision.failures import failure_of, silence
from gvm_operator.decision.gang import Gang
from gvm_operator.decision.observed import (
    Manifest,
    Observed,
    end_of,
    is_active,
    is_leaving,
    is_out_of_reach,
    is_placed,
    is_ready,
    phase_of,
    runs,
    stamp,
)
from gvm_operator.decision.reasons import (
    RESTARTS,
    SILENT,
    creation_trouble,
    on_nodes,
    removal,
    trouble,
    unreachable_node_trouble,
)

FINISHED = "Finished"
"""Reason why a learner is not running: its processes have ended successfully, and its last report is being read."""
SERVERS_UNREACHABLE = "ServersUnreachable"
"""Reason why the servers are not ready: the learner waits, because none of them answers."""


def accepted_verdict(acceptance: Acceptance) -> ConditionState:
    """The condition Accepted."""
    return ConditionState(
        type=conditions.ACCEPTED,
        status=acceptance.reason == "Accepted",
        reason=acceptance.reason,
        message=acceptance.message,
        is_trouble=acceptance.reason != "Accepted",
    )


def rollout_verdict(observed: Observed, job: GVMTrainingJob, counts: RoleStatus) -> ConditionState:
    """The condition RolloutReady."""
    if not job.spec.rollout.colocate:
        follows = names.ROLLOUT in followers(job, observed.access_modes)
        return ready_verdict(observed, conditions.ROLLOUT_READY, names.ROLLOUT, counts, follows_learner=follows)
    message = f"{counts.summary} servers in the learner's pod are ready"
    reason = "Ready" if counts.ready else "Starting"  # the learner's condition reports the pod's problems
    return ConditionState(type=conditions.ROLLOUT_READY, status=counts.ready > 0, reason=reason, message=message)


def ready_verdict(
    observed: Observed, condition: str, role: str, counts: RoleStatus, *, follows_learner: bool = False
) -> ConditionState:
    """Whether the pods of the servers or of the allocator are ready."""
    message = f"{counts.summary} pods are ready"
    if counts.ready >= counts.desired:
        return ConditionState(type=condition, status=True, reason="Ready", message=message)
    pods = _unready_pods(observed, role)
    lost = nodes.lost_pods(observed, role) if role == names.ALLOCATOR else []  # it is not replaced yet
    if problem := unreachable_node_trouble(lost):
        return ConditionState(
            type=condition, status=False, reason=problem.reason, message=problem.message, is_trouble=True
        )
    uncreated = creation_trouble(observed.of_role("Deployment", role))
    if follows_learner and not uncreated and not any(map(is_placed, [*pods, *observed.pods_of(names.LEARNER)])):
        message = "waiting for the learner's node, because the volume can only be mounted on one"
        return ConditionState(type=condition, status=False, reason="Starting", message=message)
    if problem := trouble(pods, observed.now) or uncreated:
        return ConditionState(
            type=condition, status=False, reason=problem.reason, message=problem.message, is_trouble=True
        )
    return ConditionState(type=condition, status=False, reason="Starting", message=message + _starting_nodes_text(pods))


def _starting_nodes_text(pods: Sequence[Manifest]) -> str:
    """Names the nodes of pods that have not started, because nothing else may show that such a node is dead."""
    where = on_nodes([pod for pod in pods if phase_of(pod) == "Pending"])
    return f", starting{where}" if where else ""


def _unready_pods(observed: Observed, role: str) -> list[Manifest]:
    """Pods of servers or the allocator that are not ready, without failed ones that a newer ready pod has replaced.

    Kubernetes keeps evicted pods for days.
    """
    pods = observed.pods_of(role)
    newest = max((_created_at(pod) for pod in pods if is_ready(pod)), default="")
    return [pod for pod in pods if not is_ready(pod) and (is_active(pod) or _created_at(pod) >= newest)]


def _created_at(pod: Manifest) -> str:
    return str(pod["metadata"].get("creationTimestamp", ""))


def unreachable_verdict(observed: Observed, learner: Gang) -> ConditionState | None:
    """What the learner is waiting for, if it reports this and Kubernetes shows no problem with the servers' pods."""
    progress = observed.report_of(learner.attempt)
    pods = _unready_pods(observed, names.ROLLOUT)
    if progress is None or progress.waiting is None or learner.state != "run" or trouble(pods, observed.now):
        return None
    waiting = progress.waiting
    # Without the duration, which would change the message, and write the status, every time.
    since = stamp(datetime.fromtimestamp(waiting.since, UTC))
    host = urlsplit(waiting.target).hostname
    named = [pod for pod in observed.pods_of(names.ROLLOUT) if host and pod["status"].get("podIP") == host]
    target = f"pod {named[0]['metadata']['name']} ({waiting.target})" if named else waiting.target
    message = one_line(f"{waiting.who} has been waiting for {target} since {since}: {waiting.cause}")
    kind = conditions.ROLLOUT_READY
    return ConditionState(type=kind, status=False, reason=SERVERS_UNREACHABLE, message=message, is_trouble=True)


def learner_verdict(
    observed: Observed, job: GVMTrainingJob, learner: Gang, roles: dict[str, RoleStatus]
) -> ConditionState:
    """The condition LearnerRunning."""

    def verdict(is_running: bool, reason: str, message: str, *, is_trouble: bool = False) -> ConditionState:
        return ConditionState(
            type=conditions.LEARNER_RUNNING, status=is_running, reason=reason, message=message, is_trouble=is_trouble
        )

    if learner.state == "complete":
        return verdict(False, FINISHED, "reading the final results")
    if learner.state == "wait":
        return verdict(False, learner.reason, learner.message, is_trouble=learner.reason != "Stopping")
    if learner.attempt not in observed.learner_jobs and (missing := observed.missing_claims):
        message = f'persistentvolumeclaim "{missing[0]}" not found'  # as the scheduler would say
        return verdict(False, "Unschedulable", message, is_trouble=True)
    counts, pods = roles[names.LEARNER], observed.pods_of(names.LEARNER, attempt=learner.attempt)
    progress = observed.report_of(learner.attempt)
    # The allocator may not answer, or may have another learner's report. A learner only starts running with all servers
    # ready, but can then lose some and continue.
    servers_ready = roles[names.ROLLOUT].ready > 0 and roles[names.ALLOCATOR].ready > 0
    may_run = servers_ready or conditions.is_true(observed.status.conditions, conditions.LEARNER_RUNNING)
    num_running = sum(is_active(pod) and runs(pod, names.LEARNER) and not is_out_of_reach(pod) for pod in pods)
    if silent := silence(observed, job, learner.attempt):
        seconds = job.spec.run_policy.restart_after_silence_seconds
        next_step = (
            "if it hangs, delete its Job, and it restarts" if seconds is None else f"after {seconds} s it restarts"
        )
        return verdict(True, SILENT, f"{silent[1].message}; {next_step} from its checkpoint", is_trouble=True)
    if may_run and progress is not None and progress.phase == "Running" and num_running == counts.desired:
        return _running_verdict(progress, observed.progress_error)  # even if a container that the user added has ended
    if problem := removal(observed.learners_of(learner.attempt)):  # its Job is about to fail
        return verdict(False, problem.reason, f"{problem.message}; {RESTARTS}", is_trouble=True)
    if problem := trouble(pods, observed.now):
        return verdict(False, problem.reason, problem.message, is_trouble=True)
    current = observed.learner_jobs.get(learner.attempt)
    if current is not None and current["spec"].get("suspend"):
        message = f"somebody else, such as Kueue or a webhook, has suspended Job {current['metadata']['name']}"
        return verdict(False, "JobSuspended", message, is_trouble=True)
    if observed.uncreated:
        return verdict(False, "FailedCreate", observed.uncreated, is_trouble=True)
    # Kubernetes sets the Job's condition seconds later, or not while another container runs.
    if any(phase_of(pod) == "Succeeded" or end_of(pod, names.LEARNER) for pod in pods):
        return verdict(False, FINISHED, "reading the final results")
    cause = failure_of(observed, learner.attempt - 1)
    previous_failure = f"; the attempt before ended with {cause.message}" if cause else ""
    if counts.ready < counts.desired and not (job.spec.rollout.colocate and num_running):  # its servers are loading
        return verdict(
            False,
            "Starting",
            f"{counts.summary} learner pods are running{_starting_nodes_text(pods)}{previous_failure}",
        )
    if may_run and (progress is None or progress.phase in ("Running", "Succeeded")):
        return _running_verdict(progress, observed.progress_error)
    connecting = "is loading the model or connecting to the servers"
    activity = connecting if servers_ready else "is waiting for servers and allocator"
    return verdict(False, "Starting", ((progress and progress.message) or f"the learner {activity}") + previous_failure)


def _running_verdict(progress: Progress | None, progress_error: str) -> ConditionState:
    kind, unknown = conditions.LEARNER_RUNNING, "the learner is running, but its progress cannot be read"
    if progress_error:
        message = f"{unknown} from the allocator: {progress_error}"
        return ConditionState(type=kind, status=True, reason="ProgressUnknown", message=message, is_trouble=True)
    activity = f"iteration {progress.iteration} of {progress.max_iterations}" if progress else ""
    if progress and not progress.max_iterations:
        activity = f"SFT {progress.sft.text}" if progress.sft else "before SFT"
    activity = with_warning(activity + reports.resumption_note(progress), progress.findings if progress else ())
    return ConditionState(type=kind, status=True, reason="Running", message=activity or f"{unknown} from the allocator")


def created_verdicts(observed: Observed) -> list[ConditionState]:
    """The Created condition, which only exists once an object was missing. `with_refusals` may set it to False."""
    for claim in filter(is_leaving, observed.of_kind("PersistentVolumeClaim")):
        message = (
            f"somebody deleted PersistentVolumeClaim {claim['metadata']['name']}; copy its checkpoints now, because it "
            "goes when no pod uses it any more, and the run then starts from the beginning"
        )
        return [
            ConditionState(
                type=conditions.CREATED, status=False, reason="ClaimDeleted", message=message, is_trouble=True
            )
        ]
    if conditions.find(observed.status.conditions, conditions.CREATED) is None:
        return []
    return [ConditionState(type=conditions.CREATED, status=True, reason="Created", message="all objects were created")]


def resumed_verdicts(status: JobStatus) -> list[ConditionState]:
    """The condition Suspended of a job that may run. It only exists once the job was suspended."""
    if conditions.find(status.conditions, conditions.SUSPENDED) is None:
        return []
    return [ConditionState(type=conditions.SUSPENDED, status=False, reason="Resumed", message="the job was resumed")]


def not_running_verdicts(reason: str) -> list[ConditionState]:
    """The conditions of the three roles, if none of them has pods."""
    kinds = (conditions.ROLLOUT_READY, conditions.ALLOCATOR_READY, conditions.LEARNER_RUNNING)
    states = {"Suspended": "the job is suspended", "Starting": "the job waits for its model"}
    message = states.get(reason, "the run is finished")
    return [ConditionState(type=kind, status=False, reason=reason, message=message) for kind in kinds]
