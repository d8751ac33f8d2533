"""The status that the operator writes for a job.

phase         Pending · Starting · Running · as the job is on its way down · refused
learner       says Starting, Running, nothing · its pods wait, fail, are of an earlier attempt
servers       all, some, none ready · troubled · one on its way out · out of the learner's reach
figures       the learner's · NaN and infinite ones · kept where the learner cannot be asked
reward        every sample judged, a few without a verdict, many
refusals      of the API server, told once
"""

from dataclasses import replace
from datetime import UTC, datetime, timedelta
from typing import Any

import pytest

from gvm_api.load import validate_job
from gvm_api.progress import Progress, Waiting
from gvm_api.status import JobProgress, JobStatus, RoleStatus
from gvm_operator.decision import conditions, events, job_status, reports
from gvm_operator.decision.acceptance import Acceptance
from gvm_operator.decision.actions import Delete, Refusal
from gvm_operator.decision.gang import Gang
from gvm_operator.decision.observed import Observed, read_status
from gvm_operator.runtime.execution import status_patch
from gvm_runs.figures.summary import UNCHANGED

NOW = datetime(2026, 3, 2, 12, 0, tzinfo=UTC)
LATER = NOW + timedelta(minutes=5)
RUN = Gang(state="run", attempt=0)
WORKING = Progress(phase="Running", iteration=3, max_iterations=20, step=12, accuracy=0.5, accept_rate=0.25)


def seen(job: Any, status: JobStatus | None = None, now: datetime = NOW, **what: Any) -> Observed:
    """A job that had this status, with children, pods and progress."""
    return Observed(job=job, status=status or JobStatus(), now=now, **what)


def live(
    make_job: Any,
    *pods: Any,
    progress: Progress | None = None,
    gang: Gang = RUN,
    before: JobStatus | None = None,
    now: datetime = NOW,
    **spec: Any,
) -> JobStatus:
    job = make_job(**spec)
    job["metadata"]["generation"] = 7
    observed = seen(job, before, now, pods=pods, progress=progress)
    return job_status.live_status(observed, Acceptance(job=validate_job(job)), gang)


def condition(status: JobStatus, kind: str) -> tuple[str, str, str]:
    job_condition = conditions.find(status.conditions, kind)
    assert job_condition is not None
    return job_condition.status, job_condition.reason, job_condition.message


@pytest.fixture
def team(make_pod: Any) -> tuple[Any, ...]:
    """A server, an allocator and a learner that are all up."""
    return make_pod("rollout"), make_pod("allocator"), make_pod("learner")


def test_a_job_is_pending_until_a_pod_has_a_node(make_job, make_pod) -> None:
    unplaced = [make_pod(role, phase="Pending", conditions=[]) for role in ("rollout", "learner")]
    assert live(make_job).phase == "Pending"
    assert live(make_job, *unplaced).phase == "Pending"
    placed = make_pod("allocator", phase="Pending", conditions=[{"type": "PodScheduled", "status": "True"}])
    assert live(make_job, *unplaced, placed).phase == "Starting"
    gone = make_pod("rollout", phase="Failed")
    assert live(make_job, *unplaced, gone).phase == "Pending", "a pod that has ended holds no node"


def test_job_is_running_once_the_learner_reports_running(make_job, team) -> None:
    starting = live(make_job, *team, progress=Progress(phase="Starting", message="loading the policy"))
    assert starting.phase == "Starting"
    assert condition(starting, "LearnerRunning") == ("False", "Starting", "loading the policy")
    assert starting.message == "loading the policy"
    running = live(make_job, *team, progress=WORKING)
    assert running.phase == "Running"
    assert condition(running, "LearnerRunning") == ("True", "Running", "iteration 3 of 20")


def test_without_progress_a_job_is_running_when_all_its_pods_are_ready(make_job, make_pod, team) -> None:
    running = live(make_job, *team)
    assert running.phase == "Running"
    assert "cannot be read from the allocator" in running.message
    for role in ("rollout", "allocator", "learner"):
        others = [pod for pod in team if role not in pod["metadata"]["name"]]
        assert live(make_job, *others).phase == "Starting"
    alone = live(make_job, make_pod("learner"))
    assert condition(alone, "LearnerRunning")[1:] == ("Starting", "the learner is waiting for servers and allocator")
    with_servers = live(make_job, *team, progress=Progress(phase="Starting"))
    assert condition(with_servers, "LearnerRunning")[2].startswith("the learner is loading the model or connecting")


@pytest.mark.parametrize("progress", [None, WORKING])
def test_job_needs_servers_to_start_running_but_keeps_running_if_it_loses_them(
    make_job, make_pod, team, progress: Progress | None
) -> None:
    learner = make_pod("learner")
    resumed = live(make_job, learner, progress=progress)
    assert resumed.phase == "Starting", "what it said before a pause may still stand"
    running = live(make_job, *team, progress=progress, before=resumed)
    assert live(make_job, learner, progress=progress, before=running).phase == "Running"
    says_otherwise = live(make_job, learner, progress=Progress(phase="Starting"), before=running)
    assert says_otherwise.phase == "Starting"


def test_progress_of_a_previous_learner_does_not_make_the_job_running(make_job, make_pod, team) -> None:
    old, new = make_pod(name="0", attempt=0, phase="Failed"), make_pod(name="1", attempt=1)
    servers, restarted = team[:2], Gang(state="run", attempt=1)
    before = live(make_job, *servers, make_pod(name="0"), progress=said_by("uid-0"))
    assert (before.phase, before.progress.iteration) == ("Running", 3)
    stale = live(make_job, *servers, old, new, progress=said_by("uid-0"), gang=restarted, before=before)
    assert (stale.phase, stale.progress.iteration, stale.progress.accuracy) == ("Starting", 3, 0.5), (
        "what was reached is still shown"
    )
    assert condition(stale, "LearnerRunning")[:2] == ("False", "Starting")
    reporting = live(make_job, *servers, old, new, progress=said_by("uid-1"), gang=restarted, before=stale)
    assert reporting.phase == "Running"


def test_waits_and_reward_problems_of_a_previous_learner_are_ignored(make_job, make_pod, team) -> None:
    troubled = {"waiting": WAITING, "unjudged_fraction": 0.5, "learner_id": "uid-0"}
    servers, restarted = team[:2], Gang(state="run", attempt=1)
    status = live(
        make_job,
        *servers,
        make_pod(name="1", attempt=1),
        progress=WORKING.model_copy(update=troubled),
        gang=restarted,
    )
    assert condition(status, "RolloutReady")[:2] == ("True", "Ready")
    assert conditions.find(status.conditions, "RewardJudging") is None


def test_replacement_learner_ignores_the_progress_of_the_deleted_pod(make_job, make_pod, team) -> None:
    servers, leaving = team[:2], going(make_pod(name="first"))
    status = live(make_job, *servers, leaving, make_pod(name="second"), progress=said_by("uid-first"))
    assert (status.phase, status.progress.iteration) == ("Starting", 0)


def test_recreated_job_ignores_the_success_reported_by_the_previous_job(make_job, team) -> None:
    done = said_by("uid-of-the-old-job").model_copy(update={"phase": "Succeeded", "iteration": 20})
    status = live(make_job, *team, progress=done)
    assert (status.phase, status.progress.iteration) == ("Starting", 0)
    assert "figures are unknown" in job_status.result(seen(make_job(), status, pods=team, progress=done))


def said_by(uid: str) -> Progress:
    return WORKING.model_copy(update={"learner_id": uid})


def going(pod: Any) -> Any:
    pod["metadata"]["deletionTimestamp"] = "2026-03-02T12:00:00Z"
    return pod


@pytest.mark.parametrize("role", ["rollout", "allocator", "learner"])
@pytest.mark.parametrize("why", ["it is going", "it is another job's"])
def test_terminating_or_foreign_pod_is_not_reported_as_a_failure(make_job, make_pod, team, role: str, why: str) -> None:
    killed = make_pod(role, "0-old", phase="Failed", terminated={"exitCode": 137, "reason": "Error"})
    if why == "it is going":
        going(killed)
    else:
        killed["metadata"]["labels"]["gvm.rlhflow.dev/job-uid"] = "uid-of-the-old-job"
    others = [pod for pod in team if role not in pod["metadata"]["name"]]
    status = live(make_job, *others, killed)
    verdict, reason, message = condition(status, CONDITIONS[role])
    assert (verdict, reason) == ("False", "Starting"), message
    assert status.role(role) == RoleStatus.of(role, desired=1, ready=0, failed=0)
    assert live(make_job, killed).phase == "Pending", "no pod of this job has a node"


def test_a_learner_whose_node_does_not_respond_is_not_running(make_job, make_pod, team) -> None:
    running = live(make_job, *team, progress=WORKING)
    conditions = [{"type": "ContainersReady", "status": "True"}, {"type": "Ready", "status": "False"}]
    lost = make_pod("learner", conditions=conditions) | {"spec": {"nodeName": "n1"}}
    status = live(make_job, *team[:2], lost, progress=WORKING, before=running)
    expected = ("False", "NodeNotReady", "pod a-learner-x: node n1 does not respond")
    assert condition(status, "LearnerRunning") == expected


def test_learner_disruption_is_reported_before_its_job_fails(make_job, make_pod, team) -> None:
    target = {"type": "DisruptionTarget", "status": "True", "message": "Eviction API: evicting"}
    going = make_pod("learner", conditions=[target]) | {"spec": {"nodeName": "n1"}}
    going["metadata"]["deletionTimestamp"] = "2026-03-02T12:00:00Z"
    status = live(make_job, *team[:2], going, progress=WORKING)
    assert condition(status, "LearnerRunning")[1] == "DisruptionTarget"


def test_a_gang_runs_when_all_its_pods_do(make_job, make_pod, team) -> None:
    status = live(make_job, *team, progress=WORKING, learner={"replicas": 2})
    assert condition(status, "LearnerRunning") == ("False", "Starting", "1/2 learner pods are running")
    assert live(make_job, *team, make_pod(name="2"), progress=WORKING, learner={"replicas": 2}).phase == "Running"


def test_a_gang_whose_first_pod_has_succeeded_is_not_starting_again(make_job, make_pod, team) -> None:
    servers = [pod for pod in team if "learner" not in pod["metadata"]["name"]]
    ended = make_pod(name="1", phase="Succeeded", ready=False)
    status = live(make_job, *servers, ended, make_pod(name="2"), progress=WORKING, learner={"replicas": 2})
    assert condition(status, "LearnerRunning") == ("False", "Finished", "reading the final results")
    assert status.phase == "Running"


def test_pods_of_an_earlier_attempt_do_not_count(make_job, make_pod) -> None:
    servers = make_pod("rollout"), make_pod("allocator")
    old, new = make_pod(name="0", attempt=0, phase="Failed"), make_pod(name="1", attempt=1)
    status = live(make_job, *servers, old, new, progress=WORKING, gang=Gang(state="run", attempt=1))
    assert (status.role("learner").summary, status.role("learner").failed, status.restarts) == ("1/1", 0, 1)
    assert status.phase == "Running"


def test_the_servers_that_are_ready_are_counted(make_job, make_pod) -> None:
    up, going = make_pod("rollout", "r1"), make_pod("rollout", "r2")
    going["metadata"]["deletionTimestamp"] = "2026-03-02T12:00:00Z"
    failed = make_pod("rollout", "r3", phase="Failed")
    status = live(make_job, up, going, failed, rollout={"replicas": 3})
    assert status.role("rollout").model_dump() == {
        "name": "rollout",
        "desired": 3,
        "ready": 1,
        "failed": 1,
        "summary": "1/3",
    }
    ready = live(make_job, up, rollout={"replicas": 1}, storage={"accessModes": ["ReadWriteMany"]})
    assert condition(ready, "RolloutReady") == ("True", "Ready", "1/1 pods are ready")
    assert condition(ready, "AllocatorReady") == ("False", "Starting", "0/1 pods are ready")


WAITING = Waiting(who="sampling", target="http://10.0.0.7:8000", cause="Connection refused", since=NOW.timestamp())
SAYS = "sampling has been waiting for http://10.0.0.7:8000 since 2026-03-02T12:00:00Z: Connection refused"


def test_unreachable_servers_are_not_ready_even_if_their_pods_are(make_job, team) -> None:
    stuck = live(make_job, *team, progress=WORKING.model_copy(update={"waiting": WAITING}), now=LATER)
    assert condition(stuck, "RolloutReady") == ("False", "ServersUnreachable", SAYS)
    assert (stuck.phase, stuck.message, stuck.role("rollout").summary) == ("Running", SAYS, "1/1")
    assert condition(stuck, "LearnerRunning")[:2] == ("True", "Running")
    again = live(make_job, *team, progress=WORKING, before=stuck, now=LATER)
    assert condition(again, "RolloutReady") == ("True", "Ready", "1/1 pods are ready")
    assert again.message == "iteration 3 of 20"


def test_a_server_that_does_not_answer_is_named_by_its_pod(make_job, make_pod, team) -> None:
    others = [pod for pod in team if "rollout" not in pod["metadata"]["name"]]
    server = make_pod("rollout", podIP="10.0.0.7")
    status = live(make_job, *others, server, progress=WORKING.model_copy(update={"waiting": WAITING}))
    assert "waiting for pod a-rollout-x (http://10.0.0.7:8000) since" in status.message


def test_a_learner_that_stops_reporting_is_called_silent(make_job, team) -> None:
    silent = live(make_job, *team, progress=WORKING.model_copy(update={"silent_since": NOW.timestamp()}), now=LATER)
    learner_running = condition(silent, "LearnerRunning")
    assert learner_running[:2] == ("True", "Silent")
    assert learner_running[2].startswith("has not reported since 2026-03-02T12:00:00Z; after 600 s it restarts")
    assert (silent.phase, silent.message) == ("Running", learner_running[2])


def test_servers_stay_unreachable_while_a_replacement_pod_starts(make_job, make_pod, team) -> None:
    others = [pod for pod in team if "rollout" not in pod["metadata"]["name"]]
    loading = make_pod("rollout", conditions=[{"type": "PodScheduled", "status": "True"}])
    status = live(make_job, *others, loading, progress=WORKING.model_copy(update={"waiting": WAITING}))
    assert condition(status, "RolloutReady") == ("False", "ServersUnreachable", status.message)
    assert status.message.endswith("since 2026-03-02T12:00:00Z: pod a-rollout-x is starting")
    assert status.role("rollout").summary == "0/1"


def test_pod_failure_takes_precedence_over_unreachable_servers(make_job, make_pod, team) -> None:
    others = [pod for pod in team if "rollout" not in pod["metadata"]["name"]]
    broken = make_pod("rollout", **TROUBLES["CrashLoopBackOff"])
    status = live(make_job, *others, broken, progress=WORKING.model_copy(update={"waiting": WAITING}))
    assert condition(status, "RolloutReady")[1] == "CrashLoopBackOff"


def test_wait_reported_by_a_failed_gang_is_ignored(make_job, team) -> None:
    failed = Gang(state="wait", attempt=0, reason="Error", message="exit code 1")
    status = live(make_job, *team, progress=WORKING.model_copy(update={"waiting": WAITING}), gang=failed)
    assert condition(status, "RolloutReady")[:2] == ("True", "Ready")


TROUBLES = {
    "ImagePullBackOff": {"waiting": {"reason": "ErrImagePull"}, "phase": "Pending"},
    "OOMKilled": {"terminated": {"exitCode": 137, "reason": "OOMKilled"}},
    "CrashLoopBackOff": {
        "waiting": {"reason": "CrashLoopBackOff"},
        "last": {"exitCode": 1, "reason": "Error", "message": "no CUDA device"},
    },
    "Evicted": {"phase": "Failed", "containerStatuses": [], "reason": "Evicted", "message": "low on disk"},
    "Unschedulable": {
        "phase": "Pending",
        "conditions": [{"type": "PodScheduled", "status": "False", "reason": "Unschedulable", "message": "no GPU"}],
    },
}
CONDITIONS = {"rollout": "RolloutReady", "allocator": "AllocatorReady", "learner": "LearnerRunning"}


@pytest.mark.parametrize("role", CONDITIONS)
@pytest.mark.parametrize("reason", TROUBLES)
def test_trouble_with_a_pod_is_in_its_role_s_condition_and_in_the_message(
    make_job, make_pod, team, role: str, reason: str
) -> None:
    others = [pod for pod in team if role not in pod["metadata"]["name"]]
    status = live(make_job, *others, make_pod(role, **TROUBLES[reason]), progress=WORKING)
    verdict, its_reason, message = condition(status, CONDITIONS[role])
    assert (verdict, its_reason) == ("False", reason)
    assert message.startswith(f"pod a-{role}-x: ")
    assert status.message == message


def test_status_message_comes_from_the_first_failing_condition(make_job, make_pod) -> None:
    stuck = [make_pod(role, phase="Pending", waiting={"reason": "ErrImagePull"}) for role in CONDITIONS]
    assert live(make_job, *stuck).message.startswith("pod a-rollout-x: ")


def test_past_crash_of_a_ready_server_is_ignored(make_job, make_pod, team) -> None:
    restarted = make_pod("rollout", last={"exitCode": 1, "reason": "Error"})
    assert condition(live(make_job, restarted, *team[1:]), "RolloutReady")[0] == "True"


def test_evicted_server_is_ignored_once_its_replacement_was_ready(make_job, make_pod, team) -> None:
    """Kubernetes keeps it for days, in which other servers may start."""
    evicted = make_pod("rollout", **TROUBLES["Evicted"])
    evicted["metadata"] |= {"name": "old", "creationTimestamp": "2020-01-01T00:00:00Z"}
    starting = make_pod("rollout", phase="Pending")
    starting["metadata"]["name"] = "new"
    for pod in (*team, starting):
        pod["metadata"]["creationTimestamp"] = "2020-01-01T00:01:00Z"
    status = live(make_job, *team, evicted, starting, rollout={"replicas": 2})
    assert condition(status, "RolloutReady") == ("False", "Starting", "1/2 pods are ready; pod new is starting")
    others = [pod for pod in team if "rollout" not in pod["metadata"]["name"]]
    status = live(make_job, *others, evicted, starting, rollout={"replicas": 2})
    assert condition(status, "RolloutReady")[1] == "Evicted"


def test_a_gang_that_waits_for_its_restart_says_why(make_job, team) -> None:
    gang = Gang(state="wait", attempt=2, reason="OOMKilled", message="pod x: OOMKilled; the learner restarts")
    status = live(make_job, *team, progress=WORKING, gang=gang)
    assert (status.phase, status.restarts) == ("Starting", 2)
    assert condition(status, "LearnerRunning") == ("False", "OOMKilled", "pod x: OOMKilled; the learner restarts")
    assert status.message == "pod x: OOMKilled; the learner restarts"


def test_refused_job_is_pending_with_the_reason_in_its_status(make_job) -> None:
    job = make_job()
    acceptance = Acceptance(job=None, reason="InvalidSpec", message="spec.rollout.replicas: 0 is not valid")
    status = job_status.refused_status(seen(job), acceptance)
    assert (status.phase, status.message) == ("Pending", "spec.rollout.replicas: 0 is not valid")
    assert condition(status, "Accepted")[:2] == ("False", "InvalidSpec")
    assert status.start_time is None


def test_the_start_time_stays_and_the_generation_is_the_one_that_was_judged(make_job, team) -> None:
    first = live(make_job, *team)
    assert (first.start_time, first.observed_generation) == ("2026-03-02T12:00:00Z", 7)
    assert all(each.observed_generation == 7 for each in first.conditions)
    second = live(make_job, *team, before=first, now=LATER)
    assert second == first


def test_transition_times_move_with_the_status_alone(make_job, make_pod, team) -> None:
    first = live(make_job, *team, progress=WORKING)
    second = live(make_job, *team[1:], progress=replace_iteration(WORKING, 4), before=first, now=LATER)
    times = {each.type: each.last_transition_time for each in second.conditions}
    assert times == {
        "Accepted": "2026-03-02T12:00:00Z",
        "RolloutReady": "2026-03-02T12:05:00Z",
        "AllocatorReady": "2026-03-02T12:00:00Z",
        "LearnerRunning": "2026-03-02T12:00:00Z",
    }
    assert condition(second, "LearnerRunning")[2] == "iteration 4 of 20"


def replace_iteration(progress: Progress, iteration: int) -> Progress:
    return progress.model_copy(update={"iteration": iteration})


def test_the_learner_s_figures_are_in_the_status(make_job, team) -> None:
    status = live(make_job, *team, progress=WORKING)
    assert (status.progress.iteration, status.progress.step, status.progress.accuracy, status.progress.accept_rate) == (
        3,
        12,
        0.5,
        0.25,
    )
    assert status.progress.samples_per_second is None
    assert status.progress.max_iterations == 100, "as the spec has it"
    unheard = live(make_job, *team, before=status, now=LATER)
    assert (unheard.progress.iteration, unheard.progress.accuracy) == (3, 0.5)


def test_figures_are_kept_until_the_learner_reports_new_ones(make_job, team) -> None:
    status = live(make_job, *team, progress=WORKING)
    anew = live(make_job, *team, progress=Progress(phase="Starting"), before=status)
    assert (anew.progress.iteration, anew.progress.step, anew.progress.accuracy) == (3, 12, 0.5)
    unknown = live(make_job, *team, progress=WORKING.model_copy(update={"accuracy": None, "iteration": 4}), before=anew)
    assert (unknown.progress.iteration, unknown.progress.accuracy) == (4, 0.5)


def test_the_limits_of_a_score_are_shown_with_it_as_long_as_they_hold(make_job, team) -> None:
    limits = "10 % of the responses were cut off"
    status = live(make_job, *team, progress=WORKING.model_copy(update={"score_limits": limits}))
    assert status_patch(status)["progress"]["scoreLimits"] == limits
    assert live(make_job, *team, progress=WORKING, before=status).progress.score_limits is None


def test_figures_are_short_enough_for_kubectl_s_table(make_job, team) -> None:
    status = live(make_job, *team, progress=WORKING.model_copy(update={"accept_rate": 0.45390070921985815}))
    assert status.progress.accept_rate == 0.4539


@pytest.mark.parametrize("value", [float("nan"), float("inf"), float("-inf")])
def test_non_finite_figure_is_null_or_keeps_its_last_value(make_job, team, value: float) -> None:
    figures = dict.fromkeys(("accuracy", "accept_rate", "samples_per_second", "realised_variance_reduction"), value)
    status = live(make_job, *team, progress=WORKING.model_copy(update=figures))
    assert [getattr(status.progress, name) for name in figures] == [None] * 4
    assert status_patch(status)["progress"]["accuracy"] is None
    assert status.progress.iteration == 3
    before = live(make_job, *team, progress=WORKING)
    after = live(make_job, *team, progress=WORKING.model_copy(update=figures), before=before)
    assert after.progress.accuracy == 0.5, "the last that was one"


def test_the_checkpoints_are_where_the_storage_is(make_job) -> None:
    def place(**storage: Any) -> str:
        return live(make_job, storage=storage).checkpoints

    assert place() == "persistentvolumeclaim/a-run: a/checkpoints"
    assert place(existingClaim="shared") == "persistentvolumeclaim/shared: a/checkpoints"
    assert place(volume={"hostPath": {"path": "/data"}}) == "hostPath /data: a/checkpoints"
    assert place(volume={"nfs": {"server": "10.0.0.1", "path": "/gvm"}}) == "nfs /gvm: a/checkpoints"
    assert place(volume={"csi": {"driver": "x"}}) == "csi: a/checkpoints"


def test_a_job_is_suspended_when_its_last_pod_is_gone(make_job, team) -> None:
    running = live(make_job, *team, progress=WORKING)
    accepted = Acceptance(job=validate_job(make_job()))
    stopping = job_status.suspended_status(seen(make_job(), running, pods=team), accepted)
    assert (stopping.phase, stopping.message) == ("Running", "3 pods are stopping")
    assert condition(stopping, "Suspended")[:2] == ("False", "Suspending")
    gone = job_status.suspended_status(seen(make_job(), stopping, LATER), accepted)
    assert (gone.phase, gone.role("rollout").summary) == ("Suspended", "0/0")
    assert condition(gone, "Suspended") == ("True", "Suspended", "all pods are gone")
    assert condition(gone, "LearnerRunning") == ("False", "Suspended", "the job is suspended")
    assert conditions.changed_at(gone.conditions, "Suspended") == LATER
    assert conditions.changed_at(gone.conditions, "LearnerRunning") == NOW
    resumed = live(make_job, before=gone, now=LATER)
    assert condition(resumed, "Suspended") == ("False", "Resumed", "the job was resumed")


def test_a_job_that_was_never_suspended_has_no_such_condition(make_job, team) -> None:
    assert conditions.find(live(make_job, *team).conditions, "Suspended") is None


def test_the_end_has_a_time_a_condition_and_the_last_figures(make_job, team) -> None:
    running = live(make_job, *team, progress=WORKING)
    last = Progress(phase="Succeeded", iteration=20, max_iterations=20, step=80, accuracy=0.9)
    complete = job_status.ended_status(seen(make_job(), running, LATER, progress=last), "Complete", "")
    assert (complete.phase, complete.completion_time) == ("Succeeded", "2026-03-02T12:05:00Z")
    assert (complete.progress.iteration, complete.progress.step, complete.progress.accuracy) == (20, 80, 0.9)
    assert condition(complete, "Complete") == ("True", "Complete", "")
    assert conditions.find(complete.conditions, "Failed") is None
    failed = job_status.ended_status(seen(make_job(), running, LATER), "InvalidInput", "no such column")
    assert (failed.phase, failed.message, failed.progress.iteration) == ("Failed", "no such column", 3)
    assert condition(failed, "Failed") == ("True", "InvalidInput", "no such column")
    for role in CONDITIONS.values():
        assert condition(failed, role)[:2] == ("False", "Finished")


def test_result_is_summarised_in_one_line(make_job) -> None:
    last = Progress(phase="Succeeded", iteration=20, step=80, accuracy=0.9)
    before = JobStatus(progress=JobProgress(iteration=19, max_iterations=20, accuracy=0.25))
    assert job_status.result(seen(make_job(), before, progress=last)) == "20 iterations, accuracy 0.900"
    assert "figures are unknown" in job_status.result(seen(make_job(), before))
    at_the_end = JobStatus(progress=JobProgress(iteration=7, max_iterations=7))
    assert job_status.result(seen(make_job(), at_the_end)) == "7 iterations"


def test_a_run_without_an_update_says_that_the_model_is_unchanged(make_job) -> None:
    message = f"{UNCHANGED}: no response was accepted"
    last = Progress(phase="Succeeded", iteration=20, accuracy=0.9, message=message, is_unchanged=True)
    assert job_status.result(seen(make_job(), progress=last)) == message


@pytest.mark.parametrize(("iteration", "result", "num_warnings"), [(8, "any wording", 0), (20, "20 iterations", 1)])
def test_an_early_stop_is_recognised_by_its_iteration(iteration, result, num_warnings) -> None:
    last = Progress(phase="Succeeded", iteration=iteration, step=8, max_iterations=20, message="any wording")
    assert reports.result(JobStatus(), last) == result
    assert len(reports.verdicts(JobStatus(), last)) == num_warnings


def test_the_status_of_a_finished_job_counts_the_pods_that_are_left(make_job, make_pod) -> None:
    failed = make_pod(phase="Failed")
    status = job_status.with_pod_counts(seen(make_job(), JobStatus(phase="Failed"), pods=(failed,)))
    assert (status.phase, status.role("learner").failed, status.role("learner").summary) == ("Failed", 1, "0/0")


def test_servers_that_the_clean_up_policy_keeps_are_still_desired(make_job, team) -> None:
    labels = {"app.kubernetes.io/component": "rollout"}
    deployment = {"kind": "Deployment", "metadata": {"name": "a-rollout", "labels": labels}, "spec": {"replicas": 2}}
    observed = seen(make_job(), JobStatus(phase="Succeeded"), children=(deployment,), pods=team)
    kept = job_status.with_pod_counts(observed, keeps_servers=True)
    assert (kept.role("rollout").summary, kept.role("rollout").desired) == ("1/2", 2)
    freed = job_status.with_pod_counts(observed)
    assert (freed.role("rollout").summary, freed.role("rollout").desired) == ("1/0", 0), "it is still stopping"


def test_persistent_refusal_changes_the_condition_only_at_its_start_and_end(make_job, team) -> None:
    refusal = Refusal(action=Delete(kind="Job", name="x"), cause="forbidden")
    job = make_job()
    first = job_status.with_refusals(seen(job), live(make_job, *team), [refusal])
    assert condition(first, "Created") == ("False", "Refused", "Job x: forbidden")
    assert first.message == "Job x: forbidden"
    again = live(make_job, *team, before=first, now=LATER)
    second = job_status.with_refusals(seen(job, first, LATER), again, [refusal])
    assert second == first
    allowed = job_status.with_refusals(seen(job, second, LATER), live(make_job, *team, before=second, now=LATER), [])
    assert condition(allowed, "Created")[:2] == ("True", "Created")
    assert conditions.changed_at(allowed.conditions, "Created") == LATER


def test_refusal_does_not_change_the_status_of_a_finished_job(make_job) -> None:
    over, refusal = JobStatus(phase="Succeeded"), Refusal(action=Delete(kind="Job", name="x"), cause="forbidden")
    assert job_status.with_refusals(seen(make_job(), over), over, [refusal]) is over


def test_gang_attempt_only_changes_the_restart_count(make_job) -> None:
    first, second = RUN, replace(RUN, attempt=1)
    assert live(make_job, gang=second) == live(make_job, gang=first).model_copy(update={"restarts": 1})


def unjudged(fraction: float | None, iteration: int = 3) -> Progress:
    said = "my_rewards:score raised ValueError: no digits" if fraction else ""
    figures = {"iteration": iteration, "unjudged_fraction": fraction, "unjudged_message": said}
    return WORKING.model_copy(update=figures)


def test_a_reward_without_verdicts_is_a_condition_an_event_and_the_message(make_job, team) -> None:
    before = live(make_job, *team, progress=unjudged(0.0))
    assert conditions.find(before.conditions, "RewardJudging") is None, "nothing to say of what works"
    bad = live(make_job, *team, progress=unjudged(0.5), before=before)
    message = "50 % of the samples of iteration 3 could not be judged: my_rewards:score raised ValueError: no digits"
    assert condition(bad, "RewardJudging") == ("False", "NoVerdicts", message)
    assert bad.message == message
    assert bad.phase == "Running"
    assert list(events.transitions(before, bad)) == [events.Event(type="Warning", reason="NoVerdicts", message=message)]
    worse = live(make_job, *team, progress=unjudged(0.6, 4), before=bad)
    assert "60 % of the samples of iteration 4" in condition(worse, "RewardJudging")[2]
    assert list(events.transitions(bad, worse)) == [], "the same trouble is one event"
    well = live(make_job, *team, progress=unjudged(0.0, 5), before=worse)
    assert condition(well, "RewardJudging") == ("True", "Judging", "all samples were judged")
    assert well.message == "iteration 5 of 20"


def test_a_few_unjudged_samples_are_reported_but_keep_the_condition_true(make_job, team) -> None:
    few = live(make_job, *team, progress=unjudged(0.04))
    assert condition(few, "RewardJudging")[:2] == ("True", "Judging")
    assert condition(few, "RewardJudging")[2].startswith(
        "4.0 % of the samples of iteration 3 could not be judged: my_rew"
    )
    assert few.message == "iteration 3 of 20"
    away = live(make_job, *team, before=few)
    assert condition(away, "RewardJudging") == condition(few, "RewardJudging"), "as it stood, where nobody can be asked"


def test_the_status_shows_the_steps_of_sft_and_the_accuracy_that_it_reached() -> None:
    during = Progress(phase="Running", max_iterations=7, sft={"step": 3, "maxSteps": 12})
    assert reports.figures(JobStatus(), during, 7).summary == "sft 3/12"
    sft = {"step": 12, "maxSteps": 12, "accuracyAfter": 0.5}
    last = Progress(phase="Succeeded", iteration=7, max_iterations=7, step=7, accuracy=0.7, sft=sft)
    assert reports.figures(JobStatus(), last, 7).summary == "7/7"
    assert reports.result(JobStatus(), last) == "7 iterations, accuracy 0.700 (0.500 after SFT)"


def test_a_status_keeps_its_queue_although_that_has_fields_which_are_gone():
    queue = {"spentSeconds": 7, "inheritedTopology": [], "ignoresTopology": False}
    assert read_status({"status": {"queue": queue}}).queue.spent_seconds == 7


def test_a_job_of_sft_alone_shows_its_steps_as_its_result() -> None:
    last = Progress(phase="Succeeded", sft={"step": 12, "maxSteps": 12, "accuracyAfter": 0.5})
    assert reports.result(JobStatus(), last) == "SFT step 12/12, after 0.500"
