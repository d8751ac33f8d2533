"""The studies' statistics and protocol on known curves, their published tables, and a real small study."""

import os
import re
import shlex
from dataclasses import replace
from multiprocessing import forkserver
from pathlib import Path

import numpy as np
import pytest
from benchmarks.studies import overlap, summary, updates
from benchmarks.studies.__main__ import chosen_studies, new_parser
from benchmarks.studies.progress import Progress
from benchmarks.studies.records import PUBLISHED, Record, read_records
from benchmarks.studies.runner import complete
from benchmarks.studies.speedup import intervals, speedups
from benchmarks.studies.study import Design, Study, Trial, sampling
from benchmarks.studies.tables import PAGE, markdown, table, with_table
from benchmarks.studies.tasks import STUDIES
from job_cases import ROOT
from tests.support.job_files import RAFT_JOB, read_job

from gvm_api.spec import GVMTrainingJob

pytestmark = pytest.mark.slow

ITERATIONS = np.arange(0, 41, 5)


def curves(pace, *, price=1.0, noise=0.0, seed=0, plateau=1.0):
    accuracy = np.minimum(0.4 + 0.003 * pace * ITERATIONS, plateau)
    errors = np.random.default_rng(seed).normal(0, noise, (10, len(ITERATIONS)))
    return np.array([np.stack([ITERATIONS, price * ITERATIONS, accuracy + error], axis=1) for error in errors])


def speedup(*arguments):
    return [each.ratio for each in speedups(*arguments)]


def test_costlier_iterations_lower_the_cost_saving():
    assert speedup(curves(1), curves(3, price=2)) == pytest.approx([3, 1.5])


def test_design_that_never_reaches_the_target_has_no_speedup():
    assert speedup(curves(1), curves(0.9)) == [0, 0]


def test_the_baseline_is_not_charged_for_its_plateau():
    assert speedup(curves(1, plateau=0.46), curves(1)) == pytest.approx([1, 1])


def test_there_is_no_speedup_over_a_baseline_that_does_not_learn():
    assert speedup(curves(-1), curves(1)) == [0, 0]


def test_noise_does_not_flatter_and_the_interval_covers_the_truth():
    pairs = [(curves(1, noise=0.015, seed=seed), curves(2, noise=0.015, seed=1000 + seed)) for seed in range(100)]
    assert np.mean([speedup(*pair)[0] for pair in pairs]) == pytest.approx(2, abs=0.04)
    assert (
        sum(low.ratio <= 2 <= high.ratio for low, high in (intervals(*pair, num_draws=200)[0] for pair in pairs)) >= 88
    )


def finished(baseline_pace, target):
    """A study whose designs gain a known accuracy per iteration, and most at a learning rate of 1e-3."""
    paces = {"base": baseline_pace, "narrow": 0.01, "wide": 0.015, "ours": 0.03}
    study = Study(
        name="known",
        task="",
        prepare=os.listdir,
        job={"algorithm.maxIterations": 10},
        designs=dict.fromkeys(paces, Design({})) | {"ours": Design({}, "narrow")},
        seeds=(0, 1),
        references=("narrow", "wide"),
        baseline="base",
        target=target,
    )
    records = {}
    while missing := Progress(study, records).missing:
        for trial in missing:
            pace = paces[trial.design] / (1 + abs(np.log2(trial.learning_rate / 1e-3)))
            curve = [(i, i * (1 + (trial.design == "ours")), 1000 * i, pace * i) for i in range(trial.iterations + 1)]
            fingerprint = study.fingerprint(trial.design)
            records[trial] = Record(trial=trial, curve=curve, fingerprint=fingerprint, accounting="shared_prefixes")
    return study, records


@pytest.mark.parametrize(
    ("pace", "rate", "iterations", "cells"),
    [
        (0.01, 1e-3, 20, "| 3.0 (3.0 to 3.0) | 1.5 (1.5 to 1.5) |"),
        (0.001, 5e-4, 40, "| over 14.9 | over 7.4 |"),  # its two best rates tie
    ],
)
def test_the_baseline_continues_until_the_target_or_gives_a_lower_bound(pace, rate, iterations, cells):
    progress = Progress(*finished(pace, "tuned"))
    assert [runs[0].trial.learning_rate for runs in progress.runs.values()] == [rate, 1e-3, 1e-3]
    assert list(progress.runs) == ["base", "wide", "ours"]
    assert [progress.longest[name][0].trial.iterations for name in ("base", "ours")] == [iterations, 10]
    assert cells in table(progress)


@pytest.mark.parametrize(("accuracy", "reference"), [(0.135, "wide"), (0.145, "narrow")])
def test_the_first_reference_wins_a_tie(accuracy, reference):
    study, records = finished(0.01, None)
    for seed in study.tuning_seeds:
        records[Trial("narrow", 1e-3, "tune", seed, 10)].curve[-1] = (10, 10, 10_000, accuracy)
    assert Progress(study, records).reference == reference


def test_only_the_baseline_continues_beyond_the_target():
    study, records = finished(0.01, "tuned")
    missing = Progress(replace(study, baseline_iterations=30), records).missing
    assert {(trial.design, trial.iterations) for trial in missing} == {("base", 30)}


def test_a_variant_evaluates_its_own_initial_model():
    (study,) = chosen_studies(new_parser().parse_args(["reasoning-raftpp", "--variant", "mine:model.path=other"]))
    assert (STUDIES[study.name].has_common_start, study.has_common_start) == (True, False)


def test_records_of_other_settings_or_another_accounting_are_not_mixed_in():
    study, records = finished(0.01, None)
    with pytest.raises(ValueError, match="design 'ours' was recorded with other settings"):
        Progress(
            replace(study, designs=study.designs | {"ours": Design({"allocation.maxSamples": 2}, "narrow")}), records
        )
    for trial in records:
        records[trial].accounting = "shared_prefixes" if trial.design == "ours" else None
    assert table(Progress(study, records)).endswith("| not comparable |")


def test_overcharged_costs_are_left_out():
    study, records = finished(0.01, None)
    current = table(Progress(study, records)).splitlines()[0].strip("| ").split(" | ")
    for record in records.values():
        record.accounting = None
    earlier = table(Progress(study, records)).splitlines()[0].strip("| ").split(" | ")
    assert "cost" in current
    assert earlier == [column for column in current if "cost" not in column]


@pytest.mark.parametrize("study", STUDIES.values(), ids=STUDIES)
def test_jobs_are_valid_and_published_tables_follow_from_the_records(study):
    for name in study.designs:
        GVMTrainingJob.model_validate(study.manifest(Trial(name, 1e-4, "eval", 0, study.iterations(name)), Path()))
    progress = Progress(study, records := read_records(PUBLISHED / f"{study.name}.jsonl"))
    if study in overlap.STUDIES:  # they share one table, with a column for each loss
        cells = [row["speed-up in GPU hours"] for row in overlap.rows(study, records) if row["design"] != overlap.TODAY]
        assert cells
        assert [cell for cell in cells if cell.replace(" (none to none)", " |") not in PAGE.read_text()] == []
    elif study in updates.STUDIES:
        assert not progress.missing
        assert markdown(list(updates.rows(study, records))) in PAGE.with_name("updates.md").read_text()
    elif records and not study.name.startswith("recipe"):  # `summary` writes the tables of the others
        pages = PAGE.read_text()
        assert not progress.missing
        assert f"<!-- study: {study.name} -->" in pages
        assert with_table(pages, progress) == pages, f"run python -m benchmarks.studies {study.name} --publish"


@pytest.mark.parametrize("page", summary.PAGES, ids=lambda page: page.name)
def test_the_tables_of_the_recommended_job_follow_from_the_records(page):
    text = page.read_text()
    assert summary.with_tables(text, summary.published()) == text, "run python -m benchmarks.studies.summary"
    assert summary.with_tables(text, {}) != text


@pytest.mark.parametrize(
    ("pace", "iterations", "cells"),
    [
        (4, 20, ["4.0 (4.0 to 4.0)", "2.0 (2.0 to 2.0)"]),
        (1.6, 40, ["1.6 (1.6 to 1.6)", "0.8 (0.8 to 0.8)"]),
        (0.8, 60, ["none", "none"]),
    ],
)
def test_the_recipe_continues_until_it_has_the_final_accuracy_of_plain_grpo(pace, iterations, cells):
    study, records = STUDIES["recipe-sorting"], {}
    paces = {"groups-of-2": 1, "chosen-groups": 0.5, "recipe": pace}
    while (progress := Progress(study, records)).missing:
        assert not summary.has_result(progress)
        for trial in progress.missing:
            gain = paces[trial.design] / 100 / (1 + abs(np.log2(trial.learning_rate / 2e-4)))
            price = 2000 if trial.design == "recipe" else 1000
            curve = [(i, 128 * i, price * i, gain * i) for i in range(0, trial.iterations + 1, 5)]
            records[trial] = Record(trial=trial, curve=curve)
    assert (progress.reference, progress.longest["recipe"][0].trial.iterations) == ("groups-of-2", iterations)
    row = summary.speedup_row(progress)
    assert [row["speed-up in samples"], row["in cost"]] == cells
    assert row["in cost, to 75 % of the gain"].startswith(f"{pace / 2:.1f}")
    lead = summary.lead_at_equal_cost(progress.runs["recipe"], progress.runs["groups-of-2"])
    assert lead.startswith(f"{20 * pace - 40:+.1f}"), "20 of its iterations cost as much as 40"


def test_the_probe_never_points_clearly_in_the_wrong_direction():
    page = summary.with_tables("<!-- probes --><!-- end -->", summary.published())
    rows = re.findall(r"\| (fitted baseline|groups) \| \S+ \((\S+) to (\S+)\) \|", page)
    assert rows
    assert all(float(low) < 0 if verdict == "groups" else float(high) > 0 for verdict, low, high in rows)


@pytest.mark.parametrize(
    "page", [PAGE, PUBLISHED.with_name("recipe.md"), ROOT / "examples/own_policy/README.md"], ids=lambda page: page.name
)
def test_documented_commands_name_studies(page):
    calls = re.findall(r"^    python -m benchmarks.studies (.*)", page.read_text().replace("\\\n", ""), re.MULTILINE)
    assert calls
    assert all(chosen_studies(new_parser().parse_args(shlex.split(call, comments=True))) for call in calls)


@pytest.fixture
def small(monkeypatch):
    monkeypatch.chdir(ROOT)
    held_out = {"name": "heldout", "path": "examples/arithmetic/eval.jsonl", "limit": 16, "temperature": 1.0}
    job = {"algorithm.maxIterations": 1, "evaluation.datasets": [held_out], "reward.workers": 1}
    yield Study(
        name="small",
        task="none",
        prepare=os.listdir,
        job=read_job(RAFT_JOB)["spec"] | job,
        designs={"idea": Design(sampling("gvm_auto", 0.25, 8), 1e-5, ("full_focus",))},
        has_common_start=True,
        seeds=[0],
        references=["idea"],
        final={"greedy": {"temperature": 0}, "pass": {"samples": 2, "passAt": [2], "limit": 13}},
    )
    forkserver._forkserver._stop()


def test_a_run_with_a_budget_ends_and_evaluates_in_the_iteration_that_uses_it_up(small, tmp_path):
    study = replace(small, job=small.job | {"algorithm.maxIterations": 50, "evaluation.everyIterations": 2}, budget=1)
    (run,) = complete(study, tmp_path / "records.jsonl", tmp_path).runs["idea"]
    assert [point[:2] for point in run.curve] == [(0, 0), (1, 8)]
    assert run.final["pass@2"] in [round(solved / 13, 4) for solved in range(1, 13)], "of the first 13 prompts"


def test_the_word_problems_name_the_files_that_they_lack(tmp_path):
    (tmp_path / "tune.jsonl").touch()
    with pytest.raises(SystemExit, match=re.escape(f"put train.jsonl, eval.jsonl into {tmp_path}")):
        STUDIES["recipe-word-problems"].prepare(tmp_path)


def test_a_real_run_continues_from_its_checkpoint_and_is_never_repeated(small, tmp_path, monkeypatch):
    paper = replace(STUDIES["reasoning-raftpp"].designs["gvm_paper"], learning_rate=1e-5)
    study = replace(small, designs=small.designs | {"paper": paper}, baseline="idea", target="tuned")
    monkeypatch.setattr("benchmarks.studies.progress._LONGEST", 2)
    monkeypatch.setattr(Progress, "_tuned_target", lambda _: 1.0)
    for _ in range(2):
        progress = complete(study, tmp_path / "records.jsonl", tmp_path)
    (first,), (longer,) = progress.runs["idea"], progress.longest["idea"]
    assert len((tmp_path / "records.jsonl").read_text().splitlines()) == 4
    assert [point[:2] for point in longer.curve] == [(0, 0), (1, 8), (2, 16)]
    (paper,) = progress.longest["paper"]
    assert [point[:2] for point in paper.curve] == [(0, 0), (1, 128), (2, 256)], "its pilots count"
    assert paper.curve[0] == first.curve[0]
    assert len(list(tmp_path.glob("runs/small/*/evaluations/000000.json"))) == 1
    assert (longer.curve[:2], longer.accounting) == (first.curve, "shared_prefixes")
    assert min(first.final["greedy"], first.final["pass@2"]) > 0
    assert list(tmp_path.glob("runs/small/*/checkpoints/iteration-000002/predictor-outline*"))
    (tmp_path / "none/train.jsonl").write_text("{}")
    with pytest.raises(ValueError, match="did not start from the data and model"):
        complete(replace(study, seeds=[0, 1]), tmp_path / "records.jsonl", tmp_path)
