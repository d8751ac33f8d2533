"""The held-out mean reward and its interval, wherever the accuracy is shown."""

import io
import json
from types import SimpleNamespace

from graded_runs import graded_results, write_graded_run
from rich.console import Console

from gvm_api.iteration import IterationRecord
from gvm_api.trial import Evaluated, EvaluatedSet
from gvm_cli.compare.comparison import compare_groups
from gvm_cli.compare.groups import read_groups
from gvm_cli.compare.tables import result_table
from gvm_cli.compare.verdicts import verdicts
from gvm_cli.eval.results import as_json, print_results, results_of
from gvm_cli.export import card
from gvm_cli.records.run import read_run
from gvm_cli.report import summary
from gvm_runs.display.before_and_after import before_and_after
from gvm_runs.display.summary import summary_line

LAST = "-4.000 (-4.324 to -3.676)"
"""Rewards of -4 ± 1 on 40 prompts: Student's t is 2.023, and the standard error is 1 / √39."""


def test_terminal_card_and_report_show_the_mean_reward(tmp_path):
    files = write_graded_run(tmp_path, [-8, -6, -4])
    run = read_run(tmp_path)
    assert "test: mean reward -4.00" in summary_line(run.lines[-1], 2)
    _, reward = card.evaluation(files, run.job.spec, run.lines, SimpleNamespace(iteration=2, role="best"))
    assert reward.startswith(f"test (greedy): mean reward {LAST}; -8.000 before training; change +4.000")
    compared = before_and_after(files, run.lines)
    assert summary.headline(run, compared).startswith("Mean reward on test went from -8.000 to -4.000")
    assert summary.accuracy_table(run, compared)[-1][2] == LAST


def test_eval_shows_the_mean_reward_and_its_change():
    def evaluated(mean):
        results, score = graded_results(mean)
        return Evaluated(sets={"test": EvaluatedSet(score=score, **results.model_dump(exclude={"preview"}))})

    results, out = results_of({"a": evaluated(-8), "b": evaluated(-4)}), io.StringIO()
    print_results(Console(file=out, width=100), results)
    assert LAST in out.getvalue()
    assert "in mean reward: an improvement" in out.getvalue()
    assert json.loads(as_json(results))[1]["reward_difference"]["value"] == 4


def test_compare_judges_by_the_metric_of_the_jobs(tmp_path):
    ends = {"a": (-6.1, -6, -5.9), "b": (-4.2, -4, -3.8)}
    runs = [
        f"{label}={write_graded_run(tmp_path / f'{label}{seed}', [-8, end], seed=seed).path}"
        for label in ends
        for seed, end in enumerate(ends[label])
    ]
    comparison = compare_groups(read_groups(runs, None))
    assert result_table(comparison)[-1][3:6] == (
        "0.0% [0.0, 0.0 and 0.0]",
        "-4.000 ± 0.497",
        "+2.000 (+1.752 to +2.248)",
    )
    assert "b gets more reward than a" in verdicts(comparison)[0]


def test_a_kl_names_its_other_policy_and_is_left_out_if_it_was_not_measured():
    line = IterationRecord(iteration=1, kl=0.005, reference_kl=0.0, teacher_kl=0.25)
    assert "KL to teacher 0.250" in summary_line(line, 20)
    assert "KL" not in summary_line(line.model_copy(update={"teacher_kl": None}), 20)
