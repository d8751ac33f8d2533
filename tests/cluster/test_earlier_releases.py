"""Jobs in the format of release 0.1.0, and a job beyond the size limits, on a real API server with the operator."""

import json
from pathlib import Path

import pytest

EXAMPLES = Path(__file__).parents[1] / "golden/jobs-0.1.0"


@pytest.mark.usefixtures("operator")
def test_a_job_of_0_1_runs_in_two_stages_is_suspended_the_old_way_and_has_the_old_status(bench, wait):
    bench.kubectl("apply", "--dry-run=server", "-f", str(EXAMPLES / "grpo.yaml"), "-f", str(EXAMPLES / "spot.yaml"))
    old = {
        "algorithm": {"weights": "token_mean", "maxIterations": 7},
        "allocation": {"policy": "gvm"},
        "storage": {"accessModes": ["ReadWriteOncePod"]},
        "runPolicy": {"suspend": False, "activeDeadlineSeconds": 10**12},
    }
    bench.apply("old", spec=old)
    bench.apply("pilot", spec={"allocation": {"policy": "gvm", "pilotSamples": 4}, "suspend": True})
    accepted = bench.until_condition("old", "Accepted", status="True")
    assert "write policy: gvm_paper, schedule: two_stage" in accepted["message"]
    assert "written for two stages" in bench.until_condition("pilot", "Accepted", status="True")["message"]
    wait(lambda: bench.has_all_objects("old"))
    assert "policy: gvm_paper" in bench.kubectl("get", "configmap", "old-job", "-o", "yaml")
    path = "jsonpath={.status.iteration} {.status.maxIterations} {.status.rollout.summary}"
    assert bench.kubectl("get", "gvmtrainingjobs", "old", "-o", path) == "0 7 0/2"

    bench.patch("old", {"runPolicy": {"suspend": True}})
    bench.until_phase("old", "Suspended")
    bench.patch("old", {"runPolicy": {"suspend": False}})
    bench.until_condition("old", "Suspended", reason="Resumed")
    assert bench.condition("old", "Accepted")["status"] == "True"
    assert [event["count"] for event in bench.events("old") if event["reason"] == "SpecWarning"] == [1]


@pytest.mark.usefixtures("operator")
def test_a_deeply_nested_job_is_refused_by_its_field_and_others_still_run(bench):
    spec = {"model": {"path": "m"}, "dataset": {"path": "d"}, "learner": {"deepspeed": {"a": "DEEP"}}}
    job = {
        "apiVersion": "gvm.rlhflow.dev/v1alpha1",
        "kind": "GVMTrainingJob",
        "metadata": {"name": "deep"},
        "spec": spec,
    }
    path = f"/apis/gvm.rlhflow.dev/v1alpha1/namespaces/{bench.namespace}/gvmtrainingjobs"
    bench.kubectl("create", "--raw", path, "-f", "-", stdin=json.dumps(job).replace('"DEEP"', "[" * 9000 + "]" * 9000))
    refused = bench.until_condition("deep", "Accepted", status="False")
    assert refused["message"].startswith("spec.learner.deepspeed.a: lists and objects are nested more than 64 levels")
    bench.apply("next", spec={"suspend": True})
    bench.until_phase("next", "Suspended")
