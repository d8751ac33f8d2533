"""Jobs with `sft` through the real commands and the real learner, in the lab."""

import itertools
import json
import os
import shutil
import subprocess
import sys
from contextlib import chdir
from pathlib import Path

import pytest
import torch
import yaml
from real_runs import check_records, finish, kill_after, metrics, short_job, start
from tests.support.sequences import project
from tests.support.sequences.commands import gvm
from warm_python import warm_python

from gvm_runs.directory import RunDirectory
from gvm_trainer.process import stopping
from gvm_trainer.records.reporter import Reporter
from gvm_trainer.sft import phase

RUN = RunDirectory(Path("runs/sums"))
JOB = {
    "sft": {"dataset": {"path": "sft.jsonl"}, "steps": 5, "batchSize": 4, "learningRate": 0.05},
    "model.lora": {"rank": 2},
    "algorithm.klCoefficient": 0.1,
    "allocation": {"policy": "gvm_auto", "samplesPerPrompt": 3},
    "storage.saveSamples": True,
}


def write_project(changes=None):
    project.warm_up()
    project.write_project(Path(), JOB | (changes or {}))
    rows = ({"prompt": f"{n}+1=", "response": str(n + 1), "answer": str(n + 1)} for n in range(20, 30))
    Path("sft.jsonl").write_text("".join(json.dumps(row) + "\n" for row in rows))


def succeed(*arguments):
    outcome = gvm(*arguments)
    assert outcome.code == 0, outcome.stderr
    return outcome


def results():
    lines = RUN.read_metrics().records
    figures = [(line.iteration, line.step, line.scores, line.reference_kl) for line in lines]
    return project.read_weights(RUN.final_model), (figures, lines[0].sft.losses, lines[0].sft.eval_before)


@pytest.fixture(scope="module")
def whole(tmp_path_factory):
    with chdir(folder := tmp_path_factory.mktemp("whole")):
        write_project()
        return folder, succeed("run", "job.yaml"), results()


def interrupt(end, *, after_steps):
    """Run until it has taken this many more steps, and return the number of steps in the checkpoint."""
    report, calls = Reporter.sft_step, itertools.count()
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Reporter, "sft_step", lambda *a, **k: end() if next(calls) == after_steps else report(*a, **k))
        assert gvm("run", "job.yaml").code == 130
    return len(json.loads((RUN.checkpoint(0) / "loop.json").read_text())["metricsLine"]["sft"]["losses"])


def stop_lose_the_volume_and_kill():
    write_project({"storage.mirror": {"url": f"file://{Path.cwd()}/mirror"}})
    assert interrupt(stopping.request, after_steps=2) == 2
    succeed("export", RUN.path, "early")
    card = Path("early/README.md").read_text()
    assert "2 of 5 steps" in card
    assert "before the first iteration" in card
    assert "reinforcement" not in card
    shutil.rmtree("runs")
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(phase, "CHECKPOINT_SECONDS", 0)
        assert interrupt(lambda: os._exit(137), after_steps=2) == 3


@pytest.mark.slow
def test_stops_kills_and_a_lost_volume_do_not_change_the_result(whole, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    # The lab's learners are forks, in which the mirror's client would hang if another test had started its threads.
    variables = os.environ | {"PYTHONPATH": os.pathsep.join(sys.path)}
    subprocess.run([*warm_python(), __file__], env=variables, check=True, timeout=600)
    job = yaml.safe_load(Path("job.yaml").read_text())
    del job["spec"]["storage"]["mirror"]
    Path("job.yaml").write_text(yaml.safe_dump(job))
    assert gvm("run", "job.yaml", kill_at=2).code == 130  # after the last step, before its evaluation is recorded
    succeed("run", "job.yaml", "--set", "algorithm.maxIterations=1")
    succeed("resume", RUN.path, "--set", "algorithm.maxIterations=2")
    (weights, figures), (expected_weights, expected_figures) = results(), whole[2]
    torch.testing.assert_close(weights, expected_weights, rtol=0, atol=0)
    assert figures == expected_figures

    for change in ("steps=6", "batchSize=2", "learningRate=0.1"):
        refusal = gvm("resume", RUN.path, "--set", f"sft.{change}", "--set", "algorithm.maxIterations=3")
        assert refusal.code
        assert f"spec.sft.{change.partition('=')[0]}" in refusal.stderr

    Path("sft.jsonl").write_text(Path("sft.jsonl").read_text().replace('"21"', '"12"'))
    corrected = gvm("resume", RUN.path, "--set", "algorithm.maxIterations=3")
    assert corrected.code == 0, corrected.stderr
    assert "sft has ended, so that has no effect" in corrected.log


def test_examples_that_join_an_evaluation_set_later_count_as_trained_on(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    write_project({"evaluation.datasets": [{"name": "heldout", "path": "heldout.jsonl"}]})
    rows = Path("sft.jsonl").read_text().splitlines(keepends=True)
    Path("heldout.jsonl").write_text(rows[0])
    succeed("run", "job.yaml", "--set", "algorithm.maxIterations=1")
    Path("heldout.jsonl").write_text("".join(rows[:4]))
    succeed("resume", RUN.path, "--set", "algorithm.maxIterations=2")
    records = RUN.read_metrics().records
    assert [line.scores["heldout"].num_in_training for line in records] == [3, 3, 3]
    assert [bool(line.eval_replaced) for line in records] == [True, True, False], "the earlier models are scored anew"


def test_a_job_of_sft_alone_succeeds_exports_and_can_be_trained_further(whole, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    write_project({"algorithm.maxIterations": 0})
    succeed("run", "job.yaml")
    after_sft = RunDirectory(whole[0] / RUN.path).checkpoint(0) / "model"
    torch.testing.assert_close(project.read_weights(RUN.final_model), project.read_weights(after_sft))
    succeed("export", RUN.path, "model")
    card = Path("model/README.md").read_text()
    assert ("Checkpoint: the result of SFT" in card, "reinforcement" in card) == (True, False)
    succeed("eval", RUN.path, "--model", "checkpoints/final")
    succeed("resume", RUN.path, "--set", "algorithm.maxIterations=2")
    torch.testing.assert_close(results()[0], whole[2][0], rtol=0, atol=0)


def test_the_servers_get_the_model_before_and_after_under_different_versions(whole):
    folder, outcome, (_, (figures, _, _)) = whole
    assert project.are_equal(outcome.weights[phase.VERSION_BEFORE_SFT], project.read_weights(folder / "base"))
    assert not project.are_equal(outcome.weights[phase.VERSION_BEFORE_SFT], outcome.weights[0])
    assert [(step, kl > 1e-9) for _, step, _, kl in figures[1:]] == [(1, False), (2, True)]


@pytest.mark.usefixtures("no_drawing")
def test_every_display_counts_changes_from_the_result_of_sft(whole, monkeypatch):
    monkeypatch.chdir(whole[0])
    first, *_, last = RUN.read_metrics().records
    before, after, final = (scores["heldout"].accuracy for scores in (first.sft.eval_before, first.scores, last.scores))
    assert before != after
    succeed("export", RUN.path, "model", "--checkpoint", "final")
    succeed("report", RUN.path)
    table, card, report = whole[1].stdout, Path("model/README.md").read_text(), RUN.report.read_text()
    for text in (table, report):
        assert f"accuracy on heldout {before:.3f} → {after:.3f}" in text
    for text in (table, card):
        assert f"change {final - after:+.3f} since SFT" in text
    assert f"{before:.3f} before SFT; {after:.3f} after SFT" in card
    samples = succeed("samples", RUN.path, "--eval").stdout
    assert "after SFT" in samples
    assert "before training" not in table + card + samples
    shutil.copytree(RUN.path, "other")
    compared = succeed("compare", f"a={RUN.path}", "b=other", "--allow-differences").stdout
    assert f"a: 5 steps to accuracy {after:.3f}" in " ".join(compared.split())


def test_the_result_of_sft_is_kept_and_named_when_the_run_stops(whole, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    write_project({"storage.keepLast": 1, "evaluation.stop": {"patience": 1}, "algorithm.maxIterations": 6})
    message = tmp_path / "message"  # the learner is another process
    monkeypatch.setattr(Reporter, "conclude", lambda _, text: message.write_text(text))
    succeed("run", "job.yaml")
    assert f"(SFT alone: {RUN.read_metrics().records[0].scores['heldout'].accuracy:.3f})" in message.read_text()
    succeed("export", RUN.path, "model", "--checkpoint", "0")
    assert project.are_equal(project.read_weights(Path("model")), whole[1].weights[0])


def test_eval_takes_no_steps_and_knows_the_examples_as_trained_on(whole, monkeypatch):
    monkeypatch.chdir(whole[0])
    outcome = succeed("eval", RUN.path, "--model", "checkpoints/final", "--dataset", "sft.jsonl")
    assert project.are_equal(outcome.weights[0], whole[2][0])
    assert "10 of 10 prompts of sft are also in the training set" in outcome.stdout + outcome.stderr


@pytest.mark.slow
def test_probe_samples_from_the_result_of_sft(whole, monkeypatch):
    monkeypatch.chdir(whole[0])
    assert project.are_equal(succeed("probe", "job.yaml").weights[0], whole[1].weights[0])


@pytest.mark.slow
@pytest.mark.parametrize(
    "changes",
    [
        {"algorithm.teacher": {"path": "./base"}, "allocation": {"policy": "uniform", "samplesPerPrompt": 3}},
        {"algorithm.maxStaleness": 1, "allocation": {"policy": "gvm_auto", "samplesPerPrompt": 2}},
        {"algorithm.name": "raftpp", "allocation": {"policy": "gvm_auto", "samplesPerPrompt": 1}},
        {"algorithm.baseline": "weighted", "evaluation.beforeTraining": False},
        {"algorithm.name": "raftpp", "allocation": {"policy": "gvm_paper"}},
    ],
)
def test_other_methods_do_not_change_the_steps_and_resume_from_them(changes, whole, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    write_project(changes)
    assert interrupt(stopping.request, after_steps=1) == 1
    assert project.are_equal(succeed("run", "job.yaml").weights[0], whole[1].weights[0])


@pytest.mark.slow
def test_two_colocated_ranks_resume_on_real_servers(tmp_path):
    file = short_job(
        tmp_path,
        "sft",
        sft={"responseField": "answer", "steps": 2, "learningRate": 1e-5},
        algorithm={"maxIterations": 1, "updatesPerIteration": 1, "klCoefficient": 0.1},
        rollout={"colocate": True},
        learner={"processesPerNode": 2},
    )
    run_dir = tmp_path / "run"
    kill_after(0, start(file, run_dir, is_warm=True), run_dir)
    assert "2 steps on 32 examples" in finish(start(file, run_dir, draws=False, is_warm=True), run_dir)
    check_records(run_dir, iterations=1)
    assert metrics(run_dir)[1]["reference_kl"] == pytest.approx(0, abs=1e-9)
    assert json.loads((run_dir / "status.json").read_text())["progress"]["sft"]["step"] == 2


if __name__ == "__main__":
    stop_lose_the_volume_and_kill()
