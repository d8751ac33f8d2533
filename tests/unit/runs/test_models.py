"""Which model is meant by best and final, for commands and the client."""

import json
from contextlib import suppress

import pytest
from job_cases import job_with
from typer.testing import CliRunner

import gvm_client
from gvm_cli.main import app
from gvm_runs.directory import RunDirectory
from gvm_runs.inputs import ModelOrigin
from gvm_runs.models import NoSuchModelError, RunModels
from gvm_runs.verdicts.early_stop import recorded_stop_message


def recorded(folder, accuracies, *, kept, sets="aaaaaa", length=9, num_prompts=None, **evaluation):
    """A run with these accuracies from iteration 0 on, each on the set that its letter stands for."""
    run, datasets = RunDirectory(folder), [{"name": "test", "path": "t"}]
    evaluation |= {"everyIterations": 1, "datasets": datasets}
    run.job.write_text(json.dumps(job_with({"spec/evaluation": evaluation, "spec/algorithm/maxIterations": length})))
    scores = [
        {"accuracy": x, "reward_mean": -x, "fingerprint": name, "num_prompts": num_prompts}
        for x, name in zip(accuracies, sets, strict=False)
    ]
    run.metrics.write_text(
        "".join(json.dumps({"iteration": at, "eval": {"test": x}}) + "\n" for at, x in enumerate(scores))
    )
    for iteration in kept:
        (run.checkpoint(iteration) / "model").mkdir(parents=True, exist_ok=True)
        (run.checkpoint(iteration) / "model/weights").write_text(str(iteration))
    return RunModels.read(run)


@pytest.mark.parametrize(
    ("accuracies", "options", "best"),
    [
        pytest.param([0.9, 0.5, 0.5, 0.4], {}, 2, id="the latest of a tie"),
        pytest.param([0.1, 0.5, 0.5, 0.4], {"kept": [1, 3]}, 1, id="an earlier release kept the first"),
        pytest.param([0.1, 0.9, 0.3, 0.2], {"sets": "aabb"}, 2, id="another set"),
        pytest.param([0.1, 0.9, 0.3, 0.2], {"sets": "aaba"}, 1, id="a set that came back"),
        pytest.param([0.1, 0.5, 0.4, 0.9], {"kept": [1, 2]}, 1, id="a checkpoint that is still being written"),
        pytest.param([0.1, 0.5, 0.2, 0.9], {"metric": "reward"}, 2, id="by mean reward"),
    ],
)
def test_the_best_model_is_the_default_and_is_downloaded_without_a_link(tmp_path, capsys, accuracies, options, best):
    chosen = recorded(tmp_path, accuracies, **{"kept": [1, 2, 3]} | options).choose()
    assert (chosen.role, chosen.iteration) == ("best", best)
    copy = gvm_client.attach(tmp_path).download(tmp_path / "copy", "checkpoints/best")
    assert (copy / "weights").read_text() == str(best)
    assert f"(iteration {best})" in capsys.readouterr().err
    assert (gvm_client.attach(tmp_path).download(tmp_path / "default") / "weights").read_text() == str(best)


def finished(folder, accuracies, *, kept):
    (final := RunDirectory(folder).final_model).mkdir(parents=True)
    ModelOrigin(iteration=kept[-1], base_weights="", training="").write(final)
    return recorded(folder, accuracies, kept=kept, length=kept[-1], num_prompts=256), gvm_client.attach(folder)


@pytest.mark.parametrize(
    ("accuracies", "heading"),
    [([0.5, 0.8, 0.8], "Succeeded"), ([0.5, 0.8, 0.05], "Collapsed"), ([0.66, 0.55, 0.54], "Failed")],
)
def test_the_client_and_gvm_status_name_the_same_outcome(tmp_path, capsys, accuracies, heading):
    _, job = finished(tmp_path, accuracies, kept=[1, 2])
    assert job.status().heading == heading
    assert CliRunner().invoke(app, ["status", str(tmp_path)]).stdout.startswith(f"{tmp_path}: {heading}")
    with suppress(gvm_client.JobError):
        job.wait()
    assert ("Collapsed" in capsys.readouterr().err) == (heading == "Collapsed")


def test_a_run_that_is_clearly_worse_than_its_start_has_no_model_for_any_command(tmp_path):
    models, job = finished(tmp_path, [0.66, 0.55, 0.54], kept=[1, 2])
    cause = r"no good model, because training has made the model worse: its accuracy on test fell from 0\.66 to 0\.55"
    for asked in (None, "best"):
        with pytest.raises(NoSuchModelError, match=cause):
            models.choose(asked)
    with pytest.raises(FileNotFoundError, match=cause):
        job.download(tmp_path / "copy")
    with pytest.raises(gvm_client.JobError, match=cause):
        job.wait()
    assert (job.status().phase, job.status().has_ended_without_model) == ("Failed", True)
    assert models.choose("final").iteration == 2


@pytest.mark.parametrize(("accuracies", "best"), [([0.66, 0.55, 0.54], 0), ([0.66, 0.64, 0.62], 1)])
def test_the_result_of_sft_is_handed_out_only_if_the_others_are_clearly_worse(tmp_path, accuracies, best):
    models, job = finished(tmp_path, accuracies, kept=[0, 1, 2])
    assert (models.choose().iteration, models.best.iteration, job.wait().progress.model.iteration) == (best,) * 3
    assert (job.download(tmp_path / "copy") / "weights").read_text() == str(best)


@pytest.mark.parametrize("has_origin", [True, False], ids=["this release", "an earlier one"])
def test_a_final_model_is_refused_once_the_run_has_been_trained_further(tmp_path, has_origin):
    (final := RunDirectory(tmp_path).final_model).mkdir(parents=True)
    if has_origin:
        ModelOrigin(iteration=2, base_weights="", training="").write(final)
    assert recorded(tmp_path, [0.1] * 3, kept=[2], length=2).choose("final").iteration == 2
    job = gvm_client.attach(tmp_path)
    assert job.status().phase == "Succeeded"

    models = recorded(tmp_path, [0.1] * 5, kept=[4])
    with pytest.raises(NoSuchModelError, match="while the run has reached iteration 4"):
        models.choose("final")
    with pytest.raises(FileNotFoundError, match="checkpoints/iteration-000004/model"):
        job.download(tmp_path / "copy", "checkpoints/final")
    assert (job.status().phase, models.choose("latest").iteration) == ("Suspended", 4)


@pytest.mark.parametrize(
    ("stop", "reason"), [({"patience": 2}, "not improved in 2"), ({"atReward": -0.6}, "reached -0.6")]
)
def test_mean_reward_stops_a_run_which_names_the_latest_of_a_tie(tmp_path, stop, reason):
    models = recorded(tmp_path, [0.9, 0.5, 0.5, 0.5], kept=[3], metric="reward", stop=stop)
    message = recorded_stop_message(models.spec, models.saved_lines)
    assert f"because mean reward has {reason}" in message
    assert "iteration-000003/model" in message
