"""A field that a job leaves unset keeps the value that its run recorded, wherever the run continues.

| the run continues | with an unchanged file | with other settings for learning |
|---|---|---|
| under `gvm run` | keeps its values | refused |
| in a job that is created again on its claim | keeps its values | refused, with the commands |
| through an upgrade of the operator | keeps its values, pods and job file | refused by the API server |
"""

import shlex
import shutil
from contextlib import nullcontext
from pathlib import Path

import pytest
from cluster_in_memory import FakeCluster, FakeOperator
from earlier_releases import KINDS, release_of, unpack
from job_cases import ON_GPUS, job_with
from job_lives import fail_gang, told
from typer.testing import CliRunner

from gvm_api import yaml_format
from gvm_api.errors import SpecError
from gvm_api.job_file.changes import differences
from gvm_api.job_file.resolution import as_learner_continues, check_fits, kept_settings, resolve
from gvm_api.load import InvalidJobError, load_with_warnings, parse_job, validate_job, with_overrides
from gvm_api.migrations.jobs import upgraded_manifest
from gvm_api.outages import Outage
from gvm_api.paths import value_at, with_value
from gvm_api.spec.defaults import AUTOMATIC
from gvm_cli.main import app
from gvm_cli.records import local_runs
from gvm_operator.children.manifests import job_file
from gvm_runs.adjustments import ANNOTATIONS, asking_for, is_asked_for, limit_warnings
from gvm_runs.continuation import check_settings
from gvm_runs.directory import RunDirectory
from gvm_trainer.checkpoints.pins import with_mirrored_settings
from gvm_trainer.records.run_writer import job_to_run

RUN, JOB = RunDirectory(Path("run")), Path("job.yaml")
EVERY_KIND = pytest.mark.parametrize("archive", KINDS, ids=release_of)
WITH_OTHER_DEFAULTS = pytest.mark.parametrize(
    "archive", [archive for archive in KINDS if archive.name.startswith("0.12.0")], ids=release_of
)
(BARE,) = (archive for archive in KINDS if release_of(archive) == "0.12.0-defaults")


def as_the_learner_runs(job):
    Path("mounted.yaml").write_text(job_file(job))
    return job_to_run(Path("mounted.yaml"), RUN.path)


def continued(now, before):
    return resolve(validate_job(job_with(now)), validate_job(job_with(before))).spec


@WITH_OTHER_DEFAULTS
def test_the_file_of_an_earlier_run_resumes_it_with_its_settings(archive, tmp_path, monkeypatch):
    monkeypatch.chdir(unpack(archive, tmp_path))
    recorded = RUN.read_job().spec
    written, _ = load_with_warnings(JOB, started=RUN.read_job())
    assert written.spec != recorded, "a new run would get other defaults"
    assert local_runs.check_same_job(written, RUN.path).spec == recorded


@EVERY_KIND
def test_a_job_that_is_created_again_continues_with_the_run_s_settings(archive, tmp_path, monkeypatch, api_server):
    monkeypatch.chdir(unpack(archive, tmp_path))
    (written,) = yaml_format.load_all(JOB.read_text())
    job = as_the_learner_runs(validate_job(upgraded_manifest(api_server.defaulted(written))))
    check_settings(job, RUN)
    recorded = RUN.read_job().spec
    if "everyIterations" not in written["spec"].get("evaluation", {}):  # in a cluster, that is the same as null
        recorded = with_value(recorded, "evaluation.everyIterations", None)
    for section in ("algorithm", "allocation", "dataset", "evaluation", "learner", "model", "reward"):
        assert getattr(job.spec, section) == getattr(recorded, section)


def test_a_run_that_only_its_mirror_has_keeps_its_settings(tmp_path, monkeypatch):
    monkeypatch.chdir(unpack(BARE, tmp_path))
    recorded, mirror = RUN.read_job().spec, RUN.path.rename("mirror").absolute()
    job, _ = load_with_warnings(JOB, [f"storage.mirror.url={mirror.as_uri()}"])
    local_runs.write_job(RUN.path, job)

    restoring = with_mirrored_settings(job, RUN.path, lambda: nullcontext(Outage("the mirror", deadline_seconds=1)))
    shutil.copytree(mirror / "checkpoints", RUN.checkpoints, symlinks=True)

    for spec in (restoring.spec, job_to_run(RUN.job, RUN.path).spec):
        assert (spec.algorithm, spec.allocation, spec.learner) == (
            recorded.algorithm,
            recorded.allocation,
            recorded.learner,
        )


@WITH_OTHER_DEFAULTS
def test_a_stored_job_keeps_its_settings_through_the_upgrade(archive, tmp_path):
    cluster = FakeCluster()
    cluster.hold(yaml_format.load_all((unpack(archive, tmp_path) / "cluster.yaml").read_text()))

    def started():
        text = cluster.get("ConfigMap", "default", "a-job")["data"]["job.yaml"]
        return parse_job(text, source="a-job", is_recorded=True).spec

    before, operator = started(), FakeOperator(cluster)
    assert not [action for action in told(operator.refresh().look()) if not action.startswith("Patch")]
    assert (cluster.status()["phase"], cluster.condition("Accepted")["status"]) == ("Running", "True")
    assert "ownerReferences" not in cluster.get("PersistentVolumeClaim", "default", "a-run")["metadata"]
    fail_gang(cluster, operator)
    cluster.wait(10)
    operator.run(3)
    assert cluster.names("Job") == ["a-learner-0", "a-learner-1"]
    assert started().model_dump(exclude={"storage"}) == before.model_dump(exclude={"storage"})
    assert (before.learner.learning_rate, before.learner.stop_on_collapse) == (1e-6, False)


@pytest.mark.parametrize(
    ("setting", "back"),
    [
        ("algorithm.name=grpo", "algorithm.name=raftpp"),
        ("rollout.temperature=0.5", "rollout.temperature=1.0"),
        ("dataset.systemPrompt=a b", "dataset.systemPrompt=null"),
        ("learner.learningRate=0.001", "learner.learningRate=1e-06"),
    ],
)
def test_other_settings_for_learning_are_refused_with_commands_that_work(setting, back, tmp_path, monkeypatch):
    monkeypatch.chdir(unpack(BARE, tmp_path))
    job, _ = load_with_warnings(JOB, [setting])
    with pytest.raises(InvalidJobError, match="differs from"):
        local_runs.check_same_job(job, RUN.path)

    RUN.status.unlink()  # as in a cluster
    with pytest.raises(SpecError) as refusal:
        check_settings(as_the_learner_runs(job), RUN)
    assert f"as it was: gvm resume golden -n default --set {shlex.quote(back)};" in refusal.value.fix
    assert refusal.value.fix.endswith("kubectl delete gvmjob/golden pvc/golden-run -n default")
    check_settings(as_the_learner_runs(load_with_warnings(JOB, [setting, back])[0]), RUN)


def test_a_change_that_a_recorded_value_does_not_go_with_is_refused_as_a_change(tmp_path, monkeypatch):
    monkeypatch.chdir(unpack(BARE.with_name("0.12.0-weighted.tar.gz"), tmp_path))
    changes = ["algorithm.baseline=null", "algorithm.name=raftpp"]
    done = CliRunner().invoke(app, ["run", "job.yaml", "--run-dir", "run", *(f"--set={each}" for each in changes)])
    assert (done.exit_code, "spec.algorithm.name: 'raftpp' differs from 'grpo'" in done.stderr) == (2, True), (
        done.output
    )
    with pytest.raises(SpecError, match=r"a run that has spec\.algorithm\.name 'grpo', not 'raftpp'; to continue"):
        check_settings(as_the_learner_runs(load_with_warnings(JOB, changes)[0]), RUN)


def test_a_longer_limit_keeps_the_method_and_gets_a_micro_batch_that_holds_it():
    spec = continued({"spec/rollout/maxResponseTokens": 24000}, {"spec/rollout/maxResponseTokens": 256})
    assert (spec.algorithm.baseline, spec.learner.micro_batch_tokens) == ("weighted", spec.longest_sequence)


def test_a_job_that_is_created_again_with_another_limit_has_to_ask_for_it(tmp_path, monkeypatch):
    monkeypatch.chdir(unpack(BARE, tmp_path))
    longer, _ = load_with_warnings(JOB, ["rollout.maxResponseTokens=600"])
    with pytest.raises(SpecError, match=r"with what is new: gvm resume .* --set rollout\.maxResponseTokens=600"):
        check_settings(as_the_learner_runs(longer), RUN)
    check_settings(as_the_learner_runs(asking_for(longer, ANNOTATIONS)), RUN)


def test_the_limit_of_a_length_penalty_may_follow_that_of_the_responses():
    def job(limit, penalised):
        penalty = {"type": "python", "function": "a:b", "arguments": {"max_completion_len": penalised}}
        return validate_job(job_with({"spec/rollout/maxResponseTokens": limit, "spec/reward": penalty}))

    before, followed = job(1024, 1024), job(2048, 2048)
    fields = [change.field for change in differences(before.spec, followed.spec)]
    assert [is_asked_for(asking_for(followed, fields), field) for field in fields] == [True, True]
    assert not list(limit_warnings(followed.spec, before.spec))
    (warning,) = limit_warnings(job(2048, 1024).spec, before.spec)
    assert "--set reward.arguments.max_completion_len=2048" in str(warning)


@pytest.mark.parametrize("path", AUTOMATIC)
def test_null_replaces_a_recorded_number_but_leaving_the_field_out_only_does_for_a_learner(path):
    started, unset, null = (
        validate_job(with_overrides(job_with({}), changes)) for changes in ([f"{path}=7"], [], [f"{path}=null"])
    )
    assert value_at(resolve(resolve(null, started), started).spec, path) is None
    assert value_at(resolve(unset, started).spec, path) == 7
    assert value_at(as_learner_continues(unset, started).spec, path) is None


def test_what_the_data_decided_is_no_reason_for_a_warning():
    held_out = {"spec/evaluation/datasets": [{"name": "heldout", "holdOut": 64}]}
    job, started = (validate_job(job_with(changes)) for changes in ({}, held_out))
    assert kept_settings(job, resolve(job, started)) == []


def test_gvm_resume_may_change_the_rate_but_not_the_seed(tmp_path, monkeypatch):
    monkeypatch.chdir(unpack(BARE, tmp_path))
    faster, _ = load_with_warnings(JOB, ["learner.learningRate=0.001"])
    check_settings(as_the_learner_runs(asking_for(faster, ANNOTATIONS)), RUN)
    other, _ = load_with_warnings(JOB, ["learner.learningRate=0.001", "algorithm.seed=1"])
    with pytest.raises(SpecError, match=r"has spec\.algorithm\.seed 0, not 1; "):
        check_settings(as_the_learner_runs(asking_for(other, ANNOTATIONS)), RUN)


@pytest.mark.parametrize(
    ("path", "value"),
    [
        ("rollout.temperature", 0.7),
        ("dataset.systemPrompt", "Be brief."),
        ("algorithm.maxIterations", 7),
        ("algorithm.samplesPerIteration", 64),
        ("storage.keepLast", 9),
        ("runPolicy.backoffLimit", 9),
    ],
)
def test_every_unset_field_keeps_its_value(path, value):
    assert value_at(continued({}, {f"spec/{path.replace('.', '/')}": value}), path) == value


@pytest.mark.parametrize(
    ("path", "value", "expected"),
    [
        ("suspend", True, False),
        ("model.lora", {}, None),
        ("learner.nodeSelector", {"pool": "a"}, {}),
        ("storage.mirror", {"url": "s3://a/b"}, None),
    ],
)
def test_a_section_or_a_placement_can_be_removed(path, value, expected):
    assert value_at(continued({}, {f"spec/{path.replace('.', '/')}": value}), path) == expected


def test_a_gpu_run_keeps_the_values_that_its_release_had_no_fields_for():
    (record,) = yaml_format.load_all(job_file(job := validate_job(job_with(ON_GPUS))))
    del record["metadata"]["annotations"]
    for name in ("adamEpsilon", "warmupSteps", "stopOnCollapse"):
        del record["spec"]["learner"][name]
    del record["spec"]["algorithm"]["maxStaleness"]
    spec = resolve(job, parse_job(yaml_format.dump(record), source="job.yaml", is_recorded=True)).spec
    assert job.spec.learner.adam_epsilon == 1e-15
    assert (spec.learner.adam_epsilon, spec.learner.warmup_steps, spec.learner.stop_on_collapse) == (1e-8, 0, False)
    assert spec.algorithm.max_staleness == 0


def test_the_same_batch_may_be_written_in_samples():
    before = {"spec/algorithm/promptsPerIteration": 486, "spec/allocation/samplesPerPrompt": 0.263}
    assert continued({"spec/algorithm/samplesPerIteration": 128}, before) == validate_job(job_with(before)).spec


def test_a_recorded_value_that_no_longer_fits_the_job_is_named():
    before = ON_GPUS | {"spec/algorithm/name": "raftpp", "spec/allocation/samplesPerPrompt": 8}
    paper = before | {"spec/allocation/policy": "gvm_paper"}
    with pytest.raises(SpecError, match=r"spec\.algorithm\.maxStaleness: .*gvm_paper .*that the run recorded"):
        check_fits(continued(paper, before), validate_job(job_with(before)).spec)


def test_a_run_that_has_not_trained_keeps_nothing(tmp_path):
    mistaken, mended = (validate_job(job_with(changes)) for changes in ({"spec/dataset/promptField": "qestion"}, {}))
    local_runs.write_job(tmp_path / "run", mistaken)
    assert not local_runs.choose(tmp_path / "run", job=mended, fresh=False).resumes
