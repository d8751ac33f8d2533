"""The job's status: phases, conditions, counts and the learner's figures, from what is observed. Pure."""

from collections.abc import Sequence
from datetime import UTC, datetime
from typing import Any

from gvm_api import names
from gvm_api.figures.health.finding import with_warning
from gvm_api.load import one_line
from gvm_api.progress import Progress
from gvm_api.run_directory import resumption_after
from gvm_api.spec import GVMTrainingJob
from gvm_api.status import TERMINAL, CopiedModels, JobStatus, Phase, RoleStatus
from gvm_operator.children.labels import JOB_LABEL, ROLE_LABEL
from gvm_operator.children.placement import followers
from gvm_operator.children.site import Images
from gvm_operator.decision import claims, conditions, earlier_messages, nodes, reports
from gvm_operator.decision.acceptance import Acceptance
from gvm_operator.decision.actions import Refusal
from gvm_operator.decision.conditions import Verdict
from gvm_operator.decision.deadlines import startup
from gvm_operator.decision.failures import failure_of, history, silence
from gvm_operator.decision.gang import Gang
from gvm_operator.decision.health import with_health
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
    role_of,
    runs,
    saved_report,
    stamp,
    stop_message,
    volume_name,
)
from gvm_operator.decision.reasons import (
    RESTARTS,
    SILENT,
    creation_trouble,
    on_nodes,
    removal,
    stopping_message,
    trouble,
    unreachable_node_trouble,
)

_FINISHED = "Finished"
"""Reason why a learner is not running: its processes have ended successfully, and its last report is being read."""


def refused_status(observed: Observed, acceptance: Acceptance) -> JobStatus:
    """The status of a job that cannot run."""
    ran = conditions.find(observed.status.conditions, conditions.LEARNER_RUNNING) is not None
    has_stopped = ran and not any(map(is_active, observed.own_pods))
    verdicts = [_accepted_verdict(acceptance), *(_not_running_verdicts("Suspended") if has_stopped else ())]
    suspended = conditions.find(observed.status.conditions, conditions.SUSPENDED)
    if suspended is not None and suspended.reason == "Queued":
        message = "the job has left its queue"
        verdicts.append(Verdict(type=conditions.SUSPENDED, status=True, reason="Suspended", message=message))
    counts = _counts(observed, _none_desired(observed)) if has_stopped else {}
    return _update_status(
        observed, verdicts, phase="Pending", message=acceptance.message, lost_fields=acceptance.lost_fields, **counts
    )


def live_status(observed: Observed, acceptance: Acceptance, learner: Gang) -> JobStatus:
    """The status of a job that is starting or running."""
    job, status = acceptance.job, observed.status
    assert job is not None
    roles = _roles(observed, job, learner.attempt)
    verdicts = [
        _accepted_verdict(acceptance),
        _unreachable_verdict(observed, learner) or _rollout_verdict(observed, job, roles[names.ROLLOUT]),
        _servers(
            observed,
            conditions.ALLOCATOR_READY,
            names.ALLOCATOR,
            roles[names.ALLOCATOR],
            follows_learner=names.ALLOCATOR in followers(job, observed.access_modes),
        ),
        _learner_verdict(observed, job, learner, roles),
        *_created_verdicts(observed),
        *_resumed_verdicts(status),
        *reports.verdicts(status, observed.report_of(learner.attempt)),
    ]
    is_running = verdicts[3].status or verdicts[3].reason == _FINISHED
    placed = any(is_placed(pod) for role in names.ROLES for pod in observed.pods_of(role) if is_active(pod))
    phase: Phase = "Running" if is_running else "Starting" if placed else "Pending"
    counts, serving_role = _counts(observed, roles), names.ROLLOUT
    if job.spec.rollout.colocate:
        serving_role = names.LEARNER
        counts["replicas"] = job.spec.rollout.replicas if any(map(is_active, observed.pods_of(names.LEARNER))) else 0
    troubles = [verdict for verdict in verdicts if verdict.is_trouble]
    # Servers that lack a node may only have to wait, so they must not hide a claim that needs the user.
    urgent = [verdict.type for verdict in sorted(troubles, key=lambda verdict: verdict.reason not in claims.REASONS)]
    reported = _update_status(
        observed,
        verdicts,
        phase=phase,
        start_time=status.start_time or stamp(observed.now),
        **history(observed, learner.attempt),
        startup=None if is_running else startup(observed, learner),
        progress=reports.figures(status, observed.report_of(learner.attempt), job.spec.algorithm.max_iterations),
        checkpoints=f"{volume_name(job)}: {job.metadata.name}/checkpoints",
        resumes_from=None,
        lost_fields=(),
        selector=f"{JOB_LABEL}={job.metadata.name},{ROLE_LABEL}={serving_role}",
        **counts,
    )
    foremost = conditions.find(reported.conditions, urgent[0] if urgent else conditions.LEARNER_RUNNING)
    return reported.model_copy(update={"message": foremost.message if foremost else ""})


def copying_status(
    observed: Observed, acceptance: Acceptance, copies: Verdict, copied: CopiedModels | None = None
) -> JobStatus:
    """The status of a job that waits for the models of other jobs."""
    ran = conditions.find(observed.status.conditions, conditions.LEARNER_RUNNING) is not None
    verdicts = [
        _accepted_verdict(acceptance),
        copies,
        *(_not_running_verdicts("Starting") if ran else ()),
        *_created_verdicts(observed),
        *_resumed_verdicts(observed.status),
    ]
    return _update_status(
        observed,
        verdicts,
        phase="Pending",
        message=copies.message,
        copied_models=copied,
        resumes_from=None,
        lost_fields=(),
    )


def suspended_status(observed: Observed, acceptance: Acceptance, *, waiting: str = "") -> JobStatus:
    """The status of a job without pods, or whose pods are stopping.

    `waiting` says what it is waiting for, unless the user suspended it.
    """
    remaining = [pod for pod in observed.pods if is_active(pod)]
    reason, message = ("Queued", waiting) if waiting else ("Suspended", "all pods are gone")
    if remaining:
        reason, message = "Suspending", stopping_message(remaining)
    stopped = _after_stop(observed)
    if stopped.resumes_from is not None:
        iteration = stopped.progress.iteration if stopped.resumes_from == "Checkpoint" else None
        message += f"; the run will {resumption_after(iteration)}"
    verdicts = [
        _accepted_verdict(acceptance),
        *_not_running_verdicts("Suspended"),
        Verdict(type=conditions.SUSPENDED, status=not remaining, reason=reason, message=message),
    ]
    phase: Phase = observed.status.phase if remaining else "Suspended"
    counts = _counts(observed, _none_desired(observed))
    return _update_status(
        observed,
        verdicts,
        phase=phase,
        message=message,
        progress=stopped.progress,
        resumes_from=stopped.resumes_from,
        lost_fields=acceptance.lost_fields,
        **history(observed, observed.attempt),
        **counts,
    )


def _after_stop(observed: Observed) -> JobStatus:
    """The status with what a stopped learner has left. Once its pod is gone, the status is the only record."""
    pods = observed.learners_of(observed.attempt)
    if (gone := observed.stopped_learner) is not None and not observed.is_inherited(gone):
        pods.append(gone)
    for pod in pods:
        saved = saved_report(pod)
        if saved is not None:
            return reports.with_saved_figures(observed.status, saved)
    return earlier_messages.with_resumption(observed.status, "\n".join(map(stop_message, pods)))


def ended_status(observed: Observed, reason: str, message: str) -> JobStatus:
    """The status of a finished job. `reason` is Complete, or the reason of the failure."""
    is_complete, attempt = reason == "Complete", observed.attempt
    end = Verdict(
        type=conditions.COMPLETE if is_complete else conditions.FAILED, status=True, reason=reason, message=message
    )
    status, report = observed.status, observed.report_of(attempt)
    last = reports.verdicts(status, report) if is_complete else []
    if is_complete and conditions.find(status.conditions, conditions.MIRRORED):  # it only succeeds after that
        last.append(reports.part(conditions.MIRRORED, ""))
    return _update_status(
        observed,
        [*_not_running_verdicts("Finished"), *last, end],
        phase="Succeeded" if is_complete else "Failed",
        start_time=observed.status.start_time or stamp(observed.now),
        completion_time=stamp(observed.now),
        resumes_from=None,
        message=message,
        progress=(reports.final_figures if is_complete else reports.figures)(status, report),
        **history(observed, attempt),
    )


def result(observed: Observed) -> str:
    """The result of a finished run in one line."""
    report = observed.report_of(observed.attempt)
    return with_warning(
        reports.result(observed.status, report) + reports.resumption_note(report), report.findings if report else ()
    )


def with_pod_counts(observed: Observed, *, keeps_servers: bool = False) -> JobStatus:
    """A finished job with its current pods. None are desired, except for servers that the clean-up policy keeps."""
    roles = _none_desired(observed)
    if keeps_servers:
        for child in observed.of_kind("Deployment"):
            role = role_of(child)
            roles[role] = _count(role, observed.pods_of(role), child["spec"].get("replicas", 1))
    return _update_status(observed, [], **_counts(observed, roles))


def with_images(status: JobStatus, job: GVMTrainingJob, images: Images) -> JobStatus:
    """Add the images with which `gvm` starts pods that read the job's volume."""
    for_readers = {
        "allocator_image": job.spec.allocator.image or images.allocator,
        "learner_image": job.spec.learner.image or images.for_job(job).learner,
        "pull_secrets": images.pull_secrets,
    }
    return status.model_copy(update=for_readers)


def with_refusals(observed: Observed, status: JobStatus, refusals: Sequence[Refusal]) -> JobStatus:
    """Add rejected actions to the status, because the user must know about them.

    `observed` contains the previous status, so that a continuing rejection is not reported as a new transition.
    """
    if not refusals or status.phase in TERMINAL:
        return status
    verdict = Verdict(type=conditions.CREATED, status=False, reason="Refused", message=refusals[0].message)
    previous = conditions.find(observed.status.conditions, conditions.CREATED)
    kept = [
        previous if previous and condition.type == conditions.CREATED else condition for condition in status.conditions
    ]
    generation = observed.job["metadata"].get("generation")
    updated = conditions.apply_verdicts(kept, [verdict], now=observed.now, generation=generation)
    return with_health(observed, status.model_copy(update={"conditions": updated, "message": verdict.message}))


def _update_status(observed: Observed, verdicts: Sequence[Verdict], **changes: Any) -> JobStatus:
    """The previous status, updated with these conditions and fields."""
    generation = observed.job["metadata"].get("generation")
    updated = conditions.apply_verdicts(observed.status.conditions, verdicts, now=observed.now, generation=generation)
    return observed.status.model_copy(update={"conditions": updated, "observed_generation": generation, **changes})


def _accepted_verdict(acceptance: Acceptance) -> Verdict:
    return Verdict(
        type=conditions.ACCEPTED,
        status=acceptance.reason == "Accepted",
        reason=acceptance.reason,
        message=acceptance.message,
        is_trouble=acceptance.reason != "Accepted",
    )


def _rollout_verdict(observed: Observed, job: GVMTrainingJob, counts: RoleStatus) -> Verdict:
    if not job.spec.rollout.colocate:
        follows = names.ROLLOUT in followers(job, observed.access_modes)
        return _servers(observed, conditions.ROLLOUT_READY, names.ROLLOUT, counts, follows_learner=follows)
    message = f"{counts.summary} servers in the learner's pod are ready"
    reason = "Ready" if counts.ready else "Starting"  # the learner's condition reports the pod's problems
    return Verdict(type=conditions.ROLLOUT_READY, status=counts.ready > 0, reason=reason, message=message)


def _servers(
    observed: Observed, condition: str, role: str, counts: RoleStatus, *, follows_learner: bool = False
) -> Verdict:
    message = f"{counts.summary} pods are ready"
    if counts.ready >= counts.desired:
        return Verdict(type=condition, status=True, reason="Ready", message=message)
    pods = _unready_pods(observed, role)
    if role == names.ALLOCATOR and (
        problem := unreachable_node_trouble(nodes.lost_pods(observed, role))
    ):  # it is not replaced yet
        return Verdict(type=condition, status=False, reason=problem.reason, message=problem.message, is_trouble=True)
    if follows_learner and not any(map(is_placed, [*pods, *observed.pods_of(names.LEARNER)])):
        message = "waiting for the learner's node, because the volume can only be mounted on one"
        return Verdict(type=condition, status=False, reason="Starting", message=message)
    if problem := trouble(pods, observed.now) or creation_trouble(observed.of_role("Deployment", role)):
        return Verdict(type=condition, status=False, reason=problem.reason, message=problem.message, is_trouble=True)
    return Verdict(type=condition, status=False, reason="Starting", message=message + _starting_nodes_text(pods))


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


def _unreachable_verdict(observed: Observed, learner: Gang) -> Verdict | None:
    """What the learner is waiting for, if it reports this and Kubernetes shows no problem with the servers' pods."""
    progress = observed.report_of(learner.attempt)
    pods = _unready_pods(observed, names.ROLLOUT)
    if progress is None or progress.waiting is None or learner.state != "run" or trouble(pods, observed.now):
        return None
    waiting = progress.waiting
    # Without the duration, which would change the message, and write the status, every time.
    since = stamp(datetime.fromtimestamp(waiting.since, UTC))
    message = one_line(f"{waiting.who} has been waiting for {waiting.target} since {since}: {waiting.cause}")
    kind = conditions.ROLLOUT_READY
    return Verdict(type=kind, status=False, reason="ServersUnreachable", message=message, is_trouble=True)


def _learner_verdict(observed: Observed, job: GVMTrainingJob, learner: Gang, roles: dict[str, RoleStatus]) -> Verdict:
    def verdict(is_running: bool, reason: str, message: str, *, is_trouble: bool = False) -> Verdict:
        return Verdict(
            type=conditions.LEARNER_RUNNING, status=is_running, reason=reason, message=message, is_trouble=is_trouble
        )

    if learner.state == "complete":
        return verdict(False, _FINISHED, "reading the final results")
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
        return verdict(False, _FINISHED, "reading the final results")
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


def _running_verdict(progress: Progress | None, progress_error: str) -> Verdict:
    kind, unknown = conditions.LEARNER_RUNNING, "the learner is running, but its progress cannot be read"
    if progress_error:
        message = f"{unknown} from the allocator: {progress_error}"
        return Verdict(type=kind, status=True, reason="ProgressUnknown", message=message, is_trouble=True)
    activity = f"iteration {progress.iteration} of {progress.max_iterations}" if progress else ""
    activity = with_warning(activity + reports.resumption_note(progress), progress.findings if progress else ())
    return Verdict(type=kind, status=True, reason="Running", message=activity or f"{unknown} from the allocator")


def _created_verdicts(observed: Observed) -> list[Verdict]:
    """The Created condition, which only exists once an object was missing. `with_refusals` may set it to False."""
    for claim in filter(is_leaving, observed.of_kind("PersistentVolumeClaim")):
        message = (
            f"somebody deleted PersistentVolumeClaim {claim['metadata']['name']}; copy its checkpoints now, because it "
            "goes when no pod uses it any more, and the run then starts from the beginning"
        )
        return [Verdict(type=conditions.CREATED, status=False, reason="ClaimDeleted", message=message, is_trouble=True)]
    if conditions.find(observed.status.conditions, conditions.CREATED) is None:
        return []
    return [Verdict(type=conditions.CREATED, status=True, reason="Created", message="all objects were created")]


def _resumed_verdicts(status: JobStatus) -> list[Verdict]:
    if conditions.find(status.conditions, conditions.SUSPENDED) is None:
        return []
    return [Verdict(type=conditions.SUSPENDED, status=False, reason="Resumed", message="the job was resumed")]


def _not_running_verdicts(reason: str) -> list[Verdict]:
    kinds = (conditions.ROLLOUT_READY, conditions.ALLOCATOR_READY, conditions.LEARNER_RUNNING)
    states = {"Suspended": "the job is suspended", "Starting": "the job waits for its model"}
    message = states.get(reason, "the run is finished")
    return [Verdict(type=kind, status=False, reason=reason, message=message) for kind in kinds]


def _roles(observed: Observed, job: GVMTrainingJob, attempt: int) -> dict[str, RoleStatus]:
    desired = {names.ROLLOUT: job.spec.rollout.replicas, names.ALLOCATOR: 1, names.LEARNER: job.spec.learner.replicas}
    pods = {role: observed.pods_of(role) for role in desired}
    pods[names.LEARNER] = observed.pods_of(names.LEARNER, attempt=attempt)
    if job.spec.rollout.colocate:  # that pod is ready when all its servers are, and ends with any of them
        pods[names.ROLLOUT] = pods[names.LEARNER] * job.spec.rollout.replicas
    return {role: _count(role, pods[role], desired[role]) for role in desired}


def _none_desired(observed: Observed) -> dict[str, RoleStatus]:
    return {role: _count(role, observed.pods_of(role), 0) for role in names.ROLES}


def _counts(observed: Observed, roles: dict[str, RoleStatus]) -> dict[str, Any]:
    servers = sum(is_active(pod) for pod in observed.pods_of(names.ROLLOUT))
    return {"roles": tuple(roles[role] for role in names.ROLES), "replicas": servers}


def _count(role: str, pods: Sequence[Manifest], desired: int) -> RoleStatus:
    failed = sum(phase_of(pod) == "Failed" for pod in pods)
    return RoleStatus.of(role, desired=desired, ready=sum(map(is_ready, pods)), failed=failed)
