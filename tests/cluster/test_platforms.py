"""Platform behaviour: evictions, memory limits, queues, service meshes, Helm's wait and namespace deletion."""

import json
import os
import subprocess
import sys
import uuid
from contextlib import closing, contextmanager
from pathlib import Path

import helm_python
import pytest
import yaml
from cluster_in_memory import new_job

from gvm_cli.run.ports import free_ports

pytestmark = pytest.mark.slow


def ended(container: str, **end) -> dict:
    return {
        "name": container,
        "image": "x",
        "imageID": "",
        "ready": False,
        "restartCount": 0,
        "state": {"terminated": end},
    }


def test_an_eviction_does_not_use_up_the_backoff_limit(bench, operator, wait) -> None:
    bench.apply("a", spec={"runPolicy": {"backoffLimit": 1}})
    bench.run_all("a")
    bench.until_phase("a", "Running")
    (pod,) = bench.live_pods("a", "learner")
    eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod["metadata"]["name"]}}
    path = f"/api/v1/namespaces/{bench.namespace}/pods/{pod['metadata']['name']}/eviction"
    bench.kubectl("create", "--raw", path, "-f", "-", stdin=json.dumps(eviction))
    wait(lambda: bench.exists("Job", "a-learner-1"))
    bench.run_pods("a", "learner")
    bench.end_learner("a", exit_code=1, message="the first failure of its own")
    wait(lambda: bench.status("a").get("restarts") == 2 or bench.phase("a") == "Failed")
    assert (bench.phase("a") != "Failed", bench.status("a")["disruptions"]) == (True, 1)


def test_an_oom_kill_is_named_while_the_next_attempt_starts(bench, operator, wait) -> None:
    bench.apply("a")
    bench.run_pods("a", "learner")  # and no servers, so that it keeps waiting
    (pod,) = bench.live_pods("a", "learner")
    bench.set_pod(pod, phase="Failed", containerStatuses=[ended("learner", exitCode=137, reason="OOMKilled")])
    wait(lambda: bench.status("a").get("restarts") == 1)
    bench.run_pods("a", "learner")
    assert "OOMKilled" in bench.until_condition("a", "LearnerRunning", reason="Starting")["message"]


def test_a_server_with_gpus_and_an_image_for_cpus_ends_the_job_at_once(bench, operator, wait) -> None:
    bench.apply("a")
    pod, _ = bench.wait_for_pods("a", "rollout", 2)
    words = "CpuBuildError: the image gvm-rollout:1 cannot use them: its vLLM is built for CPUs; set spec.rollout.image"
    bench.set_pod(pod, phase="Running", containerStatuses=[ended("vllm", exitCode=78, reason="Error", message=words)])
    assert "the image gvm-rollout:1" in bench.until_phase("a", "Failed")["message"]
    wait(lambda: not bench.children("a", "Deployment", "Job"), what="its GPUs are free")


def test_a_learner_that_somebody_else_suspends_is_explained(bench, operator, wait) -> None:
    bench.apply("a")
    wait(lambda: bench.has_all_objects("a"))
    bench.cluster.patch("Job", bench.namespace, "a-learner-0", {"spec": {"suspend": True}})
    bench.until_condition("a", "LearnerRunning", status="False", reason="JobSuspended")


def test_a_job_without_a_queue_gets_no_pods_where_one_is_required(bench, start_operator) -> None:
    start_operator(REQUIRE_QUEUE="true")
    bench.apply("a")
    assert "only runs jobs that Kueue admits" in bench.until_condition("a", "Accepted", status="False")["message"]
    assert not bench.children("a")


def test_child_objects_have_metadata_for_policies_meshes_autoscalers_and_openshift(bench, start_operator, wait) -> None:
    start_operator(SET_USER_ID="false")
    bench.apply("a", spec={"commonMetadata": {"labels": {"team": "red"}, "annotations": {"cost": "7"}}})
    pods = {role: bench.wait_for_pods("a", role, 1)[0] for role in ("rollout", "allocator", "learner")}
    wait(lambda: bench.has_all_objects("a"))
    kinds = "configmaps,secrets,services,pvc,networkpolicies,deployments,jobs,pods"
    children = json.loads(bench.kubectl("get", kinds, "-l", "gvm.rlhflow.dev/job=a", "-o", "json"))["items"]
    assert len({child["kind"] for child in children}) == 8
    assert {(c["metadata"]["labels"]["team"], c["metadata"]["annotations"]["cost"]) for c in children} == {("red", "7")}
    for pod in pods.values():
        default = pod["metadata"]["annotations"]["kubectl.kubernetes.io/default-container"]
        assert default == pod["spec"]["containers"][0]["name"]
        assert not {"runAsUser", "runAsGroup", "fsGroup"} & pod["spec"]["securityContext"].keys()
    assert pods["learner"]["metadata"]["annotations"]["karpenter.sh/do-not-disrupt"] == "true"
    assert bench.cluster.get("Service", bench.namespace, "a-rollout")["spec"]["ports"][0]["appProtocol"] == "tcp"


def test_ready_reconciling_and_stalled_follow_the_job(bench, operator) -> None:
    def holding() -> list[str]:
        return [kind for kind in ("Ready", "Reconciling", "Stalled") if bench.condition("a", kind)["status"] == "True"]

    bench.apply("a", spec={"runPolicy": {"backoffLimit": 0}})
    bench.until_phase("a", "Pending")
    assert holding() == ["Reconciling"]
    bench.run_all("a")
    bench.until_phase("a", "Running")
    assert holding() == ["Ready"]
    bench.end_learner("a", exit_code=1)
    bench.until_phase("a", "Failed")
    assert holding() == ["Stalled"]


def test_helm_does_not_treat_a_failing_job_as_ready(bench, operator, tmp_path: Path) -> None:
    nowhere = {"nodeSelector": {"gvm-test": "no-node-has-this"}}
    job = new_job("a", rollout=nowhere, learner=nowhere, allocator=nowhere, runPolicy={"startupDeadlineSeconds": 1})
    (tmp_path / "chart/templates").mkdir(parents=True)
    (tmp_path / "chart/Chart.yaml").write_text("{apiVersion: v2, name: job, version: 1.0.0}")
    (tmp_path / "chart/templates/job.yaml").write_text(yaml.safe_dump(job | {"metadata": {"name": "a"}}))
    helm = helm_python.Config(namespace=bench.namespace, kubeconfig_path=os.environ["KUBECONFIG"])
    with closing(helm), pytest.raises(helm_python.HelmError, match="GVMTrainingJob"):
        helm.install(tmp_path / "chart", "job", wait="watcher", timeout=5)
    bench.until_phase("a", "Failed")


def test_the_other_namespaces_are_served_after_one_is_deleted(bench, wait, tmp_path: Path) -> None:
    """As with the chart, the operator gets its permissions per namespace, and loses them when it is deleted."""
    other, account = f"gvm-test-{uuid.uuid4().hex[:8]}", f"--serviceaccount={bench.namespace}:gvm"
    bench.kubectl("create", "namespace", other)
    bench.kubectl("create", "serviceaccount", "gvm")
    for namespace in (bench.namespace, other):
        bench.kubectl("create", "rolebinding", "gvm", "--clusterrole=cluster-admin", account, "-n", namespace)
    config = yaml.safe_load(bench.kubectl("config", "view", "--raw", "--flatten", "--minify"))
    config["users"][0]["user"] = {"token": bench.kubectl("create", "token", "gvm").strip()}
    (tmp_path / "kubeconfig").write_text(yaml.safe_dump(config))
    (tmp_path / "key").write_text("a" * 32)
    settings = dict(zip(("HEALTH_PORT", "METRICS_PORT"), free_ports(2), strict=True))
    settings |= {
        "TOKEN_KEY_FILE": tmp_path / "key",
        "WATCH_NAMESPACES": f"{other},{bench.namespace}",
        "RESYNC_SECONDS": 2,
    }
    environment = {name: value for name, value in os.environ.items() if not name.startswith("KUBERNETES_")}
    environment |= {f"GVM_OPERATOR_{name}": str(value) for name, value in settings.items()}
    environment["KUBECONFIG"] = str(tmp_path / "kubeconfig")

    @contextmanager
    def serving(job: str):
        with subprocess.Popen([sys.executable, "-m", "gvm_operator"], env=environment) as process:
            try:
                bench.apply(job)
                wait(lambda: bench.has_all_objects(job))
                yield process
            finally:
                process.kill()

    with serving("before") as process:
        bench.kubectl("delete", "namespace", other, "--timeout=120s")
        wait(lambda: process.poll() is not None, what="it ends, so that Kubernetes starts it with other watches")
    with serving("after") as process:
        assert process.poll() is None
