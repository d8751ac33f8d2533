"""The operator resolves a job as `gvm run` does: when it is new, when it is edited, and when it is created again.

tests/cluster/test_one_meaning.py asks a real API server about new jobs.
"""

import json
import shutil

import pytest
from cluster_in_memory import FakeCluster, FakeOperator
from hypothesis import assume, given, settings
from hypothesis import strategies as st
from job_cases import ON_GPUS, job_with
from job_lives import WORKING
from random_jobs import in_a_pod, jobs, other_value, under_gvm_run
from tools.crd.defaults import stand_ins

from gvm_api.errors import SpecError
from gvm_api.load import InvalidJobError, validate_job
from gvm_api.paths import section_at, value_at, with_value
from gvm_api.spec import KIND
from gvm_operator.children import manifests
from gvm_operator.children.site import Images, cluster_site
from gvm_operator.decision.kept_claim import NOTED
from gvm_runs.continuation import check_settings
from gvm_runs.directory import RunDirectory
from gvm_trainer.records.run_writer import Records, job_to_run

RETAINED = {"spec/storage/claimRetentionPolicy": "Retain"}
AHEAD_WITH_NCCL = ON_GPUS | {"spec/algorithm/maxStaleness": 3, "spec/weightSync/backend": "nccl"}


def job(changes, base=None):
    return job_with(changes | {"metadata": {"name": "a", "namespace": "default"}}, base or job_with({}))


def is_valid(manifest):
    try:
        validate_job(manifest)
    except InvalidJobError:
        return False
    return True


def config_map(cluster):
    return cluster.get("ConfigMap", "default", "a-job")


def applied(cluster, operator, manifest):
    """The condition Accepted after the operator has seen the job."""
    cluster.apply(manifest)
    operator.run(1)
    return cluster.condition("Accepted")


def train(cluster, operator, folder):
    """Let the job's run have a checkpoint."""
    operator.run(2)
    operator.progress = WORKING
    operator.run(1)
    (folder / "run/checkpoints/iteration-000003").mkdir(parents=True)
    (folder / "run/checkpoints/iteration-000003/manifest.json").write_text("{}")
    (folder / "run/job.yaml").write_text(config_map(cluster)["data"]["job.yaml"])
    assert RunDirectory(folder / "run").find_checkpoints()


def delete(cluster, operator):
    operator.progress = None
    cluster.delete(KIND, "default", "a")
    cluster.step(3)


def servers_command(cluster):
    """Empty if they are colocated."""
    servers = cluster.objects.get(("Deployment", "default", "a-rollout"))
    return servers["spec"]["template"]["spec"]["containers"][0]["command"] if servers else []


@settings(max_examples=25)
@given(manifest=jobs(), choose=st.data())
def test_a_job_that_is_created_again_without_some_fields_keeps_them(manifest, choose, api_server, tmp_path_factory):
    cluster, folder, manifest = FakeCluster(), tmp_path_factory.mktemp("job"), job(RETAINED, manifest)
    fields = [(part, name) for part, fields in manifest["spec"].items() for name in fields]
    left_out = {each for each in fields if f"spec.{'.'.join(each)}" in stand_ins() and choose.draw(st.booleans())}
    spec = {
        part: {name: value for name, value in fields.items() if (part, name) not in left_out}
        for part, fields in manifest["spec"].items()
    }
    shorter, operator = manifest | {"spec": spec}, FakeOperator(cluster)
    assume(is_valid(manifest) and is_valid(shorter))
    assume(applied(cluster, operator, api_server.defaulted(manifest))["status"] == "True")
    first = in_a_pod(config_map(cluster), folder)
    (file := folder / "job.yaml").write_text(json.dumps(manifest))
    assert under_gvm_run(file, folder / "new") == first

    train(cluster, operator, folder)
    started_with = servers_command(cluster)
    delete(cluster, operator)
    assert applied(cluster, operator, api_server.defaulted(shorter))["status"] == "True"
    operator.run(2)
    file.write_text(json.dumps(shorter))
    local = shutil.copytree(folder / "run", folder / "local")
    assert in_a_pod(config_map(cluster), folder) == under_gvm_run(file, local) == first
    assert servers_command(cluster) == started_with


def test_the_claim_notes_every_field_from_which_objects_are_built():
    optional = {"spec/model/lora": {"serving": "adapter"}, "spec/code": {"configMap": "a"}, "spec/sft/steps": 1}
    usual, found = validate_job(job(optional)), set()

    def objects(job):
        built = manifests.children(job, cluster_site(job, Images()), token="t")
        for child in (child for child in built if child["kind"] == "Job"):  # it lists the settings for older images
            del child["spec"]["template"]["spec"]["containers"][0]["command"]
        return [child for child in built if child["kind"] != "ConfigMap"]

    for path in (path.removeprefix("spec.") for path in stand_ins()):
        if section_at(usual.spec, path) is not None and (value := other_value(f"spec.{path}")) is not None:
            changed = with_value(usual, f"spec.{path}", tuple(value) if isinstance(value, list) else value)
            found |= {path} if objects(changed) != objects(usual) else set()
    assert "rollout.temperature" in found
    known = (*NOTED, "storage.claimRetentionPolicy", "storage.accessModes")  # the claim itself has these
    assert [path for path in found if not path.startswith(known)] == []


@pytest.mark.parametrize(
    ("path", "value", "is_kept"),
    [
        ("algorithm.klCoefficient", 0.1, True),
        ("rollout.maxResponseTokens", 16, True),
        ("rollout.maxResponseTokens", 8192, False),
        ("rollout.temperature", 0.7, False),
    ],
)
def test_without_a_note_a_value_is_kept_if_the_servers_suit_it_and_else_asked_for(
    path, value, is_kept, cluster, operator, tmp_path
):
    shared = job({"spec/storage/volume": {"hostPath": {"path": "/runs"}}})
    applied(cluster, operator, job({f"spec/{path.replace('.', '/')}": value}, shared))
    train(cluster, operator, tmp_path)
    delete(cluster, operator)
    applied(cluster, operator, shared)
    assert (value_at(in_a_pod(config_map(cluster), tmp_path), path) == value) == is_kept
    if not is_kept:
        with pytest.raises(SpecError, match=f"--set {path}={value}"):
            check_settings(job_to_run(tmp_path / "mounted.yaml", tmp_path / "run"), RunDirectory(tmp_path / "run"))


@pytest.mark.parametrize(
    "storage", [{}, {"existingClaim": "runs"}, {"volume": {"hostPath": {"path": "/runs"}}}], ids=str
)
def test_the_learner_names_each_value_that_could_not_be_kept(storage, cluster, operator, tmp_path, caplog):
    cluster.create({"kind": "PersistentVolumeClaim", "metadata": {"name": "runs", "namespace": "default"}, "spec": {}})
    shorter = job({"spec/storage": storage})
    more = {"spec/learner/replicas": 2, "spec/runPolicy/backoffLimit": 9, "spec/algorithm/klCoefficient": 0.1}
    applied(cluster, operator, job(more, shorter))
    train(cluster, operator, tmp_path)
    delete(cluster, operator)
    applied(cluster, operator, shorter)
    in_a_pod(config_map(cluster), tmp_path)
    caplog.clear()
    Records(tmp_path / "run", saves_samples=False).keep_job(tmp_path / "mounted.yaml")
    lost = [("learner.replicas", "2, not 1"), ("runPolicy.backoffLimit", "9, not 3")] if storage else []
    assert [message.partition(";")[0] for message in caplog.messages] == [
        f"spec.{field}: is unset, and the operator could not know that the run had {values}" for field, values in lost
    ]


def test_a_default_that_a_job_states_is_not_replaced_by_the_record(cluster, operator, tmp_path):
    applied(cluster, operator, job({"spec/storage/keepLast": 9, "spec/learner/replicas": 2}))
    train(cluster, operator, tmp_path)
    delete(cluster, operator)
    applied(cluster, operator, job({"spec/storage/keepLast": 2, "spec/learner/replicas": 1}))
    spec = in_a_pod(config_map(cluster), tmp_path)
    assert (spec.storage.keep_last, spec.learner.replicas) == (2, 1)


def test_what_is_derived_for_a_job_that_is_created_again_follows_the_noted_values(cluster, operator, tmp_path):
    gpus = {"spec/learner/resources/limits": {"nvidia.com/gpu": 2}}
    applied(
        cluster, operator, job(gpus | {"spec/rollout/maxResponseTokens": 30000, "spec/learner/processesPerNode": 2})
    )
    train(cluster, operator, tmp_path)
    delete(cluster, operator)
    assert applied(cluster, operator, job({"spec/learner/resources/limits": {"nvidia.com/gpu": 4}}))["status"] == "True"
    spec = in_a_pod(config_map(cluster), tmp_path)
    assert (spec.learner.micro_batch_tokens, spec.learner.processes_per_node) == (31024, 4)


def test_a_job_that_has_not_trained_leaves_nothing_to_keep(cluster, operator, tmp_path):
    applied(cluster, operator, job({"spec/rollout/temperature": 0.7}))
    delete(cluster, operator)
    assert applied(cluster, operator, job({}))["message"] == "the spec is valid"
    assert in_a_pod(config_map(cluster), tmp_path).rollout.temperature == 1


def test_an_edit_that_removes_a_field_is_told_that_its_value_stays(cluster, operator):
    applied(cluster, operator, job({"spec/runPolicy/backoffLimit": 9}))
    message = applied(cluster, operator, job({}))["message"]
    assert message.endswith("spec.runPolicy.backoffLimit: is unset, so it keeps the run's value (9, not 3)")


def test_a_claim_is_only_deleted_while_the_job_says_so(cluster, operator):
    applied(cluster, operator, job({"spec/storage/claimRetentionPolicy": "Delete"}))
    assert applied(cluster, operator, job({}))["message"] == "the spec is valid"
    delete(cluster, operator)
    assert cluster.names("PersistentVolumeClaim") == ["a-run"]


@pytest.mark.parametrize("has_started", [False, True])
@pytest.mark.parametrize(
    "edit",
    [
        AHEAD_WITH_NCCL,
        {"spec/rollout/engineArgs/enable-lora": True},
        {"spec/runPolicy/activeDeadlineSeconds": 10**10},
        {"spec/storage/accessModes": ["ReadWriteOncePod"]},
    ],
    ids=str,
)
def test_an_edit_is_refused_like_a_new_job(edit, has_started, cluster, operator):
    valid = job(ON_GPUS | {"spec/algorithm/maxStaleness": 3, "spec/suspend": not has_started})
    assert applied(cluster, operator, valid)["status"] == "True"
    edited, other = job(edit | {"spec/suspend": True}, valid), FakeCluster()
    as_edit, as_new = applied(cluster, operator, edited), applied(other, FakeOperator(other), edited)
    assert (as_edit["reason"], as_edit["message"]) == ("InvalidSpec", as_new["message"])
    assert applied(cluster, operator, valid)["status"] == "True"


def test_an_edit_has_to_go_with_the_values_that_the_job_keeps(cluster, operator):
    applied(cluster, operator, job(ON_GPUS | {"spec/weightSync/backend": "nccl"}))
    accepted = applied(cluster, operator, job({"spec/suspend": True}))
    assert (accepted["reason"], "nccl needs GPUs" in accepted["message"]) == ("InvalidSpec", True)


def test_what_an_earlier_release_accepted_is_converted_and_announced_also_after_an_edit(cluster, operator, tmp_path):
    applied(cluster, operator, job({"spec/suspend": True}))
    cluster.apply(job(AHEAD_WITH_NCCL | {"spec/suspend": True}))
    cluster.objects[KIND, "default", "a"]["metadata"]["generation"] -= 1  # as if that spec had been accepted
    operator.run(1)
    accepted = applied(cluster, operator, job(AHEAD_WITH_NCCL))
    assert "not supported with weightSync.backend nccl, so the run continues with 1" in accepted["message"]
    assert in_a_pod(config_map(cluster), tmp_path).algorithm.max_staleness == 1


def test_the_processes_follow_the_gpus_of_a_job_that_has_started(cluster, operator, tmp_path):
    def with_gpus(number, **more):
        return job({"spec/learner/resources/limits": {"nvidia.com/gpu": number}} | more)

    applied(cluster, operator, with_gpus(2))
    assert in_a_pod(config_map(cluster), tmp_path).learner.processes_per_node == 2
    train(cluster, operator, tmp_path)
    applied(cluster, operator, with_gpus(2, **{"spec/suspend": True}))
    operator.run(3)
    assert applied(cluster, operator, with_gpus(4))["message"] == "the spec is valid"
    operator.run(3)
    assert in_a_pod(config_map(cluster), tmp_path).learner.processes_per_node == 4
