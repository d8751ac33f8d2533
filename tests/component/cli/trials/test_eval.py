"""`gvm eval` around a learner that is a tiny program, and the jobs that it derives."""

import json
import signal
from pathlib import Path
from types import SimpleNamespace

import pytest
from earlier_releases import ROOT
from local_runs import manifest
from typer.testing import CliRunner

from gvm_api.iteration import EvaluationScore
from gvm_api.load import load_job, parse_job, validate_job
from gvm_api.trial import EVAL_LIMIT, EVAL_RUN, Evaluated, EvaluatedSet, as_line
from gvm_cli.eval.job import with_model, with_sets
from gvm_cli.eval.models import model_in_cluster
from gvm_cli.main import app
from gvm_cli.records.recorded_job import with_changes
from gvm_cli.trials.running import Outcome, trial_job
from gvm_operator.children import manifests
from gvm_operator.children.placement import followers
from gvm_operator.children.site import Images, cluster_site

HELD_OUT = {"name": "dev", "path": "org/dev", "promptField": "q", "holdOut": 5, "samples": 4, "temperature": 1.0}


@pytest.fixture(autouse=True)
def _in_a_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(signal, "signal", lambda *_: None)  # the handlers would outlast the command


def job_of(**spec):
    job = manifest()
    job["spec"] |= {"model": {"path": "org/model"}, "evaluation": {"datasets": [HELD_OUT]}, **spec}
    return validate_job(job)


def call(num_right, *options):
    """The learner finds that its model gets the first `num_right[model]` of 40 prompts right."""
    lines = {}
    for model, num in num_right.items():
        score = EvaluationScore(accuracy=num / 40, num_prompts=40, samples=1, response_tokens_mean=7.0)
        evaluated_set = EvaluatedSet(score=score, accuracies={str(at): at < num for at in range(40)})
        lines[model] = as_line(Evaluated(sets={"test": evaluated_set}))
    job = manifest(
        learner="import os, yaml; spec = yaml.safe_load(open(os.environ['GVM_JOB_FILE']))['spec']\n"
        f"lines = {lines!r}\nprint(lines[spec['model']['path']])"
    )
    job["spec"]["model"] = {"path": "org/model"}
    Path("job.yaml").write_text(json.dumps(job))
    return CliRunner().invoke(app, ["eval", "job.yaml", *options])


def test_models_are_compared_with_the_first_and_nothing_is_left():
    models = {"org/a": 20, "org/b": 22, "org/c": 30}
    result = call(models, "--dataset", "org/test", *(f"--model={model}" for model in models))
    assert result.exit_code == 0, result.output
    assert "0.500 (0.352 to 0.648)" in result.stdout
    assert "org/b against the first model: no measurable change on 40 prompts" in result.stdout
    assert "org/c against the first model: an improvement, measured on 40 prompts" in result.stdout
    assert list(Path("runs").iterdir()) == []


def test_a_model_that_fails_does_not_cost_the_results_before_it():
    result = call({"org/a": 20}, "--dataset", "org/test", "--model=org/a", "--model=org/b", "--json", "--keep")
    (score,) = json.loads(result.stdout)
    assert (result.exit_code, score["model"], score["accuracy"], score["difference"]) == (1, "org/a", 0.5, None)
    assert "responses of org/a: gvm samples runs/a-eval-" in result.stderr


@pytest.mark.parametrize(
    ("options", "said"),
    [
        (("--set", "evaluation.datasets=[]"), "--dataset: is missing"),
        (("--dataset", "missing.jsonl"), "missing.jsonl"),
        (("--dataset", "org/test", "--model", "checkpoints/best"), "--model: 'runs/a/checkpoints/best' does not exist"),
        (("--dataset", "org/test", "--samples", "4"), "set a temperature above 0"),
    ],
)
def test_bad_input_starts_nothing(options, said):
    result = call({}, *options)
    assert (result.exit_code, Path("runs").exists()) == (2, False)
    assert said in result.stderr


def test_a_file_is_read_and_answered_like_the_first_set_with_all_its_rows():
    job = with_sets(job_of(), ["My Test.v2.csv", "other/dev.csv", "dev"], {"limit": None, "samples": 2})
    datasets = [(each.name, each.prompt_field, each.hold_out, each.samples) for each in job.spec.evaluation.datasets]
    assert datasets == [("my-test", "q", None, 2), ("dev-2", "q", None, 2), ("dev", "q", 5, 2)]
    job = with_sets(job_of(evaluation={}, dataset={"path": "d", "answerField": "label", "limit": 9}), ["t.csv"], {})
    assert [(each.answer_field, each.limit) for each in job.spec.evaluation.datasets] == [("label", None)]


def test_another_model_has_neither_the_job_s_revision_nor_its_rank():
    job = job_of(model={"path": "org/model", "revision": "v1", "lora": {"rank": 4}})
    assert with_model(job, "org/model").spec.model == job.spec.model
    other = with_model(job, "org/other").spec.model
    assert (other.revision, other.lora.rank) == (None, 16)


def test_in_a_cluster_all_pods_mount_the_volume_of_the_run_whose_model_they_load():
    model = model_in_cluster("checkpoints/iteration-000005", job_name="a")
    assert model.path == "/gvm/run/a/checkpoints/iteration-000005/model"
    job = trial_job(with_model(job_of(), model.path, volume_of=model.run_dir.name), "eval", timeout=60)
    children = manifests.children(job, cluster_site(job, Images()), token="t")
    assert "PersistentVolumeClaim" not in [child["kind"] for child in children]
    pods = [child["spec"]["template"]["spec"] for child in children if child["kind"] in ("Deployment", "Job")]
    assert len(pods) == 3
    for pod in pods:
        assert {"name": "run", "persistentVolumeClaim": {"claimName": "a-run"}} in pod["volumes"]
        assert "/gvm/run" in [mount["mountPath"] for mount in pod["containers"][0]["volumeMounts"]]


def test_with_a_volume_for_one_node_the_evaluation_joins_the_job_that_may_still_use_it():
    def templates(job):
        children = manifests.children(job, cluster_site(job, Images()), token="t")
        return [child["spec"]["template"] for child in children if child["kind"] in ("Deployment", "Job")]

    training = with_changes(job_of(), ["storage.accessModes=[ReadWriteOnce]"])
    job = trial_job(with_model(training, "/gvm/run/a/checkpoints/best", volume_of="a"), "eval", timeout=60)
    (learner,) = [pod["spec"] for pod in templates(job) if pod["spec"].get("restartPolicy") == "Never"]
    (term,) = learner["affinity"]["podAffinity"]["preferredDuringSchedulingIgnoredDuringExecution"]
    wanted = term["podAffinityTerm"]["labelSelector"]["matchLabels"].items()
    (joined,) = [pod["spec"] for pod in templates(training) if wanted <= pod["metadata"]["labels"].items()]
    assert {"name": "run", "persistentVolumeClaim": {"claimName": "a-run"}} in joined["volumes"]
    assert followers(job) == ("allocator", "rollout")


def test_a_name_without_the_option_for_a_cluster_is_refused_with_that_option():
    result = CliRunner().invoke(app, ["eval", "sums"])
    assert (result.exit_code, "add --cluster" in result.stderr) == (2, True)


def test_a_job_in_a_cluster_is_evaluated_by_its_name_on_the_rows_that_its_run_held_out(monkeypatch):
    stored = job_of().model_dump(mode="json", exclude_none=True)
    stored["status"] = {"progress": {"bestIteration": 5, "bestCheckpoint": "checkpoints/best"}}
    created = []
    monkeypatch.setattr("gvm_cli.cluster_job.ClusterJob.named", lambda *_: SimpleNamespace(read=lambda: stored))
    monkeypatch.setattr(
        "gvm_cli.trials.in_cluster.run_in_cluster", lambda job, **_: created.append(job.spec) or Outcome()
    )
    for models in ([], ["--model=org/model"]):
        CliRunner().invoke(app, ["eval", "a", "-n", "research", "--limit=3", *models])
    assert [spec.model.path for spec in created] == ["/gvm/run/a/checkpoints/best", "org/model"]
    for spec in created:
        variables = {each["name"]: each["value"] for each in spec.learner.env}
        assert (variables[EVAL_RUN], variables[EVAL_LIMIT]) == ("/gvm/run/a", "3")
        assert (spec.storage.existing_claim, spec.evaluation.datasets[0].limit) == ("a-run", None)


def test_the_recorded_job_of_every_example_can_replace_its_file():
    files = [file for file in ROOT.glob("examples/*.yaml") if "\n---" not in file.read_text()]
    assert files
    for file in files:
        recorded = parse_job(manifests.job_file(load_job(file)), source=file.name, is_recorded=True)
        job = with_changes(recorded, [])
        assert job.spec == recorded.spec
        trial = trial_job(with_model(with_sets(job, ["test.jsonl"], {}), "org/other"), "eval", timeout=60)
        assert (trial.spec.reward, trial.spec.evaluation.metric) == (job.spec.reward, job.spec.evaluation.metric)
