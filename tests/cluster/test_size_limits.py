"""A job beyond the size limits, on a real API server with the operator."""

import json

import pytest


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
