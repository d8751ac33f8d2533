"""Commands in sequence on one project, with the real learner in the lab."""

import json
import os
import re
import shutil
import subprocess
import sys
from functools import partial
from pathlib import Path

import pytest
from earlier_releases import ARCHIVES, ROOT, release_of, unpack
from tests.support.sequences import project
from tests.support.sequences.commands import gvm
from tests.support.sequences.machine import Machine
from typer.testing import CliRunner

from gvm_checks.job_checks import STATIC_CHECKS
from gvm_cli.main import app
from gvm_runs.directory import RunDirectory
from gvm_runs.disk.checksums import SUMS, write_sums

RUN = RunDirectory(Path("runs/sums"))
JUDGE = {"reward": {"type": "python", "function": "judge:score", "workers": 1, "timeoutSeconds": 60}}
LONGER = "--set=algorithm.maxIterations=4"


@pytest.fixture(autouse=True)
def _in_a_folder(tmp_path, monkeypatch):
    project.warm_up()
    monkeypatch.chdir(tmp_path)


def succeeds(*arguments):
    outcome = gvm(*arguments)
    assert outcome.code == 0, outcome.stderr
    return outcome


def refusal(*arguments):
    outcome = gvm(*arguments)
    assert outcome.code == 2, outcome.stderr
    return outcome.stderr


def train(settings=None):
    project.write_project(Path(), settings or {})
    return succeeds("run", "job.yaml")


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(3))
def test_a_random_sequence_gives_the_named_model_and_held_out_rows_or_is_refused(seed, tmp_path):
    machine = Machine(seed, tmp_path)
    machine.play(6)
    assert machine.counts["exports checked"]


@pytest.fixture
def publish(data_hub, tmp_path):
    def push_and_lose_the_cache(file):
        (folder := tmp_path / f"commit-{len(data_hub.commits)}").mkdir()
        shutil.copy(file, folder / "train.jsonl")
        data_hub.publish(folder)
        shutil.rmtree(tmp_path / "cache", ignore_errors=True)

    return push_and_lose_the_cache


def test_a_run_is_restarted_and_evaluated_on_its_own_rows_after_a_push_to_the_hub(tmp_path, publish):
    machine = Machine(1, tmp_path, publish)
    machine.take([machine.run, machine.append_rows, machine.extend, machine.evaluate])
    assert machine.counts["evaluations checked"]


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(3, 6))
def test_a_random_sequence_does_not_notice_new_commits_of_its_data(seed, tmp_path, publish):
    machine = Machine(seed, tmp_path, publish)
    machine.play(6)
    machine.take([machine.append_rows, machine.extend])
    assert machine.counts["exports checked"]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("function", "fault", "steps", "violation"),
    [
        (
            "gvm_trainer.engine.model.starting_adapter.StartingAdapter.merge_into",
            lambda *_: None,
            [],
            "not the weights of",
        ),
        (
            "gvm_runs.verdicts.best.values_of",
            lambda lines, *_: {line.iteration: -line.iteration for line in lines},
            ["extend"] * 3,
            "the default is iteration",
        ),
        ("gvm_cli.export.command.check_base", lambda *_, **__: [], ["change_base"], "not refused with 'other weights'"),
        (
            "gvm_tasks.prompts.prompt_set.PromptSet.checksum",
            "the same for all prompts",
            ["append_rows", "extend"],
            "not refused with 'are not those",
        ),
        (
            "gvm_trainer.trials.eval_rows.EvalRows._held_out_rows",
            lambda _, __, problems, ___: problems.chosen,
            ["append_rows", "evaluate"],
            "evaluated rows that were trained on",
        ),
    ],
)
def test_a_sequence_notices_a_fault(tmp_path, monkeypatch, function, fault, steps, violation):
    monkeypatch.setattr(function, fault)
    machine = Machine(0, tmp_path)
    with pytest.raises(AssertionError, match=violation):
        machine.take([getattr(machine, step) for step in ("run", *steps)])


@pytest.mark.slow
def test_appended_rows_are_refused_before_any_server_starts(monkeypatch):
    train()
    started = []
    monkeypatch.setattr("gvm_cli.run.command._execute", lambda job, *_, **__: started.append(job))
    resume = partial(CliRunner().invoke, app, ["resume", str(RUN.path), LONGER], env={STATIC_CHECKS: "0"})
    assert (resume().exit_code, len(started)) == (0, 1)
    project.append_rows(Path("sums.jsonl"), range(30, 35))
    refused = resume()
    assert (refused.exit_code, len(started)) == (2, 1)
    assert "the prompts of 'sums.jsonl' are not those with which this run started" in refused.stderr


@pytest.mark.slow
def test_an_edited_reward_and_a_replaced_initial_model_are_named_by_later_commands(monkeypatch):
    monkeypatch.syspath_prepend(Path.cwd())
    Path("own.py").write_text("def score(completion):\n    return len(completion) / 9\n")
    project.write_project(Path(), {})
    succeeds("run", "job.yaml", "--set=reward={type: python, function: 'own:score', acceptThreshold: 1}")
    edited = "the code of the reward or the environment has changed"
    assert edited not in succeeds("eval", RUN.path).stderr
    Path("own.py").write_text("def score(completion):\n    return len(completion) / 99\n")
    assert edited in succeeds("eval", RUN.path).stderr
    project.write_model(Path("base"), seed=1)
    assert edited in succeeds("resume", RUN.path, LONGER).log
    assert "base has other weights than when the run started" in succeeds("eval", RUN.path, "--model=./base").stderr


@pytest.mark.slow
def test_a_run_from_a_trained_model_reports_held_out_rows_that_the_model_was_trained_on():
    first = train({"algorithm.maxIterations": 1})
    shutil.copy("sums.jsonl", "more.jsonl")
    project.append_rows(Path("more.jsonl"), range(30, 35))
    more = ["--set=dataset.path=more.jsonl", "--set=evaluation.datasets[0].path=more.jsonl"]
    second = succeeds("run", "job.yaml", *more, f"--set=model.path={RUN.final_model}")
    warning = f"{len(second.evaluated & first.trained)} of 6 prompts of heldout were in the training set of runs/sums/"
    assert warning in second.log
    assert warning in succeeds("eval", "runs/sums-2").stderr
    assert "but trained on 'more.jsonl'" in succeeds("eval", "job.yaml", "--model=checkpoints/best").stderr
    succeeds("export", RUN.path, "out")
    assert "may include the rows held out" in succeeds("run", "job.yaml", *more, "--set=model.path=./out").log


@pytest.mark.slow
def test_eval_uses_held_out_rows_of_the_newest_run_and_reports_trained_rows():
    train({"algorithm.maxIterations": 1})
    project.append_rows(Path("sums.jsonl"), range(30, 35))
    newest = succeeds("run", "job.yaml")
    project.append_rows(Path("sums.jsonl"), range(40, 47))
    Path("sums.jsonl").write_text("\n".join(reversed(Path("sums.jsonl").read_text().splitlines())))

    limited = succeeds("eval", "job.yaml", "--model=checkpoints/best", "--limit=10", "--json")
    (result,) = json.loads(limited.stdout)
    assert (result["model"], result["iteration"], result["num_in_training"]) == ("runs/sums-2/checkpoints/best", 1, 0)
    assert limited.evaluated == newest.evaluated

    succeeds("export", RUN.path, "older")
    assert "older is from a run with other training data" in succeeds("eval", "job.yaml", "--model=older").stderr

    Path("job.yaml").unlink()
    assert "17 of 30 prompts of sums" in succeeds("eval", "runs/sums-2", "--dataset=sums.jsonl").stderr


def test_an_adapter_needs_the_weights_that_it_was_trained_on_wherever_they_are():
    trained = train({"model.lora": {"rank": 2, "export": "adapter"}})
    Path("base").rename("original")
    project.write_model(Path("newer"), seed=1)
    Path("base").symlink_to("newer")
    for command in (["export", "out"], ["export", "out", "--base-model=newer"], ["eval"], ["resume", LONGER]):
        assert "other weights" in refusal(command[0], RUN.path, *command[1:])
    assert "differs" in refusal("resume", RUN.path, LONGER, "--set=model.path=./newer")

    succeeds("export", RUN.path, "out", "--checkpoint=final", "--base-model=original")
    assert project.are_equal(project.read_weights(Path("out")), trained.weights[2])
    resumed = succeeds("resume", RUN.path, LONGER, "--set=model.path=./original")
    assert project.are_equal(resumed.weights[2], trained.weights[2])


@pytest.mark.slow
def test_scores_on_an_earlier_evaluation_set_affect_neither_stopping_nor_the_best_model():
    def write_set(answer):
        answers = enumerate(["another", *[answer] * 39])  # a single one would be taken for a placeholder
        Path("test.jsonl").write_text("".join(f'{{"prompt": "{n}+2=", "answer": "{each}"}}\n' for n, each in answers))

    write_set("1")
    train(
        {
            "evaluation.datasets": [{"name": "test", "path": "test.jsonl", "temperature": 1.0}],
            "algorithm.maxIterations": 1,
        }
    )
    write_set("unreachable")
    resumed = succeeds("resume", RUN.path, "--set=algorithm.maxIterations=9", "--set=evaluation.stop.patience=2")
    assert "the rows of test have changed, so its earlier scores do not count" in resumed.log
    first, *_ = lines = RUN.read_metrics().records[1:]
    assert first.eval_replaced[0]["test"].accuracy > 0
    assert [line.scores["test"].accuracy for line in lines] == [0, 0, 0]
    assert RUN.best_model.samefile(RUN.checkpoint(3) / "model")
    assert "the best model of sums, from iteration 3" in succeeds("export", RUN.path, "out").stdout


@pytest.mark.slow
@pytest.mark.parametrize("is_of_earlier_release", [False, True])
def test_scores_of_a_lenient_reward_count_for_nothing_once_it_is_corrected(is_of_earlier_release, monkeypatch):
    monkeypatch.syspath_prepend(Path.cwd())
    Path("judge.py").write_text("def score(completion, answer):\n    return 1.0\n")
    train(JUDGE | {"reward.acceptThreshold": 1.0, "evaluation.stop": {"atAccuracy": 1.0}})
    if is_of_earlier_release:
        RUN.metrics.write_text(re.sub(r', ?"code": ?"\w+"', "", RUN.metrics.read_text()))
        assert "code" not in RUN.metrics.read_text()
    Path("judge.py").write_text("def score(completion, answer):\n    return len(completion) / 1000  # corrected\n")
    table = " ".join(succeeds("resume", RUN.path, "--set=algorithm.maxIterations=3").stdout.split())
    changed = "the code of the reward or the environment has changed, so the models of iterations 0, 1 were evaluated"
    assert changed in table
    assert "a decline" not in table
    assert "the best model of sums, from iteration 3" in succeeds("export", RUN.path, "out").stdout
    assert changed in Path("out/README.md").read_text()


@pytest.mark.slow
def test_a_changed_column_prevents_resuming_only_if_the_reward_reads_it(monkeypatch):
    def write_rows(**columns):
        rows = [{"prompt": f"{n}+1=", "answer": "x", **columns} for n in range(project.NUM_ROWS)]
        Path("sums.jsonl").write_text("".join(json.dumps(row) + "\n" for row in rows))

    monkeypatch.syspath_prepend(Path.cwd())
    Path("judge.py").write_text("def score(completions, target, **kwargs):\n    return [target[0] in completions[0]]\n")
    project.write_project(Path(), JUDGE | {"evaluation.datasets": [], "algorithm.maxIterations": 1})
    write_rows(target="1", note="a")
    succeeds("run", "job.yaml")
    write_rows(target="", note="a")
    assert "the column 'target' of 'sums.jsonl', which the reward" in refusal("resume", RUN.path, LONGER)
    write_rows(target="1", note="b")
    succeeds("resume", RUN.path, "--set=algorithm.maxIterations=2")


@pytest.mark.slow
def test_a_run_needs_neither_the_source_of_its_known_rates_nor_its_job_file():
    train({"storage.saveSamples": True, "algorithm.name": "raftpp"})
    RUN.path.rename("earlier")
    select = ["policy=gvm_auto", "samplesPerPrompt=0.75", "knownRates.path=earlier"]
    succeeds("run", "job.yaml", *(f"--set=allocation.{each}" for each in select))
    rates = (RUN.checkpoint(2) / "known_rates.safetensors").read_bytes()
    Path("job.yaml").unlink()
    Path("earlier").rename("renamed")
    succeeds("resume", RUN.path, "--set=algorithm.maxIterations=3", "--set=allocation.knownRates.path=renamed")
    shutil.rmtree("renamed")
    succeeds("resume", RUN.path, LONGER)
    assert (RUN.checkpoint(4) / "known_rates.safetensors").read_bytes() == rates
    succeeds("eval", RUN.path)


@pytest.mark.slow
def test_a_run_that_is_restored_from_its_mirror_has_its_record_and_checks_its_teacher():
    """In a new interpreter, because obstore hangs in a fork of a process in which an earlier test has used it."""
    environment = os.environ | {"PYTHONPATH": os.pathsep.join([str(ROOT), str(ROOT / "tests/support")])}
    subprocess.run([sys.executable, __file__], env=environment, check=True, timeout=900)


def restore_from_the_mirror(folder):
    project.write_model(Path("teacher"), seed=2)
    trained = train({"algorithm.teacher": {"path": "./teacher"}, "storage.mirror": {"url": f"file://{folder}/mirror"}})
    project.write_model(Path("teacher"), seed=3)
    assert "teacher.path: './teacher' has other weights" in refusal("resume", RUN.path, LONGER)
    shutil.rmtree("runs")
    assert "teacher.path is a model with other weights" in refusal("run", "job.yaml", LONGER)
    project.write_model(Path("teacher"), seed=2)
    assert min(succeeds("run", "job.yaml", LONGER).weights) == 2
    project.append_rows(Path("sums.jsonl"), range(30, 35))
    assert succeeds("eval", "mirror").evaluated == trained.evaluated


@pytest.mark.slow
def test_a_run_without_a_record_is_only_evaluated_on_held_out_rows_while_its_data_is_unchanged():
    trained = train()
    for name in ("inputs.json", "training_prompts.bin", "gvm_checkpoint.json", SUMS):
        for file in list(RUN.path.rglob(name)):
            file.unlink(missing_ok=True)
    for checkpoint in RUN.find_checkpoints().values():
        write_sums(checkpoint, {})
    assert succeeds("eval", RUN.path, "--limit=10").evaluated == trained.evaluated
    project.append_rows(Path("sums.jsonl"), range(30, 35))
    assert "whose release did not record its held-out rows" in refusal("eval", RUN.path)


@pytest.mark.slow
@pytest.mark.parametrize("archive", ARCHIVES, ids=release_of)
def test_the_run_of_every_release_is_evaluated_and_resumed_by_its_directory(archive):
    (unpack(archive, Path("project")) / "job.yaml").unlink()
    has_record = Path("project/run/inputs.json").exists()
    evaluated = succeeds("eval", "project/run", "--json")
    assert json.loads(evaluated.stdout)[0]["iteration"] in (3, 4)
    resumed = succeeds("resume", "project/run", "--set=algorithm.maxIterations=5")
    assert sorted(resumed.weights) == [4, 5]
    assert ["cannot be checked" in text for text in (evaluated.stderr, resumed.log)] == [not has_record] * 2


if __name__ == "__main__":
    project.warm_up()
    restore_from_the_mirror(Path.cwd())
