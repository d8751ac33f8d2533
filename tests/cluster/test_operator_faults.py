"""The operator under external faults: conflicts, rejections, a second operator, namespace deletion and load."""

import copy
import json
import os
import subprocess
import sys
import threading
import time
from pathlib import Path

import pytest
import yaml

from gvm_cli.run.ports import free_ports, is_free
from gvm_operator.clients.cluster import ClusterError

pytestmark = pytest.mark.slow


def test_a_job_that_others_change_all_the_time_still_gets_its_status(bench, operator, wait) -> None:
    """Every status is written against the version that was read: each change in between is a 409."""
    stop = threading.Event()

    def disturb() -> None:
        number = 0
        while not stop.is_set():
            number += 1
            note = {"metadata": {"annotations": {"note": str(number)}}}
            bench.cluster.patch("GVMTrainingJob", bench.namespace, "a", note)
            time.sleep(0.02)

    bench.apply("a")
    disturber = threading.Thread(target=disturb)
    disturber.start()
    try:
        bench.run_all("a")
        bench.until_phase("a", "Running")
        bench.patch("a", {"suspend": True})
        bench.until_phase("a", "Suspended")
    finally:
        stop.set()
        disturber.join()
    conflicts = [
        count
        for series, count in operator.metrics().items()
        if "api_requests_total" in series and 'code="409"' in series
    ]
    assert sum(conflicts) > 0, "the test did disturb"


def test_a_status_that_the_api_server_refuses_is_written_when_it_is_accepted_again(bench, operator, wait) -> None:
    crd = yaml.safe_load((Path(__file__).parents[2] / "crds/gvmtrainingjobs.yaml").read_text())
    broken = copy.deepcopy(crd)
    status = broken["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["status"]
    status["properties"]["checkpoints"]["maxLength"] = 1

    def refused() -> float:
        metrics = operator.metrics()
        return sum(n for series, n in metrics.items() if "GVMTrainingJob/status" in series and 'code="422"' in series)

    try:
        bench.kubectl("apply", "-f", "-", stdin=json.dumps(broken))
        time.sleep(2)  # until the API server serves the new schema
        bench.apply("a")
        wait(lambda: refused() >= 2, what="two refusals: it is tried again")
        wait(lambda: bench.has_all_objects("a"), what="the children are made all the same")
    finally:
        bench.kubectl("apply", "-f", "-", stdin=json.dumps(crd))
    bench.until_phase("a", "Pending")
    assert operator.is_healthy()


def test_two_concurrent_operators_restart_a_failed_learner_only_once(
    bench, operator, allocator, wait, second_operator
) -> None:
    bench.apply("a")
    wait(lambda: bench.has_all_objects("a"))
    bench.run_all("a")
    bench.until_phase("a", "Running")
    bench.end_learner("a", exit_code=1, message="once")
    wait(lambda: "Job/a-learner-1" in bench.children("a", "Job"))
    assert bench.run_next_attempt("a")["restarts"] == 1
    assert bench.children("a", "Job") == ["Job/a-learner-0", "Job/a-learner-1"], "one restart, not two"
    bench.patch("a", {"suspend": True})
    bench.until_phase("a", "Suspended")
    bench.kubectl("delete", "gvmtrainingjobs.gvm.rlhflow.dev", "a", "--timeout=120s")
    wait(lambda: bench.children("a") == ["PersistentVolumeClaim/a-run"])


def test_operator_survives_deletion_of_a_namespace_with_jobs(bench, operator, wait) -> None:
    bench.apply("a")
    bench.run_all("a")
    bench.until_phase("a", "Running")
    bench.apply("b")
    bench.kubectl("delete", "namespace", bench.namespace, "--timeout=120s")
    wait(lambda: not any('job="a"' in series for series in operator.metrics()), what="its metrics are gone")
    assert operator.is_healthy()


def test_a_webhook_that_is_down_is_named_and_the_deadline_ends_the_job(bench, operator, wait) -> None:
    webhook = {
        "name": "down.example.com",
        "admissionReviewVersions": ["v1"],
        "sideEffects": "None",
        "failurePolicy": "Fail",
        "clientConfig": {"url": f"https://127.0.0.1:{free_ports(1)[0]}/"},
        "namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": bench.namespace}},
        "rules": [{"apiGroups": ["batch"], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["jobs"]}],
    }
    kind = {"apiVersion": "admissionregistration.k8s.io/v1", "kind": "ValidatingWebhookConfiguration"}
    configuration = json.dumps({**kind, "metadata": {"name": bench.namespace}, "webhooks": [webhook]})

    def is_in_effect() -> bool:
        try:
            bench.kubectl("create", "job", "probe", "--image=x", "--dry-run=server")
        except AssertionError:
            return True
        return False

    bench.kubectl("apply", "-f", "-", stdin=configuration)
    try:
        wait(is_in_effect)
        bench.apply("a")
        assert "failed calling webhook" in bench.until_condition("a", "Created", status="False")["message"]
        wait(lambda: any(event["reason"] == "Refused" for event in bench.events("a")))
        bench.patch("a", {"runPolicy": {"startupDeadlineSeconds": 1}})
        assert "failed calling webhook" in bench.until_phase("a", "Failed")["message"]
        assert bench.condition("a", "Stalled")["status"] == "True"
        wait(lambda: not bench.children("a", "Deployment"), what="the servers are gone")
    finally:
        bench.kubectl("delete", "-f", "-", stdin=configuration)


def test_a_job_gets_more_memory_while_it_is_suspended_and_its_claim_outlives_it(bench, operator, wait) -> None:
    more = {"learner": {"resources": {"limits": {"memory": "8Gi"}}}}
    bench.apply("a", spec={"commonMetadata": {"labels": {"team": "red"}}})
    wait(lambda: bench.has_all_objects("a") and bench.status("a").get("startTime"))
    with pytest.raises(ClusterError, match="set suspend: true"):
        bench.patch("a", more)
    bench.patch("a", {"suspend": True})
    bench.until_phase("a", "Suspended")
    bench.patch("a", {**more, "suspend": False, "storage": {"claimRetentionPolicy": "Retain"}})
    (pod,) = bench.wait_for_pods("a", "learner", 1)
    assert pod["spec"]["containers"][0]["resources"]["limits"] == {"memory": "8Gi"}
    claim = bench.cluster.get("PersistentVolumeClaim", bench.namespace, "a-run")["metadata"]
    assert (claim["labels"]["team"], claim.get("ownerReferences")) == ("red", None)
    assert bench.condition("a", "Accepted")["status"] == "True"


def test_a_job_that_no_operator_has_seen_does_not_look_ready(bench) -> None:
    bench.apply("a")
    assert bench.status("a") == {"observedGeneration": -1}


def test_a_hundred_jobs_at_once_are_all_served(bench, operator, wait) -> None:
    names = [f"j{number:03}" for number in range(100)]
    for start in range(0, 100, 20):  # kubectl creates them one by one anyway, and has a deadline for each call
        bench.apply(*names[start : start + 20])

    def num_learners() -> int:
        return len({job["metadata"]["labels"]["gvm.rlhflow.dev/job"] for job in bench.cluster.list("Job").items})

    wait(lambda: num_learners() == 100, what="a learner each")
    wait(
        lambda: all(j.get("status", {}).get("phase") == "Pending" for j in bench.cluster.list("GVMTrainingJob").items),
        what="a status each",
    )
    deployments = [d["metadata"]["name"] for d in bench.cluster.list("Deployment").items]
    assert sorted(deployments) == sorted(f"{name}-{role}" for name in names for role in ("allocator", "rollout"))


def test_an_operator_without_a_cluster_says_what_is_missing(tmp_path: Path) -> None:
    key = tmp_path / "key"
    key.write_text("a" * 32)
    environment = {
        name: value for name, value in os.environ.items() if name != "KUBECONFIG" and not name.startswith("KUBERNETES_")
    }
    environment |= {"HOME": str(tmp_path), "GVM_OPERATOR_TOKEN_KEY_FILE": str(key)}
    done = subprocess.run(
        [sys.executable, "-m", "gvm_operator"], env=environment, capture_output=True, text=True, timeout=150
    )
    assert done.returncode == 2
    assert "set KUBECONFIG" in done.stderr
    assert "Traceback" not in done.stderr


def test_operator_that_cannot_list_jobs_is_not_ready_and_exits_on_sigterm(bench, wait, tmp_path: Path) -> None:
    nowhere = yaml.safe_load(bench.kubectl("config", "view", "--raw", "--flatten"))
    nowhere["clusters"][0]["cluster"]["server"] = f"https://127.0.0.1:{free_ports(1)[0]}"
    (tmp_path / "kubeconfig").write_text(yaml.safe_dump(nowhere))
    (tmp_path / "key").write_text("a" * 32)
    health, metrics = free_ports(2)
    settings = {"TOKEN_KEY_FILE": tmp_path / "key", "HEALTH_PORT": health, "METRICS_PORT": metrics}
    environment = {f"GVM_OPERATOR_{name}": str(value) for name, value in settings.items()}
    environment |= {name: value for name, value in os.environ.items() if not name.startswith("KUBERNETES_")}
    environment["KUBECONFIG"] = str(tmp_path / "kubeconfig")
    command, log = [sys.executable, "-m", "gvm_operator"], tmp_path / "log"
    with log.open("w") as file, subprocess.Popen(command, env=environment, stdout=file, stderr=file) as process:
        try:
            wait(lambda: "resync failed" in log.read_text(), what="a listing fails")
            assert is_free(health)
            process.terminate()
            wait(lambda: process.poll() is not None, what="the operator ends")
        finally:
            process.kill()
