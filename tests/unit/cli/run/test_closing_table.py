"""The table at the end of `gvm run`."""

import io
import shutil

import pytest
from graded_runs import write_graded_run
from rich.console import Console

from gvm_api.iteration import EvaluationScore, IterationRecord
from gvm_api.spec import SftSpec
from gvm_cli.run import results


def rows_of(run, lines=None, **facts):
    if lines is not None:
        run.metrics.write_text("".join(f"{line.to_json()}\n" for line in lines))
    records = run.read_metrics().records
    return results.closing_rows(run, run.read_job(), records, report="report.html", peak_memory_bytes=2**30, **facts)


def test_it_counts_the_restarts(tmp_path):
    assert (
        "\n2 restarts of the learner\n" in rows_of(write_graded_run(tmp_path, [0, 1]), num_restarts=2)["time, memory"]
    )


def test_it_has_the_duration_that_page_and_report_give(tmp_path):
    line = IterationRecord.model_validate({"iteration": 1, "elapsed_seconds": 45, "seconds": {"total": 8}})
    assert rows_of(write_graded_run(tmp_path, [0, 1]), [line])["time, memory"].startswith("45.0 s in all, 8.0 s in")


def test_it_has_nine_rows_at_most_however_many_sets_there_are(tmp_path):
    rows = rows_of(write_graded_run(tmp_path, [-8, -6, -4], sets=("test", "b", "c")))
    assert len(rows) == 9
    before, after, change = rows["mean reward test"].splitlines()
    assert before == "-8.000 (-8.324 to -7.676) before training"
    assert after == "-4.000 (-4.324 to -3.676) after iteration 2"
    assert change.startswith("change +4.000 (95 % interval +3.")
    assert rows["training samples"] == "200 responses with 2,000 tokens"
    assert rows["optimiser steps"] == "4 in 2 iterations"
    assert rows["time, memory"] == "8.0 s in iterations\npeak memory 1.0 GiB"


def test_unrecorded_figures_have_no_row(tmp_path):
    rows = rows_of(write_graded_run(tmp_path, [-8, -6]), [IterationRecord(iteration=1, num_samples_main=7)])
    assert list(rows) == ["training samples", "time, memory", "checkpoint", "report", "next"]
    assert rows["training samples"] == "7 responses"


def test_the_mean_reward_chooses_the_best_checkpoint(tmp_path):
    rows = rows_of(write_graded_run(tmp_path, [-8, -7, -4, -6]))
    assert "iteration 2, mean reward -4.000 on test" in rows["best checkpoint"]


def test_if_only_the_reward_changes_it_names_the_field_that_chooses_by_it(tmp_path):
    rows = rows_of(write_graded_run(tmp_path, [-8, -4, -6], metric="accuracy"))
    assert rows["best checkpoint"].endswith("set spec.evaluation.metric: reward")


@pytest.mark.parametrize(
    ("nums", "said"),
    [((8, 7, 6), "no higher than before training (0.444)"), ((8, 10, 9), "the highest of 2 evaluations is probably")],
)
def test_best_checkpoint_row_has_a_caveat_about_chance(tmp_path, nums, said):
    run = write_graded_run(tmp_path, nums, metric="accuracy")
    shutil.rmtree(run.evaluations)
    scores = [EvaluationScore(accuracy=num / 18, num_prompts=18) for num in nums]
    rows = rows_of(run, [IterationRecord(iteration=at, eval={"test": score}) for at, score in enumerate(scores)])
    assert rows["accuracy test"].endswith("no measurable change on 18 prompts")
    _, where, *remarks = rows["best checkpoint"].splitlines()
    assert where == f"iteration 1, accuracy {nums[1] / 18:.3f} on test"
    assert remarks[-1].startswith(said)
    shutil.rmtree(run.checkpoint(1))
    assert "best checkpoint" not in rows_of(run)


@pytest.mark.parametrize(
    ("rewards", "is_kept", "is_named"),
    [([-4, -4.01, -4], True, True), ([-4, -4.01, -4], False, False), ([-4, -3], True, False)],
)
def test_the_result_of_sft_is_offered_if_no_iteration_is_better(tmp_path, rewards, is_kept, is_named):
    run = write_graded_run(tmp_path, rewards)
    if is_kept:
        shutil.copytree(run.checkpoint(1), run.checkpoint(0))
    job = run.read_job()
    job = job.model_copy(update={"spec": job.spec.model_copy(update={"sft": SftSpec(steps=1)})})
    rows = results.closing_rows(run, job, run.read_metrics().records, report="", peak_memory_bytes=0)
    assert (f"gvm export {run.path} my-model --checkpoint 0" in rows.get("next", "")) == is_named


def test_brackets_are_text():
    console = Console(record=True, width=100, file=io.StringIO())
    console.print(results.closing_table({"report": "uniform [three seeds] took more [/x]"}))
    assert "uniform [three seeds] took more [/x]" in console.export_text()


def test_it_fits_100_columns_but_never_breaks_a_command():
    command = f"gvm export {'long/' * 30} my-model"
    rows = {f"mean reward {'x' * 40}": "many words " * 40, "warning": "more words " * 40, "next": command}
    *prose, last = results.closing_table(rows, 300).plain.splitlines()
    assert 90 < max(map(len, prose)) <= 100
    assert last.endswith(command)
