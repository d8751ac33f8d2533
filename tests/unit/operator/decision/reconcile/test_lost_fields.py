"""After a rollback, a job with a later release's fields does not run without them. tests/cluster has the API server."""

import pytest
from cluster_in_memory import new_job
from job_lives import start


def managed(spec):
    return [{"manager": "helm", "fieldsV1": {"f:spec": spec}}, {"manager": "operator", "fieldsV1": {"f:status": {}}}]


@pytest.mark.parametrize(
    ("metadata", "field"),
    [
        ({"managedFields": managed({"f:later": {".": {}, "f:steps": {}}})}, "spec.later"),
        (
            {"managedFields": managed({"f:evaluation": {"f:datasets": {'k:{"name":"t"}': {"f:later": {}}}}})},
            "spec.evaluation.datasets[].later",
        ),
        (
            {
                "managedFields": managed(
                    {"f:runPolicy": {"f:suspend": {}}, "f:learner": {"f:nodeSelector": {"f:x": {}}}}
                )
            },
            "",
        ),
        ({"managedFields": managed({"f:code": {}})}, ""),  # set to null by server-side apply
    ],
)
def test_a_new_job_is_refused_if_a_record_has_a_field_that_it_has_lost(cluster, operator, metadata, field):
    job = new_job()
    job["metadata"] |= metadata
    cluster.apply(job)
    operator.run(2)
    assert cluster.condition("Accepted")["reason"] == ("LostFields" if field else "Accepted")
    assert (cluster.status()["message"].startswith(f"{field}: lost"), bool(cluster.pods())) == (bool(field), not field)


def test_a_running_job_is_stopped_and_keeps_its_job_file(cluster, operator):
    start(cluster, operator, new_job)
    text = cluster.objects["ConfigMap", "default", "a-job"]["data"]["job.yaml"] + "  later: 1\n"
    cluster.patch("ConfigMap", "default", "a-job", {"data": {"job.yaml": text}})
    operator.run(5)
    assert (cluster.condition("Stalled")["reason"], cluster.active_pods()) == ("LostFields", [])
    assert cluster.objects["ConfigMap", "default", "a-job"]["data"]["job.yaml"] == text


def test_after_the_next_upgrade_the_job_waits_until_its_file_is_applied_again(cluster, operator):
    job = new_job()
    job["metadata"]["managedFields"] = managed({"f:sft": {}})
    cluster.apply(job)
    cluster.set_status(cluster.job(), {"lostFields": ["spec.sft"]})
    operator.run(2)
    assert (cluster.status()["lostFields"], cluster.pods()) == (["spec.sft"], [])
    cluster.edit("sft", steps=3)
    operator.run(2)
    assert (len(cluster.active_pods()), "lostFields" in cluster.status()) == (3, False)
