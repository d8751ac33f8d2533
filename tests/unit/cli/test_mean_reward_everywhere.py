"""A run whose reward began with 0 and 1 and then gave other values shows its mean reward, and nowhere an accuracy."""

import json
import re
from collections import defaultdict
from datetime import UTC, datetime
from types import SimpleNamespace

import pytest
from health_records import PYTHON, iterations, job_spec
from rich.console import Console

from gvm_allocator.live.run_record import RunRecord
from gvm_api.iteration import EvaluationScore, IterationRecord, RewardPart
from gvm_api.progress import Progress
from gvm_api.status import JobProgress, JobStatus, MeanReward
from gvm_api.trial import Evaluated, EvaluatedSet
from gvm_cli.compare.comparison import compare_groups
from gvm_cli.compare.groups import Group
from gvm_cli.compare.tables import result_table
from gvm_cli.eval.results import as_json, print_results, results_of
from gvm_cli.export import card
from gvm_cli.records.run import read_run
from gvm_cli.report import page, summary
from gvm_cli.run.results import closing_rows
from gvm_cli.status import view
from gvm_operator.decision import reports
from gvm_runs.directory import RunDirectory
from gvm_runs.display.before_and_after import before_and_after
from gvm_runs.display.charts import ACCURACY, HELD_OUT_REWARD
from gvm_runs.display.curves import ChartData
from gvm_runs.display.summary import summary_line
from gvm_runs.figures.evaluations import EvaluationResults, SetResults
from gvm_runs.verdicts.judgement import findings

SPEC = job_spec(evaluation={"datasets": [{"name": "heldout", "path": "e"}]}, reward=PYTHON)
GRADED = {"accept_rate": None, "reward_mean": 0.4, "reward_std": 0.2, "graded_rewards": ("reward",)}
BINARY = {str(at): float(at < 10) for at in range(40)}
BEFORE = SetResults(accuracies=BINARY, rewards=BINARY)
AFTER = SetResults(accuracies={}, rewards={str(at): 0.6 + 0.2 * (at % 2) for at in range(40)})


def score_of(results):
    reward, sizes = results.reward_estimate(), {"num_prompts": 40, "samples": 1, "response_tokens_mean": 9}
    accuracy = reward.value if results.accuracies else None
    return EvaluationScore(
        accuracy=accuracy, reward_mean=reward.value, reward_interval=(reward.low, reward.high), **sizes
    )


def write_run(folder):
    files = RunDirectory(folder)
    files.evaluations.mkdir(parents=True)
    job = {"apiVersion": "gvm.rlhflow.dev/v1alpha1", "kind": "GVMTrainingJob", "metadata": {"name": "a"}}
    files.job.write_text(json.dumps(job | {"spec": SPEC.model_dump(mode="json", exclude_unset=True)}))
    lines = [IterationRecord(iteration=0, step=0, eval={"heldout": score_of(BEFORE)})]
    lines += iterations(1, eval={"heldout": score_of(AFTER)}, tokens_total=9, **GRADED)
    for at, results in enumerate([BEFORE, AFTER]):
        files.evaluation_results(at).write_text(
            EvaluationResults(iteration=at, sets={"heldout": results}).model_dump_json()
        )
    files.metrics.write_text("".join(f"{line.to_json()}\n" for line in lines))
    return read_run(folder)


def test_terminal_report_and_card(tmp_path):
    run, files = write_run(tmp_path), RunDirectory(tmp_path)
    compared = before_and_after(files, run.lines)
    for text in (
        summary_line(run.lines[-1], 1),
        str(closing_rows(files, run.job, run.lines, report="", peak_memory_bytes=0)).replace(str(tmp_path), ""),
        summary.headline(run, compared),
        str(summary.tiles(run, compared)),
        " ".join(card.evaluation(files, SPEC, run.lines, SimpleNamespace(iteration=1, role=""))),
    ):
        assert re.search(r"(?is)(mean|eval) reward.*0\.70", text), text
        assert not re.search("(?i)accura|accepted", text), text
    assert "Mean reward on heldout went from" in page.render(run, defaultdict(tuple), [], compared, arguments="run")
    charts = ChartData(run.lines)
    assert (charts.curves(ACCURACY), charts.curves(HELD_OUT_REWARD)[0].y) == ([], pytest.approx([0.25, 0.7]))


def test_live_page(tmp_path):
    write_run(tmp_path)
    shown = json.loads(RunRecord(tmp_path).evaluations()[1])["sets"]["heldout"]
    assert (shown["change"], shown["rewardChange"][:6]) == (None, "+0.450")


def test_compare(tmp_path):
    groups = [Group(label=name, runs=(write_run(tmp_path / name),)) for name in "ab"]
    header, first, _ = result_table(compare_groups(groups, "a", "tokens"))
    assert (header[3], first[3][:4], "accuracy" in header) == ("mean reward at 9 tokens", "0.70", False)


def test_eval_and_status():
    models = {
        name: Evaluated(
            sets={"heldout": EvaluatedSet(score=score_of(each), accuracies=each.accuracies, rewards=each.rewards)}
        )
        for name, each in (("old", BEFORE), ("new", AFTER))
    }
    console, results = Console(record=True, width=200), results_of(models)
    print_results(console, results)
    earlier = JobStatus(progress=JobProgress(accuracy=0.25, accept_rate=0.3))
    report = Progress(phase="Running", learner_id="a", eval_reward=MeanReward(mean=0.7), samples_per_second=9)
    progress = reports.figures(earlier, report)
    assert (progress.accuracy, progress.accept_rate) == (None, None)
    status = {"progress": progress.model_dump(mode="json")}
    console.print(view.detail({"metadata": {"name": "a", "namespace": "b"}, "status": status}, [], datetime.now(UTC)))
    text = console.export_text()
    assert ("in mean reward: an improvement" in text, "held-out mean reward 0.700" in text) == (True, True)
    assert "accuracy" not in text
    assert [each["accuracy"] for each in json.loads(as_json(results))] == [None, None]


@pytest.mark.parametrize("baseline", ["group", "weighted"])
def test_no_finding_takes_a_graded_reward_for_failure(baseline):
    spec = job_spec(reward=PYTHON, algorithm={"name": "grpo", "baseline": baseline}, allocation={"policy": "gvm_auto"})
    assert findings(spec, iterations(9, tied=0.3, useful_fraction=0.7, **GRADED)) == []


def test_graded_rewards_that_do_not_differ_are_found_without_a_word_about_acceptance():
    (finding,) = findings(SPEC, iterations(9, tied=1.0, **GRADED))
    assert (finding.reason, "accept" in finding.text) == ("NoVariety", False)


@pytest.mark.parametrize(("later", "is_named"), [(0.141, False), (0.6, True)])
def test_a_collapse_is_not_blamed_on_a_part(later, is_named):
    parts = [{"name": "right", "type": "exact"}, {"name": "brevity", **PYTHON}]

    def stretch(first, accepted, brevity):
        means = {"right": RewardPart(mean=accepted), "brevity": RewardPart(mean=brevity)}
        return iterations(12, first=first, accepted=accepted, reward_parts=means)

    spec = job_spec(reward={"parts": parts, "acceptBy": "right"})
    finding = findings(spec, [*stretch(1, 0.7, 0.14), *stretch(13, 0.0, later)])[0]
    assert (finding.reason, "brevity" in finding.evidence) == ("Collapsed", is_named)
    assert finding.advice.startswith("The cause is not known")
    assert "brevity" not in finding.advice
