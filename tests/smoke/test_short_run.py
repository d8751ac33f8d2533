"""The output and artifacts of a short run of the recommended job."""

import json
import re
from collections import Counter, defaultdict

import pyarrow.dataset as ds
import pytest
from advised_displays import check_displays
from real_runs import check_final_checkpoint, check_records, ledger, metrics, processes_of


def test_the_terminal_and_the_log_follow_the_run(run) -> None:
    assert re.search(r"optimiser steps .* in 4 iterations", run.output)
    assert re.search(r"live page: http://127\.0\.0\.1:\d+/#token=", run.output)
    assert re.search(r"iteration +4/4 .* cut off ", run.output)
    assert re.search(r"iteration +4/4 ", (run.run_dir / "logs/learner-0.log").read_text())


def test_records_plans_and_ledger_count_the_same_samples(run) -> None:
    check_records(run.run_dir, iterations=run.num_iterations)


def test_one_prompt_in_eight_gets_a_group_of_four(run) -> None:
    for iteration in range(1, run.num_iterations + 1):
        plan = json.loads((run.run_dir / f"plans/{iteration:06}.json").read_text())
        assert Counter(plan["sample_sizes"]) == {0: 112, 4: 16}
    assert len(set(plan["accept_rates"])) > 1, "earlier results tell the prompts apart"


def test_the_groups_with_a_gradient_are_those_with_both_verdicts(run) -> None:
    verdicts = defaultdict(set)
    for row in ds.dataset(sorted((run.run_dir / "samples").glob("*.parquet"))).to_table().to_pylist():
        verdicts[row["iteration"], row["prompt_id"]].add(row["outcome"])
    mixed = Counter(iteration for (iteration, _), seen in verdicts.items() if seen >= {"accepted", "rejected"})
    assert [line["num_with_gradient"] for line in metrics(run.run_dir)[1:]] == [mixed[at] for at in (1, 2, 3, 4)]


def test_the_estimates_for_random_groups_begin_with_a_random_choice(run) -> None:
    first, *later = metrics(run.run_dir)[1:]
    for name in ("reward_mean", "zero_gradient_fraction"):
        assert first[f"{name}_uniform"] == pytest.approx(first[name], abs=1e-6)
        assert all(0 <= line[f"{name}_uniform"] <= 1 for line in later)
    assert f"reward {later[-1]['reward_mean_uniform']:.3f}" in run.output


def test_the_displays_are_those_of_the_recommended_job(run) -> None:
    plots = {path.stem for path in (run.run_dir / "plots").iterdir()}
    assert {"groups_with_gradient", "prompts_sampled", "reward_histogram"} <= plots
    assert "kl" not in plots
    assert max(abs(line["kl"] or 0) for line in metrics(run.run_dir)[1:]) < 1e-6
    assert "hidden states" not in run.output, "the allocator's decisions are in the log"


def test_no_display_is_empty_or_describes_the_run_as_a_loss(run) -> None:
    check_displays(run)


def test_the_final_checkpoint_is_a_hugging_face_folder_that_answers(run) -> None:
    check_final_checkpoint(run.run_dir)


def test_every_sample_in_the_ledger_is_saved_with_its_prompt_estimates(run) -> None:
    files = sorted((run.run_dir / "samples").glob("*.parquet"))
    assert len(files) == run.num_iterations
    rows = ds.dataset(files).to_table().to_pylist()
    counted = ledger(run.run_dir)
    assert len(rows) == counted["numPilot"] + counted["numMain"]
    assert sum(row["num_tokens"] for row in rows) == counted["numTokens"]
    assert {row["iteration"] for row in rows} == set(range(1, run.num_iterations + 1))
    for row in rows:
        assert 0 < row["accept_rate"] < 1
        assert row["grad_norm"] is None  # gvm_auto measures no gradients
        assert row["sample_size"] >= 1
    newest = json.loads((run.run_dir / "latest_samples.json").read_text())
    assert newest["iteration"] == run.num_iterations
    assert 0 < len(newest["samples"]) <= 48


def test_run_leaves_a_report_and_tensorboard_events_but_no_process(run) -> None:
    assert (run.run_dir / "report.html").stat().st_size > 10_000
    assert list((run.run_dir / "tensorboard").glob("events.out.tfevents.*"))
    assert processes_of(run.run_dir) == []
