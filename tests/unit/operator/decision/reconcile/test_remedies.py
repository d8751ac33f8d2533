"""A user who does what a refusal or a condition says gets a running job.

Kueue's flavours and priorities are in test_queueing.py, claims without a volume in test_diagnosis.py, and the learner's
refusal in tests/integration/test_operator_sequences.py.
"""

import json
import re
from dataclasses import replace

import pytest
from cluster_in_memory import new_job
from earlier_releases import ROOT
from job_lives import DONE, WORKING, fail_gang, start

from gvm_api.spec import KIND
from gvm_operator.children.defaults import JobDefaults
from gvm_operator.children.labels import READER_ANNOTATION
from gvm_operator.clients.cluster import ClusterError
from gvm_operator.decision.own_namespace import Credentials
from gvm_operator.decision.reconcile import desired
from gvm_operator.runtime.execution import carry_out

CLAIM, JOB = ("PersistentVolumeClaim", "default", "a-run"), (KIND, "default", "a")
QUEUE = "kueue.x-k8s.io/queue-name"
RETAIN = {"claimRetentionPolicy": "Retain"}


def configure(operator, **settings):
    operator.settings = replace(operator.settings, **settings)


def says(operator, advice):
    """Reconcile, also if requests are refused, and find the advice in the status."""
    for _ in range(3):
        carry_out(operator.cluster, operator.refresh().observed(), operator.decide(), operator.cache.store)
        operator.cluster.step()
    assert advice in json.dumps(operator.cluster.status())


def runs(operator):
    operator.progress = WORKING
    operator.run(16)
    assert operator.cluster.status()["message"] == "iteration 3 of 20"
    assert operator.cluster.condition("Accepted")["message"] == "the spec is valid"


def suspend_and_resume(operator):
    for suspend in (True, False):
        operator.cluster.suspend(suspend)
        operator.run(4)


def create_again(cluster, **spec):
    cluster.delete(*JOB)
    cluster.step(2)
    cluster.apply(new_job(**spec))


def pod_of(cluster, name="a-allocator"):
    return cluster.get("Deployment", "default", name)["spec"]["template"]["spec"]


def label(cluster, queue):
    cluster.patch(*JOB, {"metadata": {"labels": {QUEUE: queue}}})


@pytest.mark.parametrize("advice", ["change it back", "delete the job and its claim"])
def test_a_field_that_never_changes(cluster, operator, advice):
    start(cluster, operator, new_job)
    uid = cluster.get(*CLAIM)["metadata"]["uid"]
    cluster.edit("learner", learningRate=0.0025)
    says(operator, advice)
    if "back" in advice:
        cluster.edit("learner", learningRate=None)
    else:
        cluster.delete(*CLAIM)
        create_again(cluster, **cluster.job()["spec"])
    runs(operator)
    is_applied = "learningRate: 0.0025" in cluster.get("ConfigMap", "default", "a-job")["data"]["job.yaml"]
    assert (is_applied, cluster.get(*CLAIM)["metadata"]["uid"] == uid) == ("back" not in advice, "delete" not in advice)


def test_a_job_that_failed_before_its_first_sample_is_corrected_by_deleting_it_first(cluster, operator):
    start(cluster, operator, new_job, until="Starting")
    fail_gang(cluster, operator, "InvalidInput: spec.rollout.maxResponseTokens: is too large; lower it")
    (refusal,) = re.findall(
        r"spec.rollout.maxResponseTokens cannot .*", (ROOT / "crds/gvmtrainingjobs.yaml").read_text()
    )
    assert (cluster.status()["phase"], "delete a failed job" in refusal) == ("Failed", True)
    create_again(cluster, rollout={"maxResponseTokens": 8})
    runs(operator)


def test_another_name_starts_on_a_claim_of_its_own(cluster, operator):
    start(cluster, operator, new_job)
    cluster.edit("learner", learningRate=0.0025)
    says(operator, "use another name")
    cluster.apply(new_job("b", **cluster.job()["spec"]))
    for _ in range(4):
        observed = operator.refresh().observed("b")
        carry_out(cluster, observed, desired(observed, operator=operator.settings, token="t"), operator.cache.store)
        cluster.step()
    assert (cluster.status("b")["phase"], cluster.names(CLAIM[0])) == ("Running", ["a-run", "b-run"])


def test_a_field_that_changes_while_suspended_and_the_note_for_readers(cluster, operator):
    start(cluster, operator, new_job, storage=RETAIN, allocator={"nodeSelector": {"os": "linxu"}})
    cluster.edit("allocator", nodeSelector={"os": "linux"})
    says(operator, "set suspend: true first")
    suspend_and_resume(operator)
    runs(operator)
    reader = json.loads(cluster.get(*CLAIM)["metadata"]["annotations"][READER_ANNOTATION])["allocator"]
    assert reader["nodeSelector"] == pod_of(cluster)["nodeSelector"] == {"os": "linux"}
    assert cluster.log.count("patch PersistentVolumeClaim a-run") == 1


def test_a_field_that_the_operator_s_namespace_forbids(cluster, operator):
    configure(operator, guarded_namespace="default", credentials=Credentials(service_account="o", token_key_secret="k"))
    cluster.apply(new_job(learner={"envFrom": [{"secretRef": {"name": "k"}}]}))
    says(operator, "remove it")
    cluster.edit("learner", envFrom=None)
    runs(operator)


def test_the_labels_of_queues(cluster, operator):
    cluster.apply(new_job())
    label(cluster, "team")
    says(operator, "set settings.kueue=true in its chart, or remove the label")
    label(cluster, None)
    runs(operator)
    configure(operator, serves_queues=True)
    label(cluster, "team")
    says(operator, "suspend it if it should wait there")
    suspend_and_resume(operator)
    assert cluster.condition("Suspended")["reason"] == "Queued"
    configure(operator, requires_queue=True)
    create_again(cluster)
    says(operator, "name a LocalQueue")
    label(cluster, "team")
    operator.run(3)
    assert cluster.condition("Suspended")["reason"] == "Queued"


def test_an_object_that_is_in_the_way(cluster, operator):
    cluster.create({"kind": "Service", "metadata": {"name": "a-rollout", "namespace": "default"}})
    cluster.apply(new_job())
    says(operator, "does not belong to this job; delete it")
    cluster.delete("Service", "default", "a-rollout")
    runs(operator)


def test_a_learner_that_hangs(cluster, operator):
    start(cluster, operator, new_job)
    operator.progress = WORKING.model_copy(update={"silent_since": cluster.now.timestamp()})
    cluster.wait(200)
    says(operator, "after 600 s it restarts")
    (hanging,) = cluster.active_pods("learner")
    cluster.delete("Job", "default", "a-learner-0")
    runs(operator)
    assert hanging not in cluster.active_pods("learner")


def test_a_token_key_that_has_changed(cluster, operator, monkeypatch):
    start(cluster, operator, new_job)
    monkeypatch.setattr(operator, "decide", lambda: desired(operator.observed(), operator=operator.settings, token="b"))
    suspend_and_resume(operator)
    runs(operator)
    assert cluster.get("Secret", "default", "a-allocator-token")["stringData"] == {"token": "b"}


def test_a_claim_that_can_only_be_read(cluster, operator):
    cluster.add_claim("team", "ReadOnlyMany")
    cluster.apply(new_job(storage={"existingClaim": "team"}))
    says(operator, "claim team is ReadOnlyMany, but the job has to write")


def test_a_kept_claim_that_is_too_small(cluster, operator):
    start(cluster, operator, new_job, storage=RETAIN | {"accessModes": ["ReadWriteOnce"]})
    create_again(cluster, storage={"size": "1Gi", "storageClassName": "fast", "accessModes": ["ReadWriteMany"]})
    for value in ("fast", "ReadWriteMany"):
        says(operator, f"{value} was not applied")
    says(operator, "has ReadWriteOnce; the pods are placed to suit the claim")
    create_again(cluster, storage={"size": "1024Gi", "accessModes": ["ReadWriteOnce"]})
    says(operator, "1024Gi was not applied, because claim a-run has 100Gi; raise its request")
    cluster.patch(*CLAIM, {"spec": {"resources": {"requests": {"storage": "1Ti"}}}})
    runs(operator)
    assert "podAffinity" in pod_of(cluster)["affinity"]
    create_again(cluster, storage={"size": "1Ti"})  # the modes stay unset only with jobDefaults.accessModes
    runs(operator)
    assert "podAffinity" in pod_of(cluster)["affinity"], "a job without access modes has those of its claim"


def test_defaults_that_keep_a_job_pending(cluster, operator):
    configure(operator, job_defaults=JobDefaults(node_selector={"pool": "wrong"}, access_modes=("ReadWriteOnce",)))
    no_node = {"type": "PodScheduled", "status": "False", "reason": "Unschedulable"}
    cluster.stuck["learner"] = {"phase": "Pending", "conditions": [no_node]}
    start(cluster, operator, new_job, until="Starting")
    configure(operator, job_defaults=JobDefaults(node_selector={"pool": "right"}))
    cluster.stuck.clear()
    suspend_and_resume(operator)
    runs(operator)
    assert pod_of(cluster)["nodeSelector"] == {"pool": "right"}
    assert "podAffinity" in pod_of(cluster)["affinity"], "its claim still has only ReadWriteOnce"


def test_invalid_defaults_hold_a_new_job_and_leave_a_started_one_its_own(cluster, operator):
    configure(operator, job_defaults_problem="jobDefaults.env: wrong")
    cluster.apply(new_job())
    says(operator, "starts until the operator's chart has valid jobDefaults: jobDefaults.env: wrong")
    assert list(cluster.objects) == [JOB]
    cluster.wait(10_000)
    configure(operator, job_defaults_problem="", job_defaults=JobDefaults(node_selector={"pool": "a"}))
    runs(operator)
    configure(operator, job_defaults_problem="wrong again", job_defaults=JobDefaults())
    fail_gang(cluster, operator)
    runs(operator)
    suspend_and_resume(operator)
    runs(operator)
    assert (cluster.status()["restarts"], pod_of(cluster)["nodeSelector"]) == (1, {"pool": "a"})


@pytest.mark.parametrize("code", [403, 409, 500])
def test_a_job_does_not_expire_while_retaining_its_claim_fails(cluster, operator, code):
    def refuse(verb, kind, _):
        if (verb, kind) == ("patch", CLAIM[0]):
            raise ClusterError(code, "Refused", "not now")

    start(cluster, operator, new_job, storage={"claimRetentionPolicy": "Delete"})
    operator.progress = DONE
    cluster.end("learner")
    operator.run(3)
    serve, cluster.fault = cluster.fault, refuse
    cluster.apply(new_job(storage=RETAIN, runPolicy={"ttlSecondsAfterFinished": 0}))
    says(operator, "Succeeded")
    assert {JOB, CLAIM} <= cluster.objects.keys()
    cluster.fault = serve
    operator.run(3)
    assert list(cluster.objects) == [CLAIM]
