"""The report on hand-written run directories: complete, unfinished, truncated, and from earlier releases."""

import json
import math
import re
from collections import defaultdict
from dataclasses import astuple, replace
from html import unescape
from importlib.metadata import version
from pathlib import Path
from typing import Any

import numpy as np
import numpy.typing as npt
import pyarrow as pa
import pyarrow.parquet as pq
import pytest
import yaml
from cluster_in_memory import new_job
from earlier_releases import ARCHIVES, release_of, unpack

from gvm_api.iteration import EvaluationScore, IterationRecord
from gvm_api.load import validate_job
from gvm_api.paths import with_value
from gvm_api.status import JobStatus
from gvm_cli.records.figures import duration
from gvm_cli.records.run import Run, read_run
from gvm_cli.report.command import write_report
from gvm_cli.report.cost import cost_table, problem_table
from gvm_cli.report.page import render
from gvm_cli.report.plots import section_plots
from gvm_cli.report.samples import newest_rewards, newest_samples, pick_varied_samples
from gvm_cli.report.summary import accuracy_table, headline, tiles
from gvm_runs.directory import RunDirectory
from gvm_runs.display.before_and_after import before_and_after
from gvm_runs.display.curves import ChartData
from gvm_runs.figures.intervals import accuracy_estimate, score_estimate

FloatArray = npt.NDArray[np.float64]

PROMPTS, PER_PROMPT = 16, 8


def job(policy: str = "gvm_paper", seed: int = 0, **changes: dict[str, Any]) -> dict[str, Any]:
    spec: dict[str, Any] = {
        "model": {"path": "a<b>"},
        "dataset": {"path": "train.jsonl"},
        "algorithm": {"maxIterations": 6, "promptsPerIteration": PROMPTS, "seed": seed},
        "allocation": {"policy": policy, "samplesPerPrompt": PER_PROMPT},
        "rollout": {"env": [{"name": "HF_TOKEN", "value": "hf_secret"}]},
        "evaluation": {"everyIterations": 2, "datasets": [{"name": "held-out", "path": "eval.jsonl"}]},
    }
    if policy == "gvm_paper":
        spec["allocation"]["schedule"] = "two_stage"
    for part, values in changes.items():
        spec[part] = {**spec.get(part, {}), **values}
    return new_job("sums", **spec)


def evaluation(accuracy: float) -> dict[str, Any]:
    return {"held-out": {"accuracy": accuracy, "num_prompts": 100, "samples": 1}}


def line(iteration: int, accuracy: float | None = None, **changes: Any) -> dict[str, Any]:
    """128 samples an iteration, 48 of them the pilot's; predicted variance 0.6 of uniform's, realised 0.8."""
    seconds = {"pilot": 1.0, "grad_norms": 0.5, "plan": 0.1, "main": 2.0, "train": 3.0, "sync": 0.4, "total": 8.0}
    return {
        "iteration": iteration,
        "elapsed_seconds": 8.0 * iteration,
        "reward_mean": 0.1 * iteration,
        "accept_rate": 0.1 * iteration,
        "zero_gradient_fraction": 0.5 - 0.05 * iteration,
        "num_samples_pilot": 48,
        "num_samples_main": 80,
        "num_timeouts": 1,
        "num_errors": 0,
        "tokens_generated_pilot": 300,
        "tokens_generated_main": 700,
        "tokens_prompt": 160,
        "samples_total": 128 * iteration,
        "tokens_total": 1000 * iteration,
        "predicted_variance": 0.6,
        "predicted_variance_uniform": 1.0,
        "realised_variance": 1.6 if iteration > 1 else None,
        "realised_variance_uniform": 2.0 if iteration > 1 else None,
        "seconds": seconds,
        "eval": None if accuracy is None else evaluation(accuracy),
        **changes,
    }


def before_training(accuracy: float) -> dict[str, Any]:
    nothing = dict.fromkeys(line(1))
    return {**nothing, "iteration": 0, "elapsed_seconds": 1.5, "seconds": {}, "eval": evaluation(accuracy)}


def plan(iteration: int) -> dict[str, Any]:
    return {
        "prompt_ids": [str(i) for i in range(PROMPTS)],
        "pilot_sizes": [3] * PROMPTS,
        "sample_sizes": [1, 9] * (PROMPTS // 2),
        "accept_rates": [0.9, 0.1] * (PROMPTS // 2),
        "grad_norms": [1.0, None] * (PROMPTS // 2),
        "predicted_variance": 0.6,
        "predicted_variance_uniform": 1.0,
    }


def write_run(
    run_dir: Path,
    lines: list[dict[str, Any]],
    *,
    manifest: dict[str, Any] | None = None,
    phase: str = "Succeeded",
    torn: str = "",
) -> Path:
    (run_dir / "plans").mkdir(parents=True)
    (run_dir / "job.yaml").write_text(yaml.safe_dump(manifest or job()))
    (run_dir / "status.json").write_text(JobStatus(phase=phase, message="out of disk").model_dump_json())
    (run_dir / "metrics.jsonl").write_text("".join(json.dumps(each) + "\n" for each in lines) + torn)
    for iteration in (each["iteration"] for each in lines if each["iteration"]):
        (run_dir / "plans" / f"{iteration:06}.json").write_text(json.dumps(plan(iteration)))
    return run_dir


WHOLE = [before_training(0.1), line(1), line(2, 0.3), line(3), line(4, 0.5), line(5), line(6, 0.4)]


TODAY = {
    "step": 4,
    "loss": -0.5,
    "grad_norm": 0.1,
    "learning_rate": 1e-6,
    "kl": 0.001,
    "reference_kl": 0.002,
    "entropy": 0.3,
    "clip_fraction": 0.01,
    "truncated_fraction": 0.25,
    "response_tokens_mean": 40.0,
    "sample_size_gini": 0.4,
    "tokens_per_second": 250.0,
    "num_prompts_dropped": 3,
    "tokens_prompt_pilot": 100,
    "tokens_prompt_main": 160,
    "idle_rollout": 0.5,
    "idle_learner": 0.25,
    "num_retries_rollout": 2,
    "num_retries_allocator": 0,
    "sync_seconds": 0.4,
}
"""What lines have besides, since the first version."""
PLOTS = [
    "accuracy_by_iteration",
    "cut_off_and_clipped",
    "entropy",
    "gradient_norm",
    "gradient_variance",
    "idle_time",
    "kl",
    "loss",
    "response_length",
    "reward",
    "reward_histogram",
    "stage_times",
    "throughput",
]


def sample(prompt: str, outcome: str, rate: float | None, **changes: Any) -> dict[str, Any]:
    return {
        "prompt_id": prompt,
        "prompt": f"<script>{prompt}</script>",
        "answer": "42",
        "completion": "\x1b[31m6 & 7\n= 42",
        "outcome": outcome,
        "reward": {"accepted": 1.0, "rejected": 0.0}.get(outcome),
        "stage": "main",
        "num_tokens": 12,
        "finish_reason": "stop",
        "accept_rate": rate,
        "grad_norm": None,
        "sample_size": 8,
        "policy_version": 5,
        **changes,
    }


@pytest.fixture(scope="module")
def whole(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The directory of a run of today with its report."""
    lines = [each | TODAY if each["iteration"] else each for each in WHOLE]
    manifest = job("gvm_paper", allocation={"schedule": "two_stage"})
    run_dir = write_run(tmp_path_factory.mktemp("whole") / "run", lines, manifest=manifest)
    samples = [sample("7", "accepted", 0.5), sample("8", "rejected", 0.1), sample("9", "timeout", None)]
    (run_dir / "latest_samples.json").write_text(
        json.dumps({"iteration": 6, "samples": samples, "reward_histogram": [["0", 9], ["1", 4]]})
    )
    write_report(run_dir)
    return run_dir


@pytest.fixture
def run(tmp_path: Path) -> Run:
    """A run as earlier versions recorded it."""
    return read_run(write_run(tmp_path / "run", WHOLE))


def text_of(run: Run) -> str:
    """The page without its plots, which take seconds to draw."""
    return render(run, defaultdict(list), [], arguments="")


def html_of(run_dir: Path) -> str:
    return (run_dir / "report.html").read_text(encoding="utf-8")


def test_the_report_is_one_file_that_needs_no_other(whole: Path) -> None:
    html = html_of(whole)
    assert html.count("<svg") == html.count("</svg>") == len(PLOTS)
    assert not re.search(r"(src|href)=\"[^#]|url\((?!#)|@import|<script|<link|<metadata", html)
    assert "prefers-color-scheme: dark" in html
    assert "@media print" in html
    assert 'name="viewport"' in html
    assert len(html) < 500_000


def test_every_plot_is_a_picture_as_well(whole: Path) -> None:
    assert sorted(path.name for path in (whole / "plots").iterdir()) == [f"{name}.png" for name in PLOTS]
    for path in (*(whole / "plots").iterdir(), whole / "convergence.png"):
        assert path.read_bytes().startswith(b"\x89PNG"), path


def test_links_lead_to_sections_and_every_section_is_there(whole: Path) -> None:
    html = re.sub(r"<svg.*?</svg>", "", html_of(whole), flags=re.DOTALL)
    links, sections = re.findall(r'href="#([^"]+)"', html), re.findall(r'<section id="([^"]+)"', html)
    assert links == sections
    assert sections[0] == "learning"
    assert len(set(sections)) == 7


def test_every_colour_of_a_plot_follows_light_and_dark_mode(whole: Path) -> None:
    html = html_of(whole)
    svgs = "".join(re.findall(r"<svg.*?</svg>", html, flags=re.DOTALL))
    assert set(re.findall(r"#[0-9a-f]{6}\b(?=[;\"])", svgs)) == set()
    assert {f"{name}:" for name in re.findall(r"var\((--c\w+)\)", svgs)} <= set(re.findall(r"--c\w+:", html))


def test_the_page_can_be_put_elsewhere(tmp_path: Path) -> None:
    run_dir, path = write_run(tmp_path / "run", [before_training(0.1)]), tmp_path / "made" / "there.html"
    assert write_report(run_dir, path) == path
    assert "<svg" in path.read_text()
    assert path.read_text() == write_report(run_dir).read_text(), "and the same run gives the same page"
    assert not list(run_dir.glob(".*.tmp"))


@pytest.mark.usefixtures("no_drawing")
def test_a_place_that_cannot_be_written_is_refused(whole: Path, tmp_path: Path) -> None:
    (tmp_path / "file").write_text("")
    with pytest.raises(ValueError, match=r"there\.html: cannot be written \(.*\); choose another place"):
        write_report(whole, tmp_path / "file" / "there.html")


def test_the_summary_counts_the_pilot(run: Run) -> None:
    compared, change = before_and_after(RunDirectory(run.directory), run.lines), "+30.0 points (+18.2 to +40.9)"
    assert headline(run, compared) == (
        "Accuracy on held-out went from 10.0% to 40.0% in 6 iterations, 768 samples and 48.0 s. "
        f"That is {change}, an improvement, measured on 100 prompts."
    )
    before, after = "10.0% (5.3 to 17.6)", "40.0% (30.9 to 49.8)"  # Agresti and Coull
    assert accuracy_table(run, compared)[1] == ("held-out", before, after, change, "50.0%", "4", "100", "1")
    assert tiles(run, compared)[0] == (
        "accuracy, held-out",
        "10.0% → 40.0%",
        f"{change}, an improvement, measured on 100 prompts",
    )
    assert [tile[:2] for tile in tiles(run)[1:]] == [("reward", "0.1 → 0.6"), ("wall time", "48.0 s")]


@pytest.mark.usefixtures("no_drawing")
def test_report_does_not_claim_an_initial_evaluation_that_did_not_run(tmp_path: Path) -> None:
    lines = [WHOLE[0] | {"eval": {}}, *WHOLE[1:]]
    run = read_run(write_run(tmp_path, lines, manifest=job(evaluation={"beforeTraining": False})))
    assert [row[1] for row in accuracy_table(run)] == ["after iteration 2", "30.0% (21.9 to 39.6)"]
    assert headline(run).startswith("Accuracy on held-out went from 30.0% after iteration 2 to 40.0% in 6 iterations")
    assert write_plots(tmp_path)


STREAM: dict[str, Any] = {
    "num_samples_pilot": 0,
    "num_samples_main": 128,
    "tokens_generated_pilot": 0,
    "tokens_generated_main": 1000,
    "tokens_prompt_pilot": 0,
    "tokens_prompt_main": 150,
    "realised_variance": None,
    "realised_variance_uniform": None,
    "num_prompts": 256,
    "num_sampled": 64,
    "num_explored": 8,
    "num_replayed": 200,
    "replay_age_mean": 2.5,
    "seconds": {"pilot": 0.0, "grad_norms": 0.0, "main": 3.0, "score": 0.0, "train": 3.0, "total": 6.0},
}
"""What lines have under schedule sequential."""


@pytest.fixture
def streamed(tmp_path: Path) -> Path:
    """The directory of a run that sampled some of its prompts."""
    lines = [each | TODAY | STREAM if each["iteration"] else each for each in WHOLE]
    run_dir = write_run(tmp_path / "run", lines, manifest=job("gvm_auto"))
    for file in (run_dir / "plans").iterdir():
        sizes = {"pilot_sizes": [0] * PROMPTS, "sample_sizes": [0] * 10 + [1] * 4 + [2, 8]}
        file.write_text(json.dumps(plan(int(file.stem)) | sizes))
    return run_dir


@pytest.mark.usefixtures("no_drawing")
def test_report_of_a_run_that_skips_prompts_shows_sampled_prompts_and_no_pilot(streamed: Path) -> None:
    run = read_run(streamed)
    assert ("samples", "768", "without evaluations") in cost_table(run)
    html = write_report(streamed).read_text(encoding="utf-8")
    body = re.sub(r"<style>.*?</style>|<svg.*?</svg>", "", html, flags=re.DOTALL)
    assert "pilot" not in body.partition("How to reproduce</h2>")[0].lower()
    assert "nan" not in re.sub(r"<[^>]*>", " ", body).lower().split()
    assert "variance ratio" not in body.lower()
    written = {path.stem for path in (streamed / "plots").glob("*.png")}
    assert {"prompts_sampled", "replayed_responses"} <= written


def test_the_plot_of_the_variance_can_be_rendered(streamed: Path) -> None:
    measured = {"belief_log_loss": 0.5, "realised_variance": 0.9, "realised_variance_uniform": 1.2}
    lines = [each | (measured if each["iteration"] else {}) for each in map(json.loads, open_lines(streamed))]
    (streamed / "metrics.jsonl").write_text("".join(json.dumps(each) + "\n" for each in lines))
    (streamed / "job.yaml").write_text(yaml.safe_dump(job()))
    run = read_run(streamed)
    drawn = {plot.name: plot.png for plot in section_plots(run, ChartData(run.lines), "allocation")}
    assert "gradient_variance" in drawn
    assert all(png.startswith(b"\x89PNG") for png in drawn.values())


def write_plots(run_dir: Path) -> list[Path]:
    write_report(run_dir)
    return list((run_dir / "plots").glob("*.png"))


def open_lines(run_dir: Path) -> list[str]:
    return (run_dir / "metrics.jsonl").read_text().splitlines()


@pytest.mark.usefixtures("no_drawing")
def test_the_recommended_job_shows_what_its_policy_does_and_no_rounding_noise(tmp_path: Path) -> None:
    selected = TODAY | STREAM | {"num_replayed": 0, "kl": 2e-10, "reference_kl": 0.0}
    lines = [line(iteration, **selected | {"step": iteration}) for iteration in (1, 2, 3)]
    run_dir = write_run(tmp_path / "run", lines, manifest=job("gvm_select", algorithm={"name": "grpo"}))
    written = {path.stem for path in write_plots(run_dir)}
    assert {"groups_with_gradient", "prompts_sampled"} <= written
    assert written.isdisjoint({"gini", "kl"})
    first_screen = html_of(run_dir).partition("</style>")[2].partition("<nav>")[0]
    assert not re.search("gradient|allocation|KL|entropy", first_screen)
    assert "<details><summary>Which prompts were sampled" in html_of(run_dir)


@pytest.mark.usefixtures("no_drawing")
def test_a_uniform_run_has_neither_a_price_nor_bounds(tmp_path: Path) -> None:
    even = {**STREAM, "num_sampled": 256, "num_explored": 0, "num_replayed": 0, "replay_age_mean": None}
    run_dir = write_run(tmp_path / "run", [line(1, **TODAY | even)], manifest=job("uniform"))
    write_report(run_dir)
    written = {path.stem for path in (run_dir / "plots").glob("*.png")}
    assert written.isdisjoint({"prompts_sampled", "replayed_responses"})


def test_the_cost_counts_gpu_hours_where_the_job_asks_for_gpus(tmp_path: Path, run: Run) -> None:
    assert not any("GPU" in row[0] for row in cost_table(run))
    gpus = {"resources": {"limits": {"nvidia.com/gpu": 4}}}
    manifest = job(rollout={"replicas": 2, **gpus}, learner={"processesPerNode": 4, **gpus})
    lines = [line(1, **TODAY), {**line(2, **TODAY), "elapsed_seconds": 5400.0}]
    rows = {row[0]: row[1:] for row in cost_table(read_run(write_run(tmp_path / "gpu", lines, manifest=manifest)))}
    assert rows["GPU-hours, rollout"] == ("12.00", "8 GPUs during the whole run")
    assert rows["GPU-hours, learner"] == ("6.00", "4 GPUs during the whole run")
    assert rows["idle, rollout"][0] == "50%"
    assert rows["wall time"] == ("1 h 30 min", "including repeated iterations")


def test_short_run_on_one_gpu_shows_a_singular_unit_and_nonzero_hours(tmp_path: Path) -> None:
    manifest = job(learner={"resources": {"limits": {"nvidia.com/gpu": 1}}})
    rows = cost_table(read_run(write_run(tmp_path / "gpu", [line(1)], manifest=manifest)))
    assert ("GPU-hours, learner", "less than 0.01", "1 GPU during the whole run") in rows


def test_headline_of_a_run_without_updates_claims_no_gain(tmp_path: Path) -> None:
    nothing = {"step": 0, "accept_rate": 0.0, "truncated_fraction": 0.75, "loss": None}
    run = read_run(write_run(tmp_path / "run", [each | nothing if each["iteration"] else each for each in WHOLE]))
    assert headline(run) == (
        "No update was made; the model is unchanged: none of 768 responses was accepted; 75 % were cut off at "
        "spec.rollout.maxResponseTokens. The run took 6 iterations, 768 samples and 48.0 s."
    )
    assert "differences between evaluations are chance" in text_of(run)


def test_the_interval_of_a_recorded_score_is_that_of_its_prompts() -> None:
    each = [0.0, 0.25, 0.5, 0.5, 1.0] * 20
    score = EvaluationScore(accuracy=0.45, num_prompts=100, standard_error=np.std(each, ddof=1) / 10)
    assert astuple(score_estimate(score)) == pytest.approx(astuple(accuracy_estimate(each)))
    assert score_estimate(EvaluationScore(accuracy=0.45)) is None


def test_the_same_question_is_shown_before_and_after(run: Run) -> None:
    files = RunDirectory(run.directory)
    files.evaluations.mkdir()
    for iteration, outcome in ((0, "rejected"), (6, "accepted")):
        results = {"accuracies": {"7": iteration / 6}, "preview": [sample("7", outcome, 0.5)]}
        files.evaluation_results(iteration).write_text(
            json.dumps({"iteration": iteration, "sets": {"held-out": results}})
        )
    html = render(run, defaultdict(list), [], before_and_after(files, run.lines), arguments="")
    assert re.findall(r"<h3>held-out 7, (.*?) <span.*?>(\w+)", html) == [
        ("before training", "rejected"),
        ("after iteration 6", "accepted"),
    ]
    assert "no measurable change on 1 prompt." in html
    assert "<script>" not in html


def test_idle_shares_are_weighed_by_time_and_missing_ones_left_out(run: Run) -> None:
    lines = (
        IterationRecord(iteration=1, idle_rollout=1.0, seconds={"total": 1.0}),
        IterationRecord(iteration=2, idle_rollout=0.2, seconds={"total": 9.0}),
        IterationRecord(iteration=3, seconds={"total": 90.0}),
    )
    assert [row[:2] for row in cost_table(replace(run, lines=lines)) if "idle" in row[0]] == [("idle, rollout", "28%")]


def test_the_histogram_of_an_earlier_run_counts_all_stored_samples(tmp_path: Path) -> None:
    rows = [sample(str(at), "accepted" if at else "rejected", 0.5) for at in range(5)]
    (tmp_path / "latest_samples.json").write_text(json.dumps({"iteration": 3, "samples": rows[:2]}))
    assert newest_rewards(tmp_path, 3) == []
    (tmp_path / "samples").mkdir()
    pq.write_table(pa.Table.from_pylist(rows), tmp_path / "samples/000003.parquet")
    assert newest_rewards(tmp_path, 3) == [("0", 1), ("1", 4)]


def test_failure_counts_are_distinguished_from_unrecorded_values(whole: Path, run: Run) -> None:
    new, old = ({row[0]: row[1] for row in problem_table(each)} for each in (read_run(whole), run))
    assert new["verifier timeouts"] == "6 (1%)"
    assert new["requests repeated, rollout"] == "12"
    assert new["prompts dropped"] == "3"
    assert old["requests repeated, rollout"] == "not recorded"


def test_samples_of_every_verdict_are_shown_escaped(whole: Path) -> None:
    html = html_of(whole)
    samples = html[html.index('<section id="samples"') :]
    assert "Some training samples of iteration 6" in samples
    assert re.findall(r'<span class="(\w*)">([^<]+)</span>', samples) == [
        ("good", "accepted, reward 1"),
        ("bad", "rejected, reward 0"),
        ("", "timeout"),
    ]
    assert "&lt;script&gt;7&lt;/script&gt;" in samples
    assert "\\x1b[31m6 &amp; 7\n= 42" in samples
    assert "\x1b" not in html


def test_samples_are_chosen_from_hard_to_easy_and_of_every_outcome() -> None:
    rows = [sample(str(i), "accepted" if i % 3 else "rejected", i / 30) for i in range(30)] + [sample("31", "error", 1)]
    chosen = pick_varied_samples(rows)
    assert [(row["outcome"], row["prompt_id"]) for row in chosen] == [
        ("accepted", "1"),
        ("accepted", "29"),
        ("rejected", "0"),
        ("rejected", "12"),
        ("rejected", "27"),
        ("error", "31"),
    ]
    assert pick_varied_samples([]) == []
    assert len(pick_varied_samples([sample("1", "accepted", 0.5)] * 20)) == 1, "one per prompt"


def test_without_a_preview_the_samples_are_those_of_the_last_file(tmp_path: Path) -> None:
    (tmp_path / "samples").mkdir()
    (tmp_path / "latest_samples.json").write_text('{"iteration": 3, "samp')
    assert newest_samples(tmp_path) == ([], 0)
    for iteration in (2, 3):
        table = pa.Table.from_pylist(
            [sample("7", "accepted", 0.5, completion=f"of {iteration}") | {"iteration": iteration}]
        )
        pq.write_table(table, tmp_path / "samples" / f"{iteration:06}.parquet")
    ((row,), _) = newest_samples(tmp_path)
    assert (row["iteration"], row["completion"]) == (3, "of 3")


def test_how_to_reproduce_has_version_seed_command_and_the_job_without_its_secrets(tmp_path: Path) -> None:
    manifest = job(learner={"deepspeed": {"monitor": {"wandb_api_key": "k3y", "hub_tokens": "t0ken", "steps": "7"}}})
    manifest["metadata"]["annotations"] = {"kubectl.kubernetes.io/last-applied-configuration": "hf_secret"}
    html = text_of(read_run(write_run(tmp_path / "run", [line(1)], manifest=manifest)))
    part = html[html.index('<section id="how-to-reproduce"') :]
    for text in ("seed is 0", f"gvm-operator {version('gvm-operator')}", "gvm run job.yaml --new", "name: HF_TOKEN"):
        assert text in part
    assert "samplesPerPrompt: 8" in part
    assert "maxGradNorm" not in part[: part.index("<details>")], "defaults are folded away"
    assert "maxGradNorm: 1.0" in part
    assert not re.search("hf_secret|k3y|t0ken", html)
    assert "steps: &#x27;7&#x27;" in part


def test_all_text_is_escaped(whole: Path) -> None:
    html = html_of(whole)
    assert "a&lt;b&gt;" in html
    assert "a<b>" not in html


@pytest.mark.usefixtures("no_drawing")
def test_truncated_records_are_skipped_and_reported(tmp_path: Path) -> None:
    run_dir = write_run(tmp_path / "run", WHOLE[:4], phase="Running", torn='{"iteration": 4, "accu')
    run = read_run(run_dir)
    assert [each.iteration for each in run.lines] == [0, 1, 2, 3]
    html = write_report(run_dir).read_text()
    assert "1 incomplete record was ignored." in html
    assert "The run had not finished when this report was written" in html


def test_completion_is_inferred_without_a_status_file(tmp_path: Path) -> None:
    for name, lines, ended in (("whole", WHOLE, True), ("half", WHOLE[:4], False)):
        run_dir = write_run(tmp_path / name, lines)
        (run_dir / "status.json").unlink()
        html = text_of(read_run(run_dir))
        assert ("Recorded up to iteration 3 of 6; whether the run is still going is unknown." not in html) is ended
        assert "Pending" not in html
        assert dict(row[:2] for row in problem_table(read_run(run_dir)))["learner restarts"] == "not recorded"


def test_the_headline_names_the_cost_of_what_was_evaluated(tmp_path: Path) -> None:
    assert headline(read_run(write_run(tmp_path / "run", WHOLE[:6]))) == (
        "Accuracy on held-out went from 10.0% to 50.0% in 4 iterations, 512 samples and 32.0 s. "
        "The run was recorded up to 5 iterations, 640 samples and 40.0 s."
    )


def test_total_is_omitted_if_some_lines_lack_the_value(tmp_path: Path) -> None:
    lines = [line(1, num_retries_rollout=2, tokens_prompt_pilot=1, tokens_prompt_main=1), line(2, tokens_prompt=None)]
    run = read_run(write_run(tmp_path / "run", lines))
    assert dict(row[:2] for row in problem_table(run))["requests repeated, rollout"] == "not recorded"


@pytest.mark.usefixtures("no_drawing")
def test_a_set_without_a_score_is_passed_over(tmp_path: Path) -> None:
    run_dir = write_run(tmp_path / "run", [line(1, eval={"held-out": None}), line(2)])
    assert "No score was measured" in write_report(run_dir).read_text()
    assert read_run(run_dir).num_unreadable == 0


@pytest.mark.usefixtures("no_drawing")
def test_truncated_samples_file_is_skipped_and_reported(tmp_path: Path) -> None:
    run_dir = write_run(tmp_path / "run", [line(1), line(2)])
    (run_dir / "samples").mkdir()
    rows = pa.Table.from_pylist([sample("7", "accepted", 0.5) | {"index": 0, "iteration": 1}])
    pq.write_table(rows, run_dir / "samples" / "000001.parquet")
    (run_dir / "samples" / "000002.parquet").write_bytes(b"PAR1 torn")
    html = write_report(run_dir).read_text()
    assert "Some training samples of iteration 1" in html
    assert "1 incomplete record was ignored." in html


@pytest.mark.usefixtures("no_drawing")
def test_uniform_run_is_not_credited_with_an_allocation_gain(tmp_path: Path) -> None:
    run_dir = write_run(tmp_path / "run", [line(1), line(2)], manifest=job("uniform"))
    assert "variance ratio" not in write_report(run_dir).read_text().lower()


def test_an_iteration_repeated_after_a_restart_counts_once(tmp_path: Path) -> None:
    again = line(2, 0.35)
    lines = [*WHOLE[:3], {**line(3), "samples_total": 1}, again, line(3)]
    run = read_run(write_run(tmp_path / "run", lines))
    assert [each.iteration for each in run.lines] == [0, 1, 2, 3]
    assert run.lines[2].figures()["eval"] == again["eval"]
    assert run.lines[3].samples_total == 384


@pytest.mark.slow
@pytest.mark.parametrize("lines", [[before_training(0.1)], [line(1)], [line(1, 0.2)]])
def test_a_run_that_got_no_further_than_its_first_line_has_a_report(
    tmp_path: Path, lines: list[dict[str, Any]], request: pytest.FixtureRequest
) -> None:
    if not lines[0]["eval"]:
        request.getfixturevalue("no_drawing")  # its plots are among those of the next case
    run_dir = write_run(tmp_path / "run", lines, phase="Failed")
    assert "The run failed: out of disk." in write_report(run_dir).read_text()
    assert (run_dir / "convergence.png").exists() == bool(lines[0]["eval"])


def test_a_run_without_anything_measured_has_a_report(tmp_path: Path) -> None:
    bare: dict[str, Any] = {**dict.fromkeys(line(1)), "iteration": 1, "seconds": {}}
    run_dir = write_run(tmp_path / "run", [bare])
    (run_dir / "plans" / "000001.json").unlink()
    html = write_report(run_dir).read_text()
    assert "No score was measured; add spec.evaluation.datasets" in html
    assert "<svg" not in html
    assert "nan" not in re.sub(r"<style>.*?</style>", "", html, flags=re.DOTALL).lower()


def test_a_directory_without_a_run_is_refused(tmp_path: Path) -> None:
    with pytest.raises(ValueError, match=r"is not a run directory \(it has no job\.yaml\)"):
        write_report(tmp_path / "nowhere")
    with pytest.raises(ValueError, match="has no iteration yet"):
        write_report(write_run(tmp_path / "run", []))


def test_a_run_whose_job_this_release_cannot_read_is_named(tmp_path: Path) -> None:
    run_dir = write_run(tmp_path / "run", [line(1)])
    with (run_dir / "job.yaml").open("a") as file:
        file.write("future: 1\n")
    with pytest.raises(ValueError, match=rf"^{run_dir}/job\.yaml: future: unknown field"):
        write_report(run_dir)


@pytest.mark.parametrize(
    ("seconds", "text"),
    [(8.24, "8.2 s"), (200, "3 min 20 s"), (7500, "2 h 05 min"), (4e6, "1,111 h 06 min"), (math.nan, "not measured")],
)
def test_durations_read_as_a_person_writes_them(seconds: float, text: str) -> None:
    assert duration(seconds) == text


@pytest.mark.parametrize("archive", ARCHIVES, ids=release_of)
def test_the_job_under_how_to_reproduce_is_what_the_run_of_any_release_used(tmp_path: Path, archive: Path) -> None:
    run = read_run(unpack(archive, tmp_path) / "run")
    html = text_of(run).partition("How to reproduce</h2>")[2]
    _, *texts = re.findall(r"<pre[^>]*>(?:<code>)?(.*?)(?:</code>)?</pre>", html, flags=re.DOTALL)
    short, whole = (validate_job(yaml.safe_load(unescape(text)), is_recorded=True).spec for text in texts)
    used = run.job.spec
    assert all(f"policy: {used.allocation.policy}\n" in text for text in texts)
    if used.allocation.policy == "gvm":  # it is read as its successor
        assert "A new run needs changes first: spec.allocation.policy: gvm is retired" in html
        used = with_value(used, "allocation.policy", "gvm_auto")
    assert (
        (short.algorithm, short.allocation) == (whole.algorithm, whole.allocation) == (used.algorithm, used.allocation)
    )
    if release_of(archive) == "0.1.0":
        assert (short.allocation.policy, short.allocation.prior.source) == ("gvm_paper", "fixed")
        assert (short.algorithm.importance_cap, short.replays) == (0.0, False)
