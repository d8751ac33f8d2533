"""What a platform does to a job: drains, webhooks that are down, queues, slow claims and containers that restart."""

from datetime import timedelta

import pytest
from cluster_in_memory import FakeOperator, new_pod
from job_lives import fail_gang, start, told

from gvm_operator.clients.cluster import ClusterError
from gvm_operator.decision.objects import stamp
from gvm_operator.runtime.execution import carry_out


def evict(cluster, operator):
    (pod,) = cluster.active_pods("learner")
    target = {"type": "DisruptionTarget", "status": "True", "message": "Eviction API: evicting"}
    cluster.set_status(pod, {**pod["status"], "conditions": [target]})
    cluster.delete("Pod", "default", pod["metadata"]["name"])
    operator.run(2)


def test_evictions_use_up_neither_the_limit_nor_lengthen_the_pause(cluster, operator, make_job):
    start(cluster, operator, make_job, runPolicy={"backoffLimit": 1})
    for _ in range(3):
        evict(cluster, operator)
        cluster.wait(10)
        operator.run(3)
    assert [cluster.status()[key] for key in ("phase", "restarts", "disruptions")] == ["Running", 3, 3]
    fail_gang(cluster, operator)
    cluster.wait(10)
    operator.run(3)
    assert [cluster.status()[key] for key in ("phase", "restarts", "disruptions")] == ["Running", 4, 3]
    fail_gang(cluster, operator)
    assert cluster.condition("Failed")["message"].endswith("(restarts: 1, runPolicy.backoffLimit)")


def test_an_eviction_is_counted_once_if_the_status_after_it_was_not_written(cluster, operator, make_job):
    def conflict(verb, kind, _):
        if (verb, kind) == ("patch", "GVMTrainingJob/status"):
            raise ClusterError(409, "Conflict", "the object has been modified")

    start(cluster, operator, make_job)
    evict(cluster, operator)
    cluster.wait(10)
    usual, cluster.fault = cluster.fault, conflict
    assert told(operator.refresh().look()) == ["Patch Deployment a-allocator", "Create Job a-learner-1"]
    cluster.fault = usual
    operator.run(3)
    assert (cluster.status()["restarts"], cluster.status()["disruptions"]) == (1, 1)


@pytest.mark.parametrize("code", [500, 504, 0])
@pytest.mark.parametrize("kind", ["ConfigMap", "Deployment", "Job"])
def test_a_webhook_that_is_down_is_a_condition_and_the_deadline_runs(cluster, operator, make_job, kind, code):
    def webhook(verb, its_kind, _):
        if (verb, its_kind) == ("create", kind):
            raise ClusterError(code, "InternalError", 'failed calling webhook "policy"')

    def look():
        return carry_out(cluster, operator.refresh().observed(), operator.decide(), operator.cache.store)[1]

    cluster.apply(make_job(runPolicy={"startupDeadlineSeconds": 30}))
    cluster.fault = webhook
    assert look().error.code == code
    assert (cluster.condition("Created")["status"], cluster.condition("Created")["reason"]) == ("False", "Refused")
    assert "failed calling webhook" in cluster.condition("Reconciling")["message"]
    assert [event["reason"] for event in cluster.events if event["type"] == "Warning"] == ["Refused"]
    cluster.wait(31)
    look()
    assert cluster.condition("Failed")["reason"] == "StartupDeadlineExceeded"
    assert "failed calling webhook" in cluster.status()["message"]
    assert cluster.names("Deployment", "Job") == []


def test_a_learner_s_job_that_somebody_suspends_is_named(cluster, operator, make_job):
    start(cluster, operator, make_job, until="Pending")
    cluster.patch("Job", "default", "a-learner-0", {"spec": {"suspend": True}})
    operator.refresh().look()
    assert cluster.condition("LearnerRunning")["reason"] == "JobSuspended"
    assert cluster.status()["message"].endswith("has suspended Job a-learner-0")


def test_a_new_claim_has_half_a_minute_to_be_bound(cluster, operator, make_job):
    unbound = {"type": "PodScheduled", "status": "False", "reason": "Unschedulable"}
    unbound["message"] = "0/1 nodes are available: pod has unbound immediate PersistentVolumeClaims."
    start(cluster, operator, make_job, until="Pending")
    cluster.step()
    (pod,) = cluster.pods("learner")
    pod["metadata"]["creationTimestamp"] = stamp(cluster.now)
    cluster.set_status(pod, {"phase": "Pending", "conditions": [unbound]})
    assert operator.refresh().look().requeue_at == cluster.now + timedelta(seconds=30)
    assert [event for event in cluster.events if event["type"] == "Warning"] == []
    cluster.wait(30)
    operator.refresh().look()
    assert cluster.condition("LearnerRunning")["reason"] == "Unschedulable"


def test_pods_that_start_again_say_what_ended_them(cluster, operator, make_job):
    start(cluster, operator, make_job)
    cluster.end("learner", 137, reason="OOMKilled")
    again = new_pod("rollout", last={"exitCode": 137, "reason": "OOMKilled"}, conditions=[])["status"]
    again["containerStatuses"][0]["started"] = False
    cluster.stuck["rollout"], operator.progress = again, None
    operator.run(14)
    assert cluster.condition("RolloutReady")["message"].endswith("starts again after OOMKilled, exit code 137")
    learner = cluster.condition("LearnerRunning")
    assert (learner["reason"], cluster.status()["restarts"]) == ("Starting", 1)
    assert learner["message"].endswith("OOMKilled, exit code 137")


def test_where_a_queue_is_required_a_job_without_one_gets_nothing(cluster, make_job):
    cluster.apply(make_job())
    FakeOperator(cluster, serves_queues=True, requires_queue=True).run(2)
    assert (cluster.condition("Accepted")["reason"], cluster.names("Deployment", "Job")) == ("InvalidQueue", [])


def test_a_job_that_ran_before_queues_were_required_goes_on_until_it_is_suspended(cluster, operator, make_job):
    start(cluster, operator, make_job)
    strict = FakeOperator(cluster, serves_queues=True, requires_queue=True)
    strict.run(2)
    assert cluster.status()["phase"] == "Running"
    for is_suspended in (True, False):
        cluster.suspend(is_suspended)
        strict.run(3)
    assert (cluster.condition("Accepted")["reason"], cluster.active_pods()) == ("InvalidQueue", [])


def test_a_suspended_job_with_overlap_on_cpus_keeps_its_servers_until_the_learner_ends(cluster, operator, make_job):
    start(cluster, operator, make_job, algorithm={"maxStaleness": 1})
    cluster.suspend(True)
    operator.refresh().look()
    kinds = [kind for kind, *_ in cluster.objects]
    assert (kinds.count("Job"), kinds.count("Deployment")) == (0, 2)
    operator.run(6)
    assert (cluster.status()["phase"], cluster.active_pods()) == ("Suspended", [])
