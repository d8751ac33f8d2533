"""Groups of runs against a baseline, on run directories whose curves are known; the page and its pictures."""

import json
import math
import re
from pathlib import Path
from typing import Any

import numpy as np
import pytest
import yaml
from cluster_in_memory import new_job

from gvm_api.status import JobStatus
from gvm_cli.compare.comparison import ITERATIONS, Comparison, compare_groups, overlay, pairs
from gvm_cli.compare.costs import from_totals
from gvm_cli.compare.groups import Group, read_groups
from gvm_cli.compare.page import comparison_plots, render
from gvm_cli.compare.tables import caption, coarse_remarks, remarks, result_table, run_table
from gvm_cli.compare.verdicts import times, verdicts
from gvm_cli.records.figures import total_samples, total_tokens

Curve = list[tuple[float, float]]
"""(generated tokens, accuracy) of each evaluation; one every two iterations."""


def write_run(run_dir: Path, curve: Curve, *, policy: str, seed: int, phase: str = "Succeeded") -> Path:
    job = new_job(
        "sums",
        model={"path": "a<b>"},
        algorithm={"seed": seed, "maxIterations": 8},
        allocation={"policy": policy, "samplesPerPrompt": 8},
    )
    lines: list[dict[str, Any]] = [
        {
            "iteration": 2 * i,
            "step": 8 * i,
            "samples_total": 64 * i,
            "tokens_total": tokens,
            "eval": {"held-out": {"accuracy": accuracy, "num_prompts": 100}},
        }
        for i, (tokens, accuracy) in enumerate(curve)
    ]
    run_dir.mkdir(parents=True)
    (run_dir / "job.yaml").write_text(yaml.safe_dump(job))
    (run_dir / "status.json").write_text(JobStatus(phase=phase).model_dump_json())
    (run_dir / "metrics.jsonl").write_text("".join(json.dumps(line) + "\n" for line in lines))
    return run_dir


def groups_of(folder: Path, **curves: list[Curve]) -> tuple[Group, ...]:
    """A group a policy; the first curve has seed 0, the next seed 1, …"""
    given = [
        str(write_run(folder / f"{policy}-{seed}", curve, policy=policy, seed=seed))
        for policy, each in curves.items()
        for seed, curve in enumerate(each)
    ]
    return read_groups(given)


def rising(to: float, tokens: float = 4000.0, share: float = 1.0) -> Curve:
    """From .2 to an accuracy, reached after a share of the tokens."""
    steps = np.linspace(0, tokens, 5)
    return [(float(t), float(np.interp(t, [0, share * tokens], [0.2, to]))) for t in steps]


@pytest.fixture
def twice_as_fast(tmp_path: Path) -> tuple[Group, ...]:
    uniform = [rising(0.6), rising(0.62), rising(0.58)]
    return groups_of(tmp_path, uniform=uniform, gvm=[rising(0.6, share=0.5), rising(0.61, share=0.5), rising(0.6)])


@pytest.mark.parametrize("damaged", ["uniform", "gvm"])
def test_a_run_that_lost_its_first_evaluations_is_neither_faster_nor_slower(tmp_path: Path, damaged: str) -> None:
    groups_of(tmp_path, uniform=[rising(0.8, share=0.25)], gvm=[rising(0.8, share=0.25)])
    metrics = tmp_path / f"{damaged}-0/metrics.jsonl"
    metrics.write_text("".join(metrics.read_text().splitlines(keepends=True)[3:]))
    _, gvm = compare_groups(read_groups([str(tmp_path / "uniform-0"), str(tmp_path / "gvm-0")]), None).results
    assert gvm.ratio is not None
    assert math.isnan(gvm.ratio.estimate), "both had stopped rising by the first evaluation that they share"


def test_curves_are_compared_where_the_cheapest_run_ends(tmp_path: Path) -> None:
    groups = groups_of(tmp_path, uniform=[rising(0.6), rising(0.8)], gvm=[rising(0.6, tokens=3000)])
    shown = overlay(groups, from_totals(total_tokens))
    assert (shown.x[0], shown.x[-1]) == (0, 3000)
    np.testing.assert_allclose(shown.curves[0][:, -1], [0.2 + 0.75 * 0.4, 0.2 + 0.75 * 0.6])
    np.testing.assert_allclose(shown.curves[1][:, -1], [0.6])
    assert len(shown.points[0][0]) == 10
    assert overlay(groups, from_totals(total_samples)).x[-1] == 256
    assert overlay(groups, ITERATIONS).x[-1] == 8
    comparison = compare_groups(groups)
    assert (comparison.limit, comparison.baseline, comparison.evaluation_set) == (3000, "uniform", "held-out")
    assert comparison.best == pytest.approx(0.575)


def test_runs_with_evaluations_at_other_iterations_are_compared_between_them(tmp_path: Path) -> None:
    dense: Curve = [(0, 0.2), (1000, 0.3), (2000, 0.4), (4000, 0.6)]
    groups = groups_of(tmp_path, uniform=[[(0, 0.2), (4000, 0.6)]], gvm=[dense])
    np.testing.assert_allclose(*overlay(groups, from_totals(total_tokens)).curves, atol=1e-12)


def test_a_baseline_that_stops_improving_is_not_charged_for_the_rest_of_its_run(tmp_path: Path) -> None:
    uniform: list[Curve] = [[(0, 0.2), (peak, 0.6), (3000, 0.5), (4000, 0.6)] for peak in (1800, 2200)]
    base, gvm = compare_groups(groups_of(tmp_path, uniform=uniform, gvm=[rising(0.6, share=0.25)] * 2)).results
    assert (base.cost_to_best, gvm.cost_to_best) == (2000, 1000)
    assert gvm.ratio is not None
    assert (gvm.ratio.smallest, gvm.ratio.estimate, gvm.ratio.largest) == pytest.approx((1.8, 2, 2.2))


def test_group_with_an_unfinished_run_is_truncated_to_that_run(tmp_path: Path) -> None:
    comparison = compare_groups(groups_of(tmp_path, uniform=[rising(0.6), rising(0.6)[:3]], gvm=[rising(1.0)] * 2))
    assert comparison.best == pytest.approx(0.4)
    assert [result.cost_to_best for result in comparison.results] == pytest.approx([2000, 1000])


def test_a_run_that_needs_more_iterations_for_the_same_tokens_counts_to_its_end(tmp_path: Path) -> None:
    groups = groups_of(tmp_path, uniform=[rising(0.58)] * 2, gvm=[rising(0.6), rising(0.6)[::2]])
    assert compare_groups(groups).results[1].cost_to_best == pytest.approx(3800)


def test_the_table_has_accuracy_difference_and_tokens_with_their_intervals(twice_as_fast: tuple[Group, ...]) -> None:
    comparison = compare_groups(twice_as_fast)
    header, uniform, gvm = result_table(comparison)
    assert header == (
        "group",
        "policy",
        "seeds",
        "accuracy at 4,000 tokens",
        "difference from uniform",
        "tokens to 60.0%",
        "fewer tokens",
    )
    # sd .02, t(2) 4.303: ± 4.303·.02/√3; paired differences 0, −.01, .02
    assert uniform == ("uniform", "uniform", "3", "60.0% ± 5.0", "baseline", "~4,000", "–")
    assert gvm[:5] == ("gvm", "gvm", "3", "60.3% ± 1.4", "+0.3 points (-3.5 to +4.1)")
    # The mean of gvm's three curves is at .6 where .4035 + .2 x/4000 = .6 …
    assert float(gvm[5].removeprefix("~").replace(",", "")) == pytest.approx(3900, abs=2)
    # … but seed 1's own best, .62, is not reached, seed 2's after 3,800 of 4,000 tokens
    assert re.fullmatch(r"1\.03x \(none to 2\.00\) \[none to 2\.00\]", gvm[6])
    assert "Accuracy on held-out." in caption(comparison)
    assert caption(comparison).endswith("None: not within 4,000 tokens.")


def test_interpolated_accuracy_is_marked_wherever_it_is_shown(tmp_path: Path) -> None:
    groups = groups_of(tmp_path, uniform=[[(0, 0.5), (14_000, 0.78)]], gvm=[[(0, 0.5), (28_000, 0.9)]])
    comparison = compare_groups(groups)
    _, uniform, gvm = result_table(comparison)
    assert (uniform[3], gvm[3], gvm[4]) == ("78.0%", "~70.0%", "about -8.0 points")
    assert [row[4] for row in run_table(groups, comparison)[1:]] == ["78.0%", "~70.0%"]
    assert "is behind uniform: -8.0 points (interpolated)" in verdicts(comparison)[0]
    assert "marks what is interpolated" in caption(comparison)
    (remark,) = coarse_remarks(groups, comparison)
    assert remark.startswith(f"{groups[1].runs[0].directory} was not evaluated between 0 and 28,000 tokens.")
    assert result_table(compare_groups(groups, "gvm"))[1][3:5] == ("78.0%", "about +8.0 points")


def test_verdict_claims_only_what_its_interval_supports(tmp_path: Path) -> None:
    uniform = [rising(0.60), rising(0.62), rising(0.58)]
    cases: dict[str, tuple[list[Curve], str]] = {
        "same": ([rising(0.61), rising(0.60), rising(0.60)], "gvm and uniform cannot be told apart: +0.3 points"),
        "better": (
            [rising(0.65), rising(0.67), rising(0.632)],
            "gvm is more accurate than uniform: +5.1 points, 95% interval +4.8 to +5.4 (3 pairs of seeds)",
        ),
        "worse": ([rising(0.5), rising(0.51), rising(0.5)], "gvm is less accurate than uniform: -9.7 points"),
        "once": ([rising(0.9)], "is ahead of uniform: +30.0 points, but one seed does not show how much that varies"),
    }
    for name, (gvm, said) in cases.items():
        accuracy, _ = verdicts(compare_groups(groups_of(tmp_path / name, uniform=uniform, gvm=gvm)))
        assert accuracy.startswith("At 4,000 generated tokens ")
        assert said in accuracy


def test_runs_that_were_all_averaged_are_said_to_be(tmp_path: Path) -> None:
    (verdict,) = verdicts(compare_groups(groups_of(tmp_path, gvm=[rising(0.6), rising(0.9)])))
    assert verdict.startswith("These 2 runs repeat one experiment with different seeds, so they were averaged.")


def test_token_ratio_is_significant_only_with_five_seeds(tmp_path: Path) -> None:
    def about_tokens(name: str, num_seeds: int, gvm: Curve, spread: float = 0.0) -> str:
        shifts = np.linspace(-spread, spread, num_seeds) if num_seeds > 1 else [0]
        seeds = [[*((round(tokens * (1 + shift)), score) for tokens, score in gvm[:-1]), gvm[-1]] for shift in shifts]
        groups = groups_of(tmp_path / name, uniform=[rising(0.6)] * num_seeds, gvm=seeds)
        return verdicts(compare_groups(groups))[1]

    fast = "gvm reaches uniform's best within 4,000 tokens (60.0%) with 2.00 times fewer tokens"
    few, many = (about_tokens(str(num), num, rising(0.6, share=0.5), spread=0.1) for num in (3, 5))
    assert few == f"{fast} (95% bootstrap interval 1.82 to 2.22); with 3 seeds this interval is too narrow to rely on."
    assert re.fullmatch(rf"{re.escape(fast)} \(95% bootstrap interval 1\.8\d to 2\.1\d\)\.", many)
    assert about_tokens("one", 1, rising(0.6, share=0.5)) == f"{fast}; one seed has no spread."
    assert "the seeds do not differ" in about_tokens("same", 5, rising(0.6))
    assert "within the spread over seeds" in about_tokens(
        "similar", 5, [(0, 0.2), (3000, 0.5), (4000, 0.6), (6000, 0.6)], 0.2
    )
    assert about_tokens("never", 5, rising(0.5)) == ("gvm does not reach uniform's best within 4,000 tokens (60.0%).")
    falling = groups_of(tmp_path / "falling", uniform=[rising(0.1)] * 2, gvm=[rising(0.6)] * 2)
    assert verdicts(compare_groups(falling))[1].startswith("uniform was best at its first evaluation")


def test_runs_that_learn_nothing_save_nothing_even_if_they_were_first_evaluated_late(tmp_path: Path) -> None:
    dear, cheap = ([(start, 0.5), (3000, 0.5), (4000, 0.5)] for start in (2000, 1000))
    comparison = compare_groups(groups_of(tmp_path, uniform=[dear] * 2, gvm=[cheap] * 2))
    assert verdicts(comparison)[1].startswith("uniform was best at its first evaluation")


def test_group_at_target_accuracy_from_the_start_has_no_infinite_ratio(tmp_path: Path) -> None:
    level: Curve = [(0, 0.7), (2000, 0.7), (4000, 0.7)]
    comparison = compare_groups(groups_of(tmp_path, uniform=[rising(0.6)] * 2, gvm=[level] * 2))
    assert verdicts(comparison)[1].startswith("gvm is at uniform's best within 4,000 tokens (60.0%) from the start")
    assert result_table(comparison)[2][-2:] == ("from the start", "from the start")
    assert "inf" not in str(result_table(comparison))
    mixed = compare_groups(groups_of(tmp_path / "mixed", uniform=[rising(0.6)] * 3, gvm=[level, *[rising(0.5)] * 2]))
    assert "none to from the start" in result_table(mixed)[2][-1]


def test_verdict_explains_an_interval_that_is_undefined_for_some_seed_resamples(tmp_path: Path) -> None:
    uniform = [rising(0.1), rising(0.9), rising(0.9)]  # drawn thrice, the first is best before training
    comparison = compare_groups(groups_of(tmp_path, uniform=uniform, gvm=[rising(0.9, share=0.5)] * 3))
    assert verdicts(comparison)[1].endswith(
        "; there is no interval, because for some draws of the seeds uniform was best at its first evaluation."
    )


def test_further_evaluation_sets_are_named_as_not_compared(tmp_path: Path) -> None:
    groups = groups_of(tmp_path, uniform=[rising(0.6)] * 3, gvm=[rising(0.7)] * 3)
    assert not any("alone" in each for each in remarks(groups, 0.1))
    file = groups[0].runs[0].directory / "metrics.jsonl"
    file.write_text(file.read_text().replace('"num_prompts": 100}}', '"num_prompts": 100}, "hard": {"accuracy": 0.1}}'))
    groups = read_groups([str(run.directory) for group in groups for run in group.runs])
    assert remarks(groups, 0.1) == ["Compared on held-out only, not on hard."]
    file.write_text(
        file.read_text().replace('"hard": {"accuracy": 0.1}', '"hard": {"accuracy": 0.1}, "new": {"accuracy": 0.2}')
    )
    groups = read_groups([str(run.directory) for group in groups for run in group.runs])
    assert remarks(groups, 0.1) == ["Compared on held-out only, not on hard, new."]


def test_runs_are_paired_by_seed_where_both_have_the_same(tmp_path: Path) -> None:
    def group(name: str, *seeds: int) -> Group:
        runs = [write_run(tmp_path / name / str(s), rising(0.6), policy="gvm", seed=s) for s in seeds]
        return read_groups([str(run) for run in runs])[0]

    base = group("base", 0, 1, 2)
    assert pairs(group("same", 2, 0, 1), base) == [(0, 2), (1, 0), (2, 1)]
    for name, seeds in (("more", (0, 1, 2, 3)), ("fewer", (2, 1)), ("other", (0, 1, 7))):
        assert pairs(group(name, *seeds), base) == [], "pairing would leave runs out"
    assert pairs(group("single", 0), base) == []


def test_unpaired_seeds_use_all_runs_and_show_no_per_pair_range(tmp_path: Path) -> None:
    uniform = [rising(0.60), rising(0.62), rising(0.58)]
    groups = groups_of(tmp_path, uniform=uniform, gvm=[rising(0.64), rising(0.66), rising(0.62), rising(0.76)])
    comparison = compare_groups(groups)
    gvm = comparison.results[1]
    assert gvm.difference is not None
    assert gvm.ratio is not None
    assert gvm.difference.mean == pytest.approx(0.07), "the fourth seed counts"
    assert gvm.difference.mean == pytest.approx(gvm.accuracy.mean - comparison.results[0].accuracy.mean)
    assert gvm.ratio.estimate == pytest.approx(4000 / gvm.cost_to_best)
    assert math.isnan(gvm.ratio.smallest)
    assert "[" not in result_table(comparison)[2][-1]
    assert "seeds not paired" in verdicts(comparison)[0]


def test_the_baseline_is_uniform_or_the_first_or_as_asked(tmp_path: Path) -> None:
    groups = groups_of(tmp_path, gvm=[rising(0.6)], uniform=[rising(0.5)])
    assert compare_groups(groups).baseline == "uniform"
    assert compare_groups(groups, "gvm").baseline == "gvm"
    assert compare_groups(groups[:1]).baseline == "gvm"
    with pytest.raises(ValueError, match=r"--baseline 'x': is not one of the groups; choose one of gvm, uniform"):
        compare_groups(groups, "x")


def test_remarks_cover_few_seeds_unfinished_runs_and_unequal_tokens(tmp_path: Path) -> None:
    write_run(tmp_path / "g", rising(0.6, tokens=4760), policy="gvm", seed=0, phase="Running")
    short = write_run(tmp_path / "u", rising(0.6)[:4], policy="uniform", seed=0, phase="Running")
    groups = read_groups([str(tmp_path / "g"), str(short)])
    text = remarks(groups, 0.1)
    assert text == [
        "Fewer than three seeds for gvm, uniform, so the effect of the seed is not known.",
        "Generated tokens differ by 19% at the last shared iteration (gvm 3,570, uniform 3,000 on average). "
        "Results by tokens therefore compare different numbers of updates, "
        "and results by iterations different numbers of tokens.",
        f"{short} has not finished (Running, iteration 6 of 8).",
    ]
    assert not any("tokens differ" in each for each in remarks(groups, 0.2))


def test_a_failed_run_that_shortens_the_comparison_is_named(tmp_path: Path) -> None:
    groups = groups_of(tmp_path, uniform=[rising(0.6)] * 3, gvm=[rising(0.7)] * 2)
    short = write_run(tmp_path / "short", rising(0.7)[:4], policy="gvm", seed=2, phase="Failed")
    groups = read_groups([*(str(run.directory) for group in groups for run in group.runs), str(short)])
    assert remarks(groups, 9.0) == [f"{short} failed at iteration 6 of 8, and no run is compared beyond its tokens."]


def test_run_without_a_status_is_not_reported_as_pending(tmp_path: Path) -> None:
    groups = groups_of(tmp_path, uniform=[rising(0.6)] * 3, gvm=[rising(0.7), rising(0.7), rising(0.7)[:4]])
    for run in (run for group in groups for run in group.runs):
        (run.directory / "status.json").unlink()
    groups = read_groups([str(run.directory) for group in groups for run in group.runs])
    assert remarks(groups, 9.0) == [
        f"{tmp_path / 'gvm-2'} is recorded up to iteration 6 of 8; whether it is still running is unknown."
    ]


def test_runs_without_a_common_evaluation_are_refused(tmp_path: Path) -> None:
    none = write_run(tmp_path / "none", [], policy="uniform", seed=0)
    (none / "metrics.jsonl").write_text('{"iteration": 1, "eval": null}\n')
    gvm = write_run(tmp_path / "gvm", rising(0.6), policy="gvm", seed=0)
    with pytest.raises(
        ValueError, match=r"have no evaluation in common; wait for the first one, and use the same spec\.evaluation"
    ):
        compare_groups(read_groups([str(none), str(gvm)]))
    late = write_run(tmp_path / "late", [(9000, 0.5), (9900, 0.6)], policy="uniform", seed=0)
    with pytest.raises(ValueError, match="no range of cost in common"):
        compare_groups(read_groups([str(late), str(gvm)]))


def test_runs_that_were_evaluated_before_training_only_have_a_table(tmp_path: Path) -> None:
    groups = groups_of(tmp_path, uniform=[[(0, 0.2)]], gvm=[[(0, 0.3)]])
    comparison = compare_groups(groups)
    assert [row[3] for row in result_table(comparison)[1:]] == ["20.0%", "30.0%"]
    assert len(comparison_plots(groups, comparison)) == 3


def page_of(groups: tuple[Group, ...]) -> tuple[Comparison, str]:
    comparison = compare_groups(groups)
    return comparison, render(groups, comparison, comparison_plots(groups, comparison), ["a remark <b>"], [])


def test_the_page_has_verdict_remarks_three_plots_runs_and_the_method(twice_as_fast: tuple[Group, ...]) -> None:
    comparison, html = page_of(twice_as_fast)
    assert html.count("<svg") == 3
    assert "<h1>Comparison of uniform and gvm</h1>" in html
    for text in (*verdicts(comparison), "a remark <b>", "model a<b>"):
        assert text.replace("'", "&#x27;").replace("<", "&lt;").replace(">", "&gt;") in html
    assert "95% Student-t interval (scipy.stats)" in html
    rows = run_table(twice_as_fast, comparison)
    assert [row[1:6] for row in rows[1:3]] == [
        ("uniform", "uniform", "0", "60.0%", "60.0%"),
        ("uniform", "uniform", "1", "62.0%", "62.0%"),
    ]
    assert len(rows) == 7
    assert not re.search(r"(src|href)=\"[^#]|url\((?!#)|@import|<script|<link", html)


def test_a_band_is_drawn_for_groups_with_three_seeds(tmp_path: Path) -> None:
    for num_seeds, num_bands in ((2, 0), (3, 1)):
        curves = {"uniform": [rising(0.6)], "gvm": [rising(0.6), rising(0.7), rising(0.65)][:num_seeds]}
        _, html = page_of(groups_of(tmp_path / str(num_seeds), **curves))
        svg = html[html.index("<svg") : html.index("</svg>")]
        assert len(re.findall(r"opacity: 0\.16", svg)) == num_bands


def test_single_seed_intervals_are_nan_but_nan_is_never_shown(tmp_path: Path) -> None:
    comparison = compare_groups(groups_of(tmp_path, uniform=[rising(0.6)], gvm=[rising(0.7)]))
    result = comparison.results[1]
    assert result.difference is not None
    assert result.ratio is not None
    assert math.isnan(result.accuracy.half)
    assert math.isnan(result.difference.half)
    assert math.isnan(result.ratio.low)
    assert "nan" not in str(result_table(comparison))


def ending_at(*accuracies: float) -> list[Curve]:
    return [[(0, 0.0), (1000, accuracy)] for accuracy in accuracies]


@pytest.mark.parametrize(
    ("uniform", "gvm", "cells", "verdict"),
    [
        (
            (0.4, 0.6),
            (0.7, 0.5),
            ("60.0% [70.0 and 50.0]", "+10.0 points [+30.0 and -10.0]", "1.20x [none and 1.75]"),
            "(pairs of seeds: +30.0 and -10.0), but two seeds give no interval",
        ),
        (
            (0.4, 0.4),
            (0.5, 0.5),
            ("50.0% [50.0 and 50.0]", "+10.0 points [+10.0 and +10.0]", "1.25x [1.25 and 1.25]"),
            "two seeds give no interval",
        ),
        (
            (0.4, 0.41, 0.42),
            (0.5, 0.7),
            ("60.0% [50.0 and 70.0]", "+19.0 points", "1.46x"),
            "(uniform: 40.0, 41.0 and 42.0; gvm: 50.0 and 70.0), but two seeds",
        ),
        (
            (0.4, 0.4, 0.4),
            (0.5, 0.5, 0.5),
            ("50.0% [50.0, 50.0 and 50.0]", "+10.0 points [+10.0, +10.0 and +10.0]", "1.25x"),
            "too little for an interval",
        ),
    ],
)
def test_the_seeds_values_stand_in_for_an_interval_that_would_mislead(uniform, gvm, cells, verdict, tmp_path) -> None:
    comparison = compare_groups(groups_of(tmp_path, uniform=ending_at(*uniform), gvm=ending_at(*gvm)))

    row = result_table(comparison)[2]

    assert (row[3], row[4], row[6]) == cells
    assert verdict in verdicts(comparison)[0]
    assert "95%" not in "".join(verdicts(comparison))


def test_no_interval_of_three_seeds_is_wider_than_the_scale(tmp_path) -> None:
    comparison = compare_groups(groups_of(tmp_path, uniform=ending_at(0.4, 0.5, 0.6), gvm=ending_at(0.9, 0.5, 0.1)))

    assert [row[3] for row in result_table(comparison)[1:]] == ["50.0% ± 24.8", "50.0% [90.0, 50.0 and 10.0]"]


def test_a_ratio_that_rounds_to_one_is_neither_fewer_nor_more() -> None:
    assert [times(1.004), times(0.996), times(1.01)] == ["about as many", "about as many", "1.01 times fewer"]
