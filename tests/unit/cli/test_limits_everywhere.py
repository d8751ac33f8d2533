"""Scores and rewards say what they leave out, wherever they are shown."""

import json
from collections import defaultdict
from datetime import UTC, datetime
from types import SimpleNamespace

import pytest
from health_records import PYTHON, iteration, iterations, job_spec
from rich.console import Console

from gvm_allocator.live.run_record import RunRecord
from gvm_api.iteration import EvaluationScore, IterationRecord
from gvm_api.trial import Evaluated, EvaluatedSet
from gvm_cli.compare.comparison import compare_groups
from gvm_cli.compare.groups import Group
from gvm_cli.compare.tables import limit_remarks
from gvm_cli.eval.results import print_results, results_of
from gvm_cli.export import card
from gvm_cli.records.run import read_run
from gvm_cli.report import page
from gvm_cli.run.results import closing_rows
from gvm_cli.status import view
from gvm_runs.directory import RunDirectory
from gvm_runs.display.before_and_after import before_and_after
from gvm_runs.display.summary import iteration_warnings, summary_line
from gvm_runs.figures.score_limits import score_limits
from gvm_runs.verdicts.judgement import findings

SPEC = job_spec(evaluation={"datasets": [{"name": "heldout", "path": "e"}]}, reward=PYTHON)
CUT_OFF = "10 % of the responses were cut off at the length limit"
LEFT_OUT = "28 of 128 rows were left out for exceeding dataset.maxPromptTokens"


def score(accuracy, cut_off, **others):
    sizes = {"num_prompts": 100, "num_rows": 100, "samples": 1, "response_tokens_mean": 9}
    shares = {"cut_off_fraction": cut_off, "cut_off_wrong_fraction": cut_off}
    return EvaluationScore(accuracy=accuracy, reward_mean=accuracy, **sizes | shares | others)


BEFORE, AFTER = score(0.48, 0.4, num_too_long=28), score(0.73, 0.1, num_too_long=28)


def run_with(folder, last=AFTER, **figures):
    trained = iterations(2, eval={"heldout": last}, **figures)
    lines = [IterationRecord(iteration=0, step=0, eval={"heldout": BEFORE})]
    lines += [line.model_copy(update={"tokens_total": 9 * line.iteration}) for line in trained]
    folder.mkdir(exist_ok=True)
    files = RunDirectory(folder)
    job = {"apiVersion": "gvm.rlhflow.dev/v1alpha1", "kind": "GVMTrainingJob", "metadata": {"name": "a"}}
    files.job.write_text(json.dumps(job | {"spec": SPEC.model_dump(mode="json", exclude_unset=True)}))
    files.metrics.write_text("".join(f"{line.to_json()}\n" for line in lines))
    return read_run(folder)


def table_and_report(run):
    files = RunDirectory(run.directory)
    return [
        " ".join(closing_rows(files, run.job, run.lines, report="", peak_memory_bytes=0).values()),
        page.render(run, defaultdict(tuple), [], before_and_after(files, run.lines), arguments="run"),
    ]


def test_log_table_report_card_and_live_page_show_the_limits(tmp_path):
    run, chosen = run_with(tmp_path), SimpleNamespace(iteration=2, role="")
    for text in (
        *table_and_report(run),
        " ".join(card.evaluation(RunDirectory(tmp_path), SPEC, run.lines, chosen)),
        RunRecord(tmp_path).evaluations()[1].decode(),
    ):
        assert all(limit in text for limit in (f"{CUT_OFF} (40 % before training)", LEFT_OUT)), text
        assert "mostly that" not in text, "nothing has shown what the responses that were cut off would have got"
    assert LEFT_OUT in iteration_warnings(run.lines[0])[0]
    assert "40 % of the responses were cut off" in iteration_warnings(run.lines[0])[0]
    assert iteration_warnings(run.lines[1], run.lines) == [], "fewer cut-off responses are no news to warn of"


def test_a_comparison_shows_them_against_the_baseline(tmp_path):
    groups = [
        Group(label=name, runs=(run_with(tmp_path / name, last),)) for name, last in (("a", BEFORE), ("b", AFTER))
    ]
    assert limit_remarks(groups, compare_groups(groups, "a", "tokens"))[1] == (
        f"In {tmp_path}/b after iteration 2, {CUT_OFF} (40 % in {tmp_path}/a); {LEFT_OUT}."
    )


def test_gvm_eval_and_gvm_status_show_them():
    console, now = Console(record=True, width=1000), datetime.now(UTC)
    models = {
        name: Evaluated(sets={"heldout": EvaluatedSet(score=result, accuracies={"1": 0.0, "2": 1.0})})
        for name, result in (("old", BEFORE), ("new", AFTER))
    }
    print_results(console, results_of(models))
    assert f"new: {CUT_OFF} (40 % for the first model)\nnew: {LEFT_OUT}" in console.export_text()
    job = {"metadata": {"name": "a", "namespace": "b"}, "status": {"progress": {"scoreLimits": LEFT_OUT}}}
    console.print(view.detail(job, [], now), view.table([job], "b", now))
    assert console.export_text().count(LEFT_OUT) == 2


@pytest.mark.parametrize(
    ("before", "after", "limits"),
    [
        (score(0.5, 0.01), score(0.6, 0.0), []),
        (score(0.5, None), score(0.6, None), []),
        (score(0.5, None), score(0.8, 0.1), [f"{CUT_OFF} (not recorded then)"]),
        (score(0.2, 0.2), score(0.8, 0.1), [f"{CUT_OFF} (20 % then)"]),
        (score(0.0, 1.0), score(0.8, 0.1), [f"{CUT_OFF} (100 % then)"]),
        (score(0.7, 0.8, cut_off_wrong_fraction=0.1), score(0.8, 0.1), [f"{CUT_OFF} (80 % then)"]),
        (None, score(0.8, 0.0, num_unanswered=1), ["1 of 101 rows was left out for having no answer"]),
    ],
)
def test_only_what_was_measured_and_matters_is_said(before, after, limits):
    assert score_limits(after, before, "then") == limits


@pytest.mark.parametrize("num_errors", [4, 32])
def test_a_reward_that_raises_for_wrong_responses_is_not_said_to_accept_everything(num_errors):
    (finding,) = findings(SPEC, iterations(8, accepted=1.0, tied=1.0, num_errors=num_errors))
    assert finding.reason == "ManyUnjudged"
    assert all(words in finding.advice for words in ("not trained on", "no more than a wrong answer"))


def test_the_training_reward_says_what_it_leaves_out(tmp_path):
    figures = {"accepted": 1.0, "reward_mean_uniform": 1.0, "num_timeouts": 16}
    for text in table_and_report(run_with(tmp_path, **figures)):
        assert "leaves out 25 % that were not judged" in text
        assert "whole data set" not in text
    assert "reward 1.000 (judged only)" in summary_line(iteration(1, **figures), 2)
    assert "raise reward.timeoutSeconds" in iteration_warnings(iteration(1, **figures))[-1]
