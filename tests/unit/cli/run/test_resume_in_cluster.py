"""`gvm resume` with the operator's real decisions in a cluster in memory."""

import json
from contextlib import nullcontext
from types import SimpleNamespace

import pytest
from cluster_in_memory import FakeCluster, FakeOperator, new_job
from job_lives import start
from typer.testing import CliRunner

from gvm_api import env
from gvm_api.load import parse_job
from gvm_api.progress import Progress
from gvm_api.status import JobStatus
from gvm_cli.main import app
from gvm_cli.records.cluster_session import ClusterFilesError
from gvm_cli.run import going_back, resume_in_cluster
from gvm_runs.adjustments import ANNOTATIONS, is_asked_for
from gvm_runs.directory import RunDirectory
from gvm_runs.models import RunModels
from gvm_runs.rewind import Rewind


@pytest.fixture
def evaluation():
    return {}


@pytest.fixture
def progress():
    return {"iteration": 2}


@pytest.fixture
def ended(monkeypatch, evaluation, progress, tmp_path):
    """A job that has succeeded, and its operator, which only acts while the command waits."""
    cluster = FakeCluster()
    operator = FakeOperator(cluster)
    storage = {"claimRetentionPolicy": "Delete"}  # so that the command has to get the claim released
    start(cluster, operator, new_job, algorithm={"maxIterations": 2}, evaluation=evaluation, storage=storage)
    result = {"phase": "Succeeded", **progress, "maxIterations": 2, "step": 2, "bestIteration": 1}
    operator.progress = Progress(phase="Running", iteration=1, max_iterations=2, step=1, accuracy=0.5)
    operator.run(1)
    cluster.end("learner", message=env.SUCCEEDED + json.dumps(result) if progress else "")
    operator.run(5 if progress else 40)  # it waits 30 s for a missing report
    monkeypatch.setattr(resume_in_cluster, "connection", lambda _: nullcontext((cluster, "default")))
    monkeypatch.setattr(
        resume_in_cluster, "time", SimpleNamespace(monotonic=lambda: 0, sleep=lambda _: operator.run(1))
    )
    run = RunDirectory(tmp_path)
    run.checkpoint(1).mkdir(parents=True)
    run.job.write_text(cluster.list("ConfigMap").items[0]["data"]["job.yaml"])
    files = SimpleNamespace(
        models=lambda: nullcontext(RunModels.read(run)),
        find=lambda _: {"checkpoints/iteration-000001/weights": 2**30},
        free_bytes=lambda: 2**20,
    )
    monkeypatch.setattr(resume_in_cluster, "JobFiles", lambda *_: nullcontext(files))
    return cluster, operator


def resume(*changes):
    return CliRunner().invoke(app, ["resume", "a", *(f"--set={each}" for each in changes)])


def uids(cluster):
    return cluster.job()["metadata"]["uid"], cluster.get("PersistentVolumeClaim", "default", "a-run")["metadata"]["uid"]


def test_the_job_runs_again_on_the_same_claim(ended):
    cluster, operator = ended
    assert cluster.status()["progress"]["bestCheckpoint"] == "checkpoints/best"
    job, claim = uids(cluster)
    result = resume("algorithm.maxIterations=4", "learner.image=newer:1")
    assert result.exit_code == 0, result.output
    operator.run(8)
    assert (uids(cluster)[0] != job, uids(cluster)[1]) == (True, claim)
    assert cluster.status()["progress"]["maxIterations"] == 4
    (learner,) = cluster.list("Job").items
    assert learner["spec"]["template"]["spec"]["containers"][0]["image"] == "newer:1"
    assert len(cluster.active_pods("learner")) == 1


@pytest.mark.parametrize(
    ("changes", "said"),
    [
        ((), "is 2, and a has done 2; raise it"),
        (("learner.weightDecay=0.1",), "spec.learner.weightDecay cannot change"),
        (("model.path=job://other", "algorithm.maxIterations=4"), "spec.model.path cannot change"),
        (("storage.existingClaim=other",), "the name or the volume cannot change"),
    ],
)
def test_a_change_that_would_not_continue_the_run_leaves_the_job_alone(ended, changes, said):
    before, result = uids(ended[0]), resume(*changes)
    assert (result.exit_code, uids(ended[0])) == (2, before)
    assert said in result.stderr


def test_without_an_operator_to_release_the_claim_nothing_is_deleted(ended, monkeypatch):
    monkeypatch.setattr(resume_in_cluster, "_WAIT_SECONDS", -1)
    before, result = uids(ended[0]), resume("algorithm.maxIterations=4")
    assert (result.exit_code, uids(ended[0])) == (1, before)
    assert "is the operator running?" in result.stderr


@pytest.mark.parametrize(
    ("progress", "code"),
    [({"iteration": 1, "accuracy": 0.9}, 2), ({"iteration": 2, "accuracy": 0.9}, 0), ({}, 0)],
    ids=["stopped early", "ran to its end", "last report lost"],
)
@pytest.mark.parametrize("evaluation", [{"datasets": [{"name": "test", "path": "t.jsonl"}], "stop": {"patience": 1}}])
def test_only_a_job_that_stopped_early_needs_another_stop(ended, code):
    result = resume("algorithm.maxIterations=4")
    assert (result.exit_code, "spec.evaluation.stop" in result.stderr) == (code, bool(code)), result.stderr


@pytest.mark.parametrize("progress", [{"iteration": 1, "accuracy": 0.9}])
@pytest.mark.parametrize("evaluation", [{"datasets": [{"name": "test", "path": "t.jsonl"}], "stop": {"patience": 1}}])
def test_a_new_limit_reaches_servers_and_learner_and_lifts_an_early_stop(ended):
    cluster, operator = ended
    result = resume("rollout.maxResponseTokens=24000", "algorithm.klCoefficient=0.01")
    assert result.exit_code == 0, result.output
    operator.run(8)
    job = learners_job(cluster)
    assert [is_asked_for(job, field) for field in ANNOTATIONS] == [False, True, True]
    assert f"--max-model-len={job.spec.dataset.max_prompt_tokens + 24000}" in json.dumps(
        cluster.list("Deployment").items
    ).replace('", "', "=")


def test_a_key_that_kubernetes_ignores_is_refused_until_it_is_unset(ended):
    cluster, _ = ended
    cluster.job()["spec"]["learner"] = {"affinity": {"nodeAfinity": {}}}
    refused = resume("algorithm.maxIterations=4")
    assert (refused.exit_code, "affinity.nodeAfinity: unknown field" in refused.stderr) == (2, True)
    assert resume("algorithm.maxIterations=4", "learner.affinity=null").exit_code == 0


def go_back(*options):
    return CliRunner().invoke(app, ["resume", "a", "--set=learner.learningRate=3e-7", *options])


def learners_job(cluster):
    (config,) = cluster.list("ConfigMap").items
    return parse_job(config["data"]["job.yaml"], source="job.yaml")


COLLAPSED = {"reason": "Collapsed", "summary": "the model has collapsed", "evidence": "it fell", "advice": "Go back"}


@pytest.mark.parametrize("progress", [{"iteration": 2, "findings": [COLLAPSED]}])
def test_a_collapsed_job_has_an_event_and_its_successor_is_told_to_go_back(ended):
    cluster, operator = ended
    assert any(event["reason"] == "Collapsed" and event["type"] == "Warning" for event in cluster.events)
    assert "--iteration" in resume("algorithm.maxIterations=4", "learner.stopOnCollapse=true").stderr
    assert "has done 2" in go_back("--iteration=3").stderr
    claim = uids(cluster)[1]

    assert go_back("--iteration=1").exit_code == 0

    operator.run(8)
    job = learners_job(cluster)
    assert (Rewind.of(job).iteration, Rewind.of(job).deletes_checkpoints) == (1, False)
    assert (job.spec.learner.learning_rate, uids(cluster)[1]) == (3e-7, claim)


def test_a_missing_checkpoint_is_refused_before_the_job_is_touched(ended):
    before, result = json.dumps(ended[0].job()), go_back("--iteration=2", "--set=algorithm.maxIterations=4")
    assert (result.exit_code, json.dumps(ended[0].job())) == (2, before)
    assert "no checkpoint of iteration 2; give gvm resume one of 0, 1" in result.stderr


def test_a_user_who_may_not_read_the_volume_can_still_go_back(ended, monkeypatch):
    def forbidden(*_):
        raise ClusterFilesError("pods is forbidden")

    monkeypatch.setattr(resume_in_cluster, "JobFiles", forbidden)
    result = go_back("--iteration=1")
    assert (result.exit_code, "cannot be checked (pods is forbidden)" in result.stderr) == (0, True)


def test_a_request_that_the_learner_has_refused_is_not_inherited(ended):
    cluster, operator = ended
    rate, operator.progress = learners_job(cluster).spec.learner.learning_rate, None
    assert "needs up to 1.0 GiB more" in go_back("--iteration=1", "--delete-abandoned").stderr
    operator.run(8)
    assert Rewind.of(learners_job(cluster)).deletes_checkpoints
    cluster.end("learner", exit_code=1, message=f"{env.INVALID_INPUT}the prompts have changed")
    operator.run(8)
    assert cluster.status()["phase"] == "Failed"

    assert "that request is dropped" in resume().stderr

    operator.run(8)
    assert (Rewind.of(learners_job(cluster)), learners_job(cluster).spec.learner.learning_rate) == (None, rate)


@pytest.mark.parametrize(
    ("progress", "health", "said"),
    [
        ({"iteration": 2, "findings": [COLLAPSED], "hasNoGoodModel": True}, "Stalled", "there is no good model"),
        (
            {"iteration": 2, "findings": [COLLAPSED], "accuracy": 0.2, "model": {"iteration": 1, "accuracy": 0.883}},
            "Ready",
            "its model is that of iteration 1, with accuracy 0.883",
        ),
    ],
)
def test_a_collapsed_job_is_only_ready_with_a_good_model_and_names_it(ended, progress, health, said):
    cluster, _ = ended
    assert [kind for kind in ("Ready", "Stalled") if cluster.condition(kind)["status"] == "True"] == [health]
    status = JobStatus.model_validate(cluster.status())
    outcome = ("Succeeded", "Collapsed", "Complete") if health == "Ready" else ("Failed",) * 3
    assert (
        status.phase,
        status.heading,
        *{"Complete", "Failed"} & {each.type for each in status.conditions},
    ) == outcome
    assert (status.has_finished, said in status.message) == (True, True)
    assert (cluster.status()["progress"].get("model") or {}).get("accuracy") == progress.get("model", {}).get(
        "accuracy"
    )


def test_a_running_job_is_stopped_before_it_is_replaced(ended, monkeypatch):
    cluster, operator = ended
    resume("algorithm.maxIterations=4")
    operator.run(8)
    assert "wait until it has ended" in resume("algorithm.maxIterations=6").stderr
    replace, learners = resume_in_cluster._replace, []
    monkeypatch.setattr(
        resume_in_cluster, "_replace", lambda *given: (learners.extend(cluster.active_pods("learner")), replace(*given))
    )

    assert go_back("--iteration=0").exit_code == 0

    operator.run(8)
    assert (learners, len(cluster.active_pods("learner"))) == ([], 1)


@pytest.mark.parametrize(("answer", "deletes"), [("y\n", True), ("\n", False)])
def test_checkpoints_are_only_deleted_after_a_yes_at_a_terminal(ended, monkeypatch, answer, deletes):
    terminal = SimpleNamespace(isatty=lambda: True)
    monkeypatch.setattr(going_back, "sys", SimpleNamespace(stdin=terminal, stderr=terminal))
    assert CliRunner().invoke(app, ["resume", "a", "--iteration=1"], input=answer).exit_code == 0
    ended[1].run(8)
    assert Rewind.of(learners_job(ended[0])).deletes_checkpoints == deletes
