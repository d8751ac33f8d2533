"""The Python client, `gvm doctor` and `gvm resume` on a real API server."""

import json
import subprocess
import sys

import pytest

import gvm_client
from gvm_api import env, names

NOWHERE = {"nodeSelector": {"gvm-test": "no-node-has-this"}}
JOB = {
    "apiVersion": "gvm.rlhflow.dev/v1alpha1",
    "kind": "GVMTrainingJob",
    "metadata": {"name": "a", "labels": {"team": "math"}},
    "spec": {
        "model": {"path": "org/model"},
        "dataset": {"path": "org/data"},
        **dict.fromkeys(("rollout", "learner", "allocator"), NOWHERE),
    },
}


@pytest.mark.slow
def test_the_client_follows_a_job_through_a_stop_to_its_end(bench, operator, wait) -> None:
    job = gvm_client.submit(JOB, namespace=bench.namespace)
    assert bench.job("a")["metadata"]["labels"] == {"team": "math"}
    with pytest.raises(gvm_client.JobError, match="already exists"):
        gvm_client.submit(JOB, namespace=bench.namespace)
    with pytest.raises(TimeoutError, match="goes on"):
        job.wait(timeout=0.1)
    job.stop()
    with pytest.raises(gvm_client.JobError, match="is Suspended"):
        job.wait(timeout=120)
    bench.patch("a", {"suspend": False})
    bench.run_all("a", num_servers=1)
    bench.end_learner("a", exit_code=0)
    assert gvm_client.attach("a", namespace=bench.namespace).wait(timeout=120).phase == "Succeeded"
    bench.kubectl("delete", "gvmtrainingjob", "a", "--wait=false")
    wait(lambda: not bench.exists("GVMTrainingJob", "a"))
    with pytest.raises(gvm_client.JobError, match="not found"):
        job.wait(timeout=120)
    with pytest.raises(gvm_client.JobError, match=r"namespaces .* not found"):
        gvm_client.submit(JOB, namespace="gvm-test-none")


def test_each_job_with_generate_name_gets_a_name_of_its_own(bench) -> None:
    job = JOB | {"metadata": {"generateName": "sweep-"}}
    first, second = (gvm_client.submit(job, namespace=bench.namespace).name for _ in range(2))
    assert first != second
    assert [bench.job(name)["metadata"]["generateName"] for name in (first, second)] == ["sweep-"] * 2


def test_an_older_definition_refuses_the_fields_that_it_would_drop(bench, drop_rules, wait) -> None:
    def refusal(spec) -> str:
        job = JOB | {"metadata": {"generateName": "a-"}, "spec": JOB["spec"] | spec}
        try:
            gvm_client.submit(job, namespace=bench.namespace)
        except gvm_client.JobError as error:
            return str(error)
        return ""

    drop_rules()  # and restores the definition afterwards
    fields = "/spec/versions/0/schema/openAPIV3Schema/properties/spec/properties/algorithm/properties"
    older = [
        {"op": "remove", "path": f"{fields}/teacher"},
        {"op": "replace", "path": f"{fields}/name/enum", "value": ["raftpp"]},
    ]
    bench.kubectl("patch", "crd", "gvmtrainingjobs.gvm.rlhflow.dev", "--type=json", "-p", json.dumps(older))
    taught = {"teacher": {"path": "org/teacher"}, "rewardWeight": 0}
    message = wait(lambda: refusal({"algorithm": taught, "allocation": {"policy": "uniform"}}))
    assert "operator is older than this gvm, and does not know spec.algorithm.teacher; upgrade" in message
    assert "does not know spec.algorithm.name: grpo; upgrade" in refusal({"algorithm": {"name": "grpo"}})
    assert refusal({}) == ""


def test_the_doctor_names_an_image_that_cannot_be_pulled_and_deletes_its_job(bench, operator, wait, tmp_path) -> None:
    storage = {"volume": {"hostPath": {"path": "/data"}}}  # a claim would be a second problem on this control plane
    (tmp_path / "job.yaml").write_text(json.dumps(JOB | {"spec": JOB["spec"] | {"storage": storage}}))
    command = [sys.executable, "-m", "gvm_cli", "doctor", "job.yaml", "-n", bench.namespace, "--json", "--timeout=120"]
    with subprocess.Popen(command, cwd=tmp_path, stdout=subprocess.PIPE, text=True) as doctor:
        (copy,) = wait(lambda: bench.cluster.list("GVMTrainingJob").items)
        name = copy["metadata"]["name"]
        (pod,) = bench.wait_for_pods(name, "rollout", 1)
        state = {"waiting": {"reason": "ImagePullBackOff", "message": "no such image"}}
        container = {"name": "vllm", "image": "x", "imageID": "", "ready": False, "restartCount": 0, "state": state}
        bench.set_pod(pod, phase="Pending", containerStatuses=[container])
        output, _ = doctor.communicate(timeout=150)
    (failed,) = [check for check in json.loads(output) if check["result"] == "failed"]
    assert (doctor.returncode, failed["name"]) == (1, "servers")
    assert "no such image" in failed["found"]
    assert "image" in failed["remedy"]
    wait(lambda: not bench.exists("GVMTrainingJob", name))


def test_a_job_that_succeeded_is_resumed_on_its_claim(bench, operator, wait) -> None:
    def resume(*changes: str) -> subprocess.CompletedProcess[str]:
        command = [sys.executable, "-m", "gvm_cli", "resume", "a", "-n", bench.namespace]
        return subprocess.run(
            [*command, *(f"--set={each}" for each in changes)], capture_output=True, text=True, check=False
        )

    def claim() -> dict:
        return bench.cluster.get("PersistentVolumeClaim", bench.namespace, "a-run")["metadata"]

    bench.apply("a", spec={"algorithm": {"maxIterations": 2}}, labels={"team": "math"})
    bench.run_all("a")
    assert "wait until it has ended" in resume().stderr
    result = {"phase": "Succeeded", "iteration": 2, "maxIterations": 2, "step": 2, "bestIteration": 1}
    bench.end_learner("a", exit_code=0, message=env.SUCCEEDED + json.dumps(result))
    bench.until_phase("a", "Succeeded")
    assert bench.status("a")["progress"]["bestCheckpoint"] == "checkpoints/best"
    before, uid = claim(), bench.job("a")["metadata"]["uid"]
    assert "is 2, and a has done 2; raise it" in resume().stderr
    assert "clipHigh cannot change" in resume("algorithm.maxIterations=4", "algorithm.clipHigh=0.3").stderr
    refused = resume("algorithm.maxIterations=4", "metadata.labels.note=second try").stderr
    assert "the job was left as it is" in refused
    assert "second try" in refused
    assert (claim(), bench.job("a")["metadata"]["uid"]) == (before, uid)
    done = resume("algorithm.maxIterations=4")
    assert done.returncode == 0, done.stderr
    wait(lambda: bench.status("a").get("progress", {}).get("summary") == "0/4" and bench.live_pods("a", "learner"))
    assert "maxIterations: 4" in bench.cluster.get("ConfigMap", bench.namespace, names.config("a"))["data"]["job.yaml"]
    assert bench.job("a")["metadata"]["labels"] == {"team": "math"}
    assert claim()["uid"] == before["uid"]
    assert not claim().keys() & {"deletionTimestamp", "ownerReferences"}
