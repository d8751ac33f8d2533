"""The Python client and `gvm doctor` on a real API server."""

import json
import subprocess
import sys

import pytest

import gvm_client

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


def test_the_doctor_names_an_image_that_cannot_be_pulled_and_deletes_its_job(bench, operator, wait, tmp_path) -> None:
    (tmp_path / "job.yaml").write_text(json.dumps(JOB))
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
