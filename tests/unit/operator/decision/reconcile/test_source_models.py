"""A job that names the model of another job: it waits, gets a copy, and then depends on that job no more."""

import json
import re

import pytest
from cluster_in_memory import new_job, new_pod
from job_lives import DONE, WORKING, start

from gvm_api import env
from gvm_api.spec import KIND
from gvm_operator.decision import chains
from gvm_operator.decision.reconcile import desired

CLAIM, COPY = "PersistentVolumeClaim", ("Job", "default", "a-model-copy")
ONE_NODE = {"accessModes": ["ReadWriteOnce"]}
COPIED = {"type": "ModelsCopied", "status": "True", "reason": "Copied", "lastTransitionTime": "2026-01-01T00:00:00Z"}
TAUGHT = {"algorithm": {"name": "grpo", "teacher": {"path": "job://large/7"}}, "allocation": {"policy": "uniform"}}


def source(cluster, name="first", phase="Succeeded", **spec):
    cluster.apply(new_job(name, **spec))
    cluster.set_status(cluster.job(name), {"phase": phase})


def second(cluster, **spec):
    cluster.apply(new_job(**{"model": {"path": "job://first"}, "storage": ONE_NODE, **spec}))


def pod_of(cluster, kind="Job", name="a-model-copy"):
    return cluster.objects[kind, "default", name]["spec"]["template"]["spec"]


def claims_of(pod):
    return sorted(v["persistentVolumeClaim"]["claimName"] for v in pod["volumes"] if "persistentVolumeClaim" in v)


def requests_of(cluster):
    variables = {entry["name"]: entry.get("value") for entry in pod_of(cluster)["containers"][0]["env"]}
    return json.loads(variables[env.MODELS_TO_COPY])


def end_copy(cluster, message=env.SUCCEEDED + "the best model of first, from iteration 4", code=0):
    ended = new_pod(
        "learner", phase="Failed" if code else "Succeeded", terminated={"exitCode": code, "message": message}
    )
    (pod,) = cluster.active_pods("model-copy")
    cluster.set_status(pod, ended["status"])


def copy_and_run(cluster, operator):
    operator.run(3)
    end_copy(cluster)
    operator.progress = WORKING
    operator.run(6)
    assert cluster.status()["phase"] == "Running"


def test_a_job_waits_with_the_reason_and_without_a_deadline_or_any_object(cluster, operator):
    second(cluster)
    operator.run(2)
    assert (
        cluster.status()["message"]
        == "spec.model.path: waiting for job first, which does not exist in namespace default"
    )
    for phase, reason in (("Running", "WaitingForJob"), ("Failed", "SourceFailed")):
        source(cluster, phase=phase)
        cluster.wait(10**6)
        operator.run(2)
        assert (cluster.status()["phase"], cluster.condition("ModelsCopied")["reason"]) == ("Pending", reason)
    assert {kind for kind, *_ in cluster.objects} == {KIND}
    assert [event["reason"] for event in cluster.events if event["type"] == "Warning"] == ["SourceFailed"]


def test_the_message_names_every_job_that_is_missing(cluster, operator):
    second(cluster, **TAUGHT)
    operator.run(2)
    assert re.findall(r"waiting for job (\w+)", cluster.status()["message"]) == ["first", "large"]


def chain(cluster, length, first):
    """Job a waits for j0, which waits for j1, and so on. The last one starts from `first`."""
    paths = [*(f"job://j{number}" for number in range(1, length)), first]
    for number, path in enumerate(paths):
        source(cluster, f"j{number}", phase="Pending", model={"path": path})
    second(cluster, model={"path": "job://j0"})


@pytest.mark.parametrize(
    ("length", "first", "cycle"),
    [(1, "a", "a → j0 → a"), (3, "a", "a → j0 → j1 → j2 → a"), (3, "j1", "j1 → j2 → j1")],
)
def test_a_cycle_is_named_until_it_is_broken(cluster, operator, length, first, cycle):
    chain(cluster, length, f"job://{first}")
    operator.run(1)
    assert cluster.condition("Stalled")["reason"] == "SourceUnusable"
    assert f"the jobs {cycle} wait for each other" in cluster.status()["message"]
    cluster.edit("model", f"j{length - 1}", path="m")
    operator.run(1)
    assert (cluster.condition("Stalled")["status"], cluster.condition("Reconciling")["status"]) == ("False", "True")


def test_two_ways_to_one_job_are_no_cycle(cluster, operator):
    source(cluster, phase="Pending", model={"path": "job://large"}, **TAUGHT)
    source(cluster, "large", phase="Running")
    second(cluster)
    operator.run(1)
    assert cluster.condition("ModelsCopied")["reason"] == "WaitingForJob"


@pytest.mark.parametrize("length", [1, 30])
def test_a_failure_passes_down_a_chain_with_the_name_of_the_first_job(cluster, operator, length):
    source(cluster, phase="Failed")
    chain(cluster, length, "job://first")
    operator.run(1)
    stalled = cluster.condition("Stalled")
    assert (stalled["status"], stalled["reason"]) == ("True", "SourceFailed")
    assert "job j0 cannot start, because job first has failed" in stalled["message"]
    assert "first" in chains.watched(operator.observed())
    cluster.edit("model", path="m")
    operator.run(1)
    assert (cluster.condition("Stalled")["status"], cluster.condition("ModelsCopied")) == ("False", {})


@pytest.mark.parametrize(
    ("path", "waits"), [("first", True), ("first/best", True), ("j0", True), ("first/final", False)]
)
def test_a_job_waits_for_a_source_without_a_good_model_until_that_is_rescued(cluster, operator, path, waits):
    source(cluster)
    cluster.set_status(cluster.job("first"), {"phase": "Succeeded", "progress": {"hasNoGoodModel": True}})
    source(cluster, "j0", phase="Pending", model={"path": "job://first"})
    second(cluster, model={"path": f"job://{path}"})
    operator.run(3)
    assert (cluster.status()["phase"], "first has no good model" in cluster.status()["message"]) == ("Pending", waits)
    assert (cluster.condition("Stalled")["status"] == "True", COPY in cluster.objects) == (waits, not waits)
    for name in ("first", "j0"):
        cluster.set_status(cluster.job(name), {"phase": "Succeeded", "progress": {}})
    copy_and_run(cluster, operator)


def test_a_failure_does_not_pass_a_job_that_has_its_copy(cluster, operator):
    source(cluster, phase="Failed")
    chain(cluster, 1, "job://first")
    cluster.set_status(cluster.job("j0"), {"phase": "Running", "conditions": [COPIED]})
    operator.run(1)
    assert cluster.condition("ModelsCopied")["reason"] == "WaitingForJob"


def test_the_model_of_a_suspended_job_is_not_copied(cluster, operator):
    source(cluster, phase="Suspended")
    second(cluster)
    operator.run(2)
    assert (cluster.condition("ModelsCopied")["reason"], cluster.names("Job")) == ("WaitingForJob", [])


def test_a_suspended_job_does_not_keep_the_reason_for_which_it_waited(cluster, operator):
    source(cluster, phase="Failed")
    second(cluster)
    operator.run(2)
    second(cluster, suspend=True)
    operator.run(2)
    assert "ModelsCopied" not in [condition["type"] for condition in cluster.status()["conditions"]]
    source(cluster)
    second(cluster, suspend=False)
    copy_and_run(cluster, operator)
    second(cluster, suspend=True)
    operator.run(4)
    assert cluster.condition("ModelsCopied")["status"] == "True"


@pytest.mark.parametrize(("exit_code", "later"), [(0, {"conditions": [COPIED]}), (1, {"phase": "Failed"})])
def test_the_time_to_live_waits_for_jobs_that_need_the_model(cluster, operator, exit_code, later):
    start(cluster, operator, new_job, runPolicy={"ttlSecondsAfterFinished": 0, "backoffLimit": 0})
    source(cluster, "pupil", phase="Pending", model={"path": "job://a"})
    cluster.end("learner", exit_code, message=env.SUCCEEDED + DONE.model_dump_json())
    decision = operator.run(4)
    assert (cluster.names(CLAIM), cluster.active_pods(), decision.requeue_at) == (["a-run"], [], None)
    assert chains.watched(operator.observed()) == {"pupil"}
    cluster.set_status(cluster.job("pupil"), later)
    operator.run(1)
    assert cluster.names(KIND) == ["pupil"]


def test_only_the_copy_mounts_the_other_claims_and_nothing_needs_them_afterwards(cluster, operator):
    source(cluster)
    source(cluster, "large", phase="Running", storage={"existingClaim": "team"})
    second(cluster, learner={"resources": {"limits": {"nvidia.com/gpu": 1}}, "nodeSelector": {"pool": "g"}}, **TAUGHT)
    operator.run(2)
    assert cluster.status()["message"].startswith("spec.algorithm.teacher.path: waiting for job large to succeed")
    source(cluster, "large", storage={"existingClaim": "team"})
    operator.run(2)
    pod = pod_of(cluster)
    assert (claims_of(pod), pod["nodeSelector"]) == (["a-run", "first-run", "team"], {"pool": "g"})
    assert all(m.get("readOnly") for m in pod["containers"][0]["volumeMounts"] if "sources" in m["mountPath"])
    assert (pod["containers"][0]["resources"], pod["tolerations"][0]["key"]) == (
        {"requests": {"memory": "256Mi"}},
        "nvidia.com/gpu",
    )
    assert cluster.names("Deployment", "ConfigMap") == []
    copy_and_run(cluster, operator)
    assert cluster.names("Job") == ["a-learner-0"]
    job_file = cluster.objects["ConfigMap", "default", "a-job"]["data"]["job.yaml"]
    assert "/gvm/run/a/source_models/first/default" in job_file
    assert "/gvm/run/a/source_models/large/7" in job_file
    servers = pod_of(cluster, "Deployment", "a-rollout")
    assert "/gvm/run/a/source_models/first/default" in servers["containers"][0]["command"]
    assert (claims_of(servers), "podAffinity" in servers["affinity"]) == (["a-run"], True)

    for name in ("first", "large"):
        cluster.delete(KIND, "default", name)
    for suspend in (True, False):
        cluster.suspend(suspend)
        operator.run(6)
    assert (cluster.status()["phase"], cluster.condition("Accepted")["status"]) == ("Running", "True")
    assert cluster.log.count("create Job a-model-copy") == 1


def test_servers_do_not_mount_the_claim_for_a_teacher(cluster, operator):
    source(cluster, "large")
    second(cluster, model={"path": "m"}, **TAUGHT)
    copy_and_run(cluster, operator)
    assert claims_of(pod_of(cluster, "Deployment", "a-rollout")) == []


@pytest.mark.parametrize("has_copy", [True, False])
def test_a_job_that_is_created_again_looks_for_its_copy_if_the_other_job_is_gone(cluster, operator, has_copy):
    cluster.add_claim("team", "ReadWriteOnce")
    second(cluster, storage=ONE_NODE | {"existingClaim": "team"})
    operator.run(3)
    assert (claims_of(pod_of(cluster)), requests_of(cluster)) == (
        ["team"],
        [{"field": "spec.model.path", "uri": "job://first"}],
    )
    if not has_copy:
        end_copy(cluster, message="")
        operator.run(5)
        assert (cluster.condition("ModelsCopied")["reason"], cluster.log.count("create Job a-model-copy")) == (
            "WaitingForJob",
            1,
        )
        source(cluster)
        operator.run(2)
        assert claims_of(pod_of(cluster)) == ["first-run", "team"]
    copy_and_run(cluster, operator)


def test_a_path_that_is_corrected_before_the_start_gets_its_own_copy(cluster, operator):
    source(cluster)
    second(cluster)
    operator.run(3)
    end_copy(cluster)
    operator.refresh().look()
    assert cluster.condition("ModelsCopied")["status"] == "True"
    cluster.edit("model", path="job://first/final")
    operator.run(3)
    assert (requests_of(cluster)[0]["uri"], cluster.names("Deployment")) == ("job://first/final", [])


def test_a_deleted_claim_gets_the_model_again_before_any_pod_starts(cluster, operator):
    source(cluster)
    second(cluster)
    copy_and_run(cluster, operator)
    cluster.delete(CLAIM, "default", "a-run")
    operator.run(3)
    assert (cluster.status()["phase"], cluster.names("Deployment", "Job")) == ("Pending", ["a-model-copy"])
    copy_and_run(cluster, operator)


@pytest.mark.parametrize(
    ("message", "reason"),
    [(f"{env.INVALID_INPUT}no iteration 9", "InvalidInput"), ("OSError: no iteration 9", "ModelNotCopied")],
)
def test_a_copy_that_fails_ends_the_job_and_releases_the_other_claim(cluster, operator, message, reason):
    source(cluster)
    second(cluster)
    operator.run(3)
    end_copy(cluster, message, code=1)
    operator.run(4)
    assert (cluster.condition("Failed")["reason"], cluster.pods()) == (reason, [])
    assert "no iteration 9" in cluster.status()["message"]
    assert cluster.condition("ModelsCopied")["reason"] == reason


def test_a_copy_that_gets_no_node_says_so_and_fails_at_the_deadline(cluster, operator):
    refusal = {"type": "PodScheduled", "status": "False", "reason": "Unschedulable", "message": "volume node conflict"}
    cluster.stuck["model-copy"] = {"phase": "Pending", "conditions": [refusal]}
    source(cluster)
    second(cluster)
    operator.run(3)
    assert cluster.condition("ModelsCopied")["reason"] == "Unschedulable"
    cluster.wait(1800)
    operator.run(3)
    assert cluster.condition("Failed")["reason"] == "StartupDeadlineExceeded"
    assert "volume node conflict" in cluster.status()["message"]


def test_another_kind_of_volume_is_only_read_if_the_job_has_it_too(cluster, operator):
    volume = {"hostPath": {"path": "/secret"}}
    source(cluster, storage={"volume": volume})
    second(cluster)
    operator.run(3)
    assert (cluster.condition("ModelsCopied")["reason"], cluster.names("Job")) == ("SourceUnusable", [])
    cluster.edit("learner", volumes=[{"name": "runs", **volume}])
    operator.run(2)
    assert {"name": "runs", "mountPath": "/gvm/sources/first/run", "readOnly": True} in pod_of(cluster)["containers"][
        0
    ]["volumeMounts"]


@pytest.mark.parametrize(
    ("volume", "claims"),
    [
        ({"persistentVolumeClaim": {"claimName": "up"}}, ["a-run", "first-run", "up"]),
        ({"secret": {"secretName": "s"}}, ["a-run", "first-run"]),
    ],
)
def test_the_uploaded_model_of_an_adapter_is_mounted_if_it_is_on_a_claim(cluster, operator, volume, claims):
    source(cluster, model={"path": "task/m", "lora": {"export": "adapter"}}, code={"path": "task", "volume": volume})
    second(cluster)
    operator.run(2)
    assert (claims_of(pod_of(cluster)), "secret" in json.dumps(pod_of(cluster)["volumes"])) == (claims, False)
    assert requests_of(cluster)[0].get("baseFolder") == ("task" if "up" in claims else None)


def test_a_claim_that_both_jobs_use_is_listed_once(cluster, operator):
    cluster.add_claim("team", "ReadWriteMany")
    source(cluster, storage={"existingClaim": "team"})
    second(cluster, storage={"existingClaim": "team"})
    operator.run(2)
    assert claims_of(pod_of(cluster)) == ["team"]


def test_a_job_cannot_name_itself(cluster, operator):
    second(cluster, model={"path": "job://a"})
    operator.run(1)
    assert (cluster.condition("Accepted")["reason"], "gvm resume" in cluster.status()["message"]) == (
        "InvalidSpec",
        True,
    )


def test_the_copy_gets_no_devices_and_waits_for_no_gang(cluster, operator):
    gpu = {"resources": {"limits": {"nvidia.com/gpu": 1, "memory": "1Gi"}}}
    rack = {"podAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [{"topologyKey": "rack"}]}}
    extra = {"initContainers": [{"name": "init", **gpu}], "containers": [{"name": "sidecar", **gpu}]}
    template = {
        "metadata": {"labels": {"scheduling.x-k8s.io/pod-group": "gang"}},
        "spec": extra | {"schedulingGroup": {"podGroupName": "gang"}},
    }
    source(cluster)
    second(cluster, allocator=gpu, learner={"schedulerName": "volcano", "affinity": rack, "podTemplate": template})
    operator.run(2)
    text = json.dumps(cluster.objects[COPY]["spec"]["template"])
    assert [word for word in ("nvidia", "volcano", "rack", "sidecar", "gang", "1Gi") if word in text] == ["1Gi"]


@pytest.mark.parametrize("source", ["typo", "between"])
def test_an_invalid_source_stalls_the_chain_until_it_is_corrected(cluster, operator, make_job, source) -> None:
    cluster.apply(make_job("typo", learner={"env": [{"name": "A", "vaule": "b"}]}))
    refused = desired(operator.refresh().observed("typo"), operator=operator.settings, token="t").status
    cluster.set_status(cluster.job("typo"), refused.model_dump(mode="json"))
    cluster.apply(make_job("between", model={"path": "job://typo"}))
    cluster.apply(make_job(model={"path": f"job://{source}"}))
    operator.run(1)
    stalled = cluster.condition("Stalled")
    assert (stalled["status"], stalled["reason"]) == ("True", "SourceUnusable")
    assert f"job typo is not accepted: {refused.message}" in stalled["message"]
    cluster.edit("learner", "typo", env=None)
    operator.run(1)
    assert cluster.condition("Stalled")["status"] == "False"
