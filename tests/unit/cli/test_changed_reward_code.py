"""No view of a run compares rewards from before and after a change of the reward's code."""

from types import SimpleNamespace

import pytest
from graded_runs import write_graded_run
from health_records import iteration

from gvm_cli.export import card
from gvm_cli.records.run import read_run
from gvm_cli.report import summary
from gvm_cli.samples.evaluations import evaluation_files
from gvm_runs.display.charts import CHARTS
from gvm_runs.display.curves import ChartData
from gvm_runs.verdicts.relevant import relevant_records


@pytest.fixture
def files(tmp_path):
    files = write_graded_run(tmp_path, [1, 2, 3, 4, 5])
    lines = [
        iteration(at, accepted=accepted, eval={"test": line.scores["test"].model_copy(update={"code": code})})
        for at, (line, code, accepted) in enumerate(
            zip(files.read_metrics().records, "aaabb", [0.9, 0.9, 0.9, 0.25, 0.5], strict=True)
        )
    ]
    files.metrics.write_text("".join(f"{line.to_json()}\n" for line in lines))
    for line in lines:
        files.evaluation_results(line.iteration).with_suffix(".parquet").touch()
    return files


@pytest.mark.parametrize(
    ("asked", "shown", "is_remarked"), [(None, [3, 4], True), ("0-2", [0, 1, 2], False), ("2-3", [2, 3], True)]
)
def test_samples_begin_with_the_new_code_unless_others_are_asked_for(files, asked, shown, is_remarked):
    chosen, remark = evaluation_files(files.path, asked, None)
    assert (list(chosen), "only scores from iteration 3 on count" in remark) == (shown, is_remarked)


def test_training_rewards_and_findings_begin_with_the_new_code(files):
    run = read_run(files.path)
    assert ("reward", "0.25 → 0.5", "mean of the training samples, from iteration 3 on") in summary.tiles(run)
    drawn = {chart.on_page: curve.x for chart in CHARTS for curve in ChartData(run.lines).curves(chart)}
    assert (drawn["reward"], drawn["accuracy"], drawn["gradient-share"]) == ([3, 4], [3, 4], [1, 2, 3, 4])
    kept = []
    for line in run.lines:
        kept = relevant_records([*kept, line])
    assert [line.iteration for line in kept] == [3, 4]


def test_a_card_has_the_scores_of_its_own_time_and_names_the_change(files):
    run, base = read_run(files.path), SimpleNamespace(path="m", is_on_hub=False, revision=None)
    early, final = (
        card.model_card(files, run.job.spec, run.lines, chosen, base, name="m", form="merged", notes=[])
        for chosen in (SimpleNamespace(iteration=2, role=""), SimpleNamespace(iteration=4, role="final"))
    )
    assert "mean reward 3.000" in early
    assert ["not comparable with the run's last scores" in text for text in (early, final)] == [True, False]
    assert ["Earlier iterations trained on other code" in text for text in (early, final)] == [False, True]
