"""The run directory as the live page reads it.

lines      appended · torn · half-written · NaN · repeated · truncated · replaced by other lines · not there
cost       a poll without news reads nothing
bounds     2,000 lines and points, first and last and evaluated kept; 48 samples, long texts cut
plan       newest of the record, not of an iteration that was taken back; n of both stages; histogram
samples    newest; none; of a wrong form
job        facts; no job file; another job's
routes     whole and after · revision · 304 · gzip · 401, 404, 422 · old runs
"""

import gc
import gzip
import itertools
import json
import logging
import os
import re
import tracemalloc
from collections.abc import Callable
from pathlib import Path
from typing import Any

import httpx2
import pytest
from app_requests import request
from fastapi import FastAPI
from live_run import metrics_line, poll

from gvm_allocator.app import create_app
from gvm_allocator.live.metrics_file import Line, MetricsFile, evenly_spaced, thin_out
from gvm_allocator.live.plan_points import MOST_POINTS, view_plan
from gvm_allocator.live.run_record import RunRecord
from gvm_allocator.service.store import Store
from gvm_api.iteration import read_record
from gvm_runs.figures.histogram import histogram

JOB = """
apiVersion: gvm.rlhflow.dev/v1alpha1
kind: GVMTrainingJob
metadata: {name: sums, namespace: lab}
spec:
  model: {path: tiny}
  dataset: {path: train.jsonl}
  algorithm: {name: raftpp, maxIterations: 20, promptsPerIteration: 64}
  allocation: {policy: gvm_auto, samplesPerPrompt: 4, pilotSamples: 2}
  evaluation: {datasets: [{name: heldout, path: eval.jsonl}]}
"""


def line(iteration: int, **fields: Any) -> str:
    evaluated = {"heldout": {"accuracy": 0.5 + iteration / 100}} if iteration % 4 == 0 else None
    content = {"iteration": iteration, "accept_rate": 0.25, "eval": evaluated, "time": 1000.0 + iteration}
    return json.dumps({**content, **fields}) + "\n"


def lines(*iterations: int) -> str:
    return "".join(line(i) for i in iterations)


def plan(iteration: int, num_prompts: int = 3, **fields: Any) -> dict[str, Any]:
    return {
        "iteration": iteration,
        "policy": "gvm_auto",
        "prompt_ids": [f"p{i}" for i in range(num_prompts)],
        "pilot_sizes": [2] * num_prompts,
        "sample_sizes": [1 + i % 7 for i in range(num_prompts)],
        "accept_rates": [0.5] * num_prompts,
        "grad_norms": [1.5] * num_prompts,
        **fields,
    }


@pytest.fixture
def run_dir(tmp_path: Path) -> Path:
    folder = tmp_path / "run"
    (folder / "plans").mkdir(parents=True)
    (folder / "job.yaml").write_text(JOB)
    return folder


@pytest.fixture
def file(run_dir: Path) -> MetricsFile:
    return MetricsFile(run_dir / "metrics.jsonl")


def iterations(file: MetricsFile) -> list[int]:
    file.refresh()
    return [line.iteration for line in file.lines]


def figures(file: MetricsFile) -> list[dict[str, Any]]:
    return [record.figures() for _, record in file.read(file.lines)]


def test_lines_that_are_appended_are_read_and_the_revision_stays(run_dir: Path, file: MetricsFile) -> None:
    assert iterations(file) == []
    path = run_dir / "metrics.jsonl"
    path.write_text(lines(0, 1))
    assert iterations(file) == [0, 1]
    revision = file.revision
    with path.open("a") as appended:
        appended.write(lines(2))
    assert iterations(file) == [0, 1, 2]
    assert file.revision == revision
    assert [line.is_evaluated for line in file.lines] == [True, False, False]


def test_a_torn_last_line_waits_for_its_end(run_dir: Path, file: MetricsFile) -> None:
    path, text = run_dir / "metrics.jsonl", '{"iteration": 1, "message": "größer"}\n'.encode()
    path.write_bytes(lines(0).encode() + text[: text.index("ö".encode()) + 1])  # in the middle of a character
    assert iterations(file) == [0]
    path.write_bytes(lines(0).encode() + text)
    assert iterations(file) == [0, 1]
    assert file.num_unreadable == 0


def test_a_line_that_a_kill_left_half_written_is_left_out_and_counted(run_dir: Path, file: MetricsFile) -> None:
    (run_dir / "metrics.jsonl").write_text(lines(0) + '{"iteration": 1, "accept\n\n[1]\n{"step": 3}\n' + lines(1))
    assert iterations(file) == [0, 1]
    assert file.num_unreadable == 3


def test_non_finite_numbers_become_null(run_dir: Path, file: MetricsFile) -> None:
    text = '{"iteration": 3, "loss": NaN, "seconds": {"main": -Infinity, "plan": 1e999, "total": 1.5}, "new": [NaN]}'
    (run_dir / "metrics.jsonl").write_text(f"{text}\n")
    assert iterations(file) == [3]
    assert figures(file)[0] == {
        "iteration": 3,
        "loss": None,
        "seconds": {"main": None, "plan": None, "total": 1.5},
        "new": [None],
    }


def test_a_repeated_iteration_counts_as_it_was_written_last(run_dir: Path, file: MetricsFile) -> None:
    path = run_dir / "metrics.jsonl"
    path.write_text(lines(0, 1, 2, 3))
    assert iterations(file) == [0, 1, 2, 3]
    revision = file.revision
    with path.open("a") as appended:
        appended.write(line(2, accept_rate=0.75))
    assert iterations(file) == [0, 1, 2]
    assert figures(file)[2]["accept_rate"] == 0.75
    assert file.revision != revision


def truncate(path: Path) -> None:
    os.truncate(path, len(lines(0, 1)))


def replace_by_shorter(path: Path) -> None:
    path.with_name("new").write_text(lines(0, 1))
    path.with_name("new").replace(path)


@pytest.mark.parametrize("take_back", [truncate, replace_by_shorter])
def test_lines_rolled_back_by_a_resumed_learner_are_dropped(
    run_dir: Path, file: MetricsFile, take_back: Callable[[Path], None]
) -> None:
    path = run_dir / "metrics.jsonl"
    path.write_text(lines(0, 1, 2, 3))
    assert iterations(file) == [0, 1, 2, 3]
    revision = file.revision
    take_back(path)
    assert iterations(file) == [0, 1]
    assert file.revision != revision


def test_other_lines_of_the_same_file_and_length_are_noticed(run_dir: Path, file: MetricsFile) -> None:
    path = run_dir / "metrics.jsonl"
    path.write_text(line(0) + line(1, accept_rate=0.25) + line(2, accept_rate=0.25))
    assert iterations(file) == [0, 1, 2]
    with path.open("r+") as same:  # between two polls it was cut, and grew beyond where it had been
        same.write(line(0) + line(1, accept_rate=0.5) + line(2, accept_rate=0.5) + line(3))
    assert iterations(file) == [0, 1, 2, 3]
    assert figures(file)[1]["accept_rate"] == 0.5


def test_a_record_that_is_removed_is_forgotten(run_dir: Path, file: MetricsFile) -> None:
    path = run_dir / "metrics.jsonl"
    path.write_text(lines(0, 1))
    assert iterations(file) == [0, 1]
    path.unlink()
    assert iterations(file) == []


@pytest.mark.parametrize("take_back", [truncate, replace_by_shorter, Path.unlink])
def test_lines_that_are_taken_back_during_a_poll_are_left_out(run_dir, file, take_back) -> None:
    path = run_dir / "metrics.jsonl"
    path.write_text(lines(0, 1, 2, 3))
    file.refresh()
    take_back(path)
    assert [each["iteration"] for each in figures(file)] == ([0, 1] if path.exists() else [])


def test_following_a_run_keeps_only_an_index_of_its_records_in_memory(run_dir: Path, file: MetricsFile) -> None:
    def memory_after(more: range) -> int:
        with (run_dir / "metrics.jsonl").open("a") as appended:
            appended.writelines(json.dumps(metrics_line(1) | {"iteration": i}) + "\n" for i in more)
        file.refresh()
        gc.collect()
        return tracemalloc.get_traced_memory()[0]

    tracemalloc.start()
    try:
        before, after = memory_after(range(1, 101)), memory_after(range(101, 601))
    finally:
        tracemalloc.stop()
    assert (after - before) / 500 < 400, "a line has about 1,000 bytes"


def test_a_poll_without_news_opens_no_file(run_dir: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (run_dir / "metrics.jsonl").write_text(lines(*range(50)))
    (run_dir / "plans" / "000049.json").write_text(json.dumps(plan(49)))
    record = RunRecord(run_dir)
    before = poll(record)
    assert record.plan() is not None

    def fail(*_: Any, **__: Any) -> None:
        raise AssertionError("nothing is new")

    monkeypatch.setattr(Path, "open", fail)
    monkeypatch.setattr(Path, "iterdir", fail)
    after = poll(record, after=49, revision=before.revision)
    assert (after.lines, after.is_whole, after.num_recorded) == ((), False, 50)
    assert after.plan_version == before.plan_version
    assert record.plan() is not None


def test_long_records_are_thinned_and_keep_first_last_and_evaluated_lines() -> None:
    many = [Line(iteration=i, is_evaluated=i % 100 == 0, start=0, variance_ratios=()) for i in range(10_001)]
    kept = [line.iteration for line in thin_out(many, 2000)]
    assert len(kept) == 2000
    assert (kept[0], kept[-1]) == (0, 10_000)
    assert set(range(0, 10_001, 100)) <= set(kept)
    gaps = [b - a for a, b in itertools.pairwise(kept)]
    assert max(gaps) <= 7, "the rest is spread evenly"
    assert kept == sorted(set(kept))


def test_a_thinned_record_keeps_its_last_ten_iterations(run_dir: Path) -> None:
    (run_dir / "metrics.jsonl").write_text(lines(*range(3000)))
    kept = [each["iteration"] for each in poll(RunRecord(run_dir)).lines]
    assert (len(kept), kept[0], kept[-10:]) == (2000, 0, list(range(2990, 3000)))


def test_evaluated_lines_are_thinned_too_where_they_alone_are_too_many() -> None:
    many = [Line(iteration=i, is_evaluated=True, start=0, variance_ratios=()) for i in range(5000)]
    kept = [line.iteration for line in thin_out(many, 2000)]
    assert (len(kept), kept[0], kept[-1]) == (2000, 0, 4999)


@pytest.mark.parametrize(
    ("num_items", "num", "expected"), [(5, 3, [0, 2, 4]), (4, 1, [0]), (3, 0, []), (2, 5, [0, 1]), (0, 0, [])]
)
def test_spread_includes_the_first_and_last_item(num_items: int, num: int, expected: list[int]) -> None:
    assert evenly_spaced(range(num_items), num) == expected


def test_a_plan_counts_both_stages() -> None:
    view = view_plan(plan(4, 3, sample_sizes=[5, 0, 1], accept_rates=[0.1, 0.9, None], grad_norms=[2.0, None, 1.0]))
    assert (view.iteration, view.num_prompts, view.mean_size) == (4, 3, 4)
    assert view.prompt_ids == ("p1", "p2", "p0")
    assert view.sample_sizes == (2, 3, 7)
    assert view.accept_rates == (0.9, None, 0.1)
    assert view.grad_norms == (None, 1.0, 2.0)
    assert [(b.low, b.num_prompts) for b in view.histogram] == [(2, 1), (3, 1), (4, 0), (5, 0), (6, 0), (7, 1)]


def test_large_plan_is_subsampled_and_keeps_its_extremes() -> None:
    sizes = [1] * 9998 + [64, 30]
    view = view_plan(plan(1, 10_000, sample_sizes=sizes))
    assert (view.num_prompts, len(view.sample_sizes), len(view.prompt_ids)) == (10_000, MOST_POINTS, MOST_POINTS)
    assert (min(view.sample_sizes), max(view.sample_sizes)) == (3, 66)
    assert view == view_plan(plan(1, 10_000, sample_sizes=sizes)), "the same part every time"
    assert sum(b.num_prompts for b in view.histogram) == 10_000, "the histogram is of all"


def test_reliability_compares_beliefs_with_first_rounds_per_decile() -> None:
    opened = {"first_judged": [2, 1, 0, 4], "first_accepted": [1, 1, 0, 0]}
    view = view_plan(plan(4, 4, sample_sizes=[2, 1, 0, 4], accept_rates=[0.61, 0.64, 0.62, 1.0], **opened))
    assert [(b.realised, b.num_judged) for b in view.reliability] == [(2 / 3, 3), (0.0, 4)]
    assert [b.believed for b in view.reliability] == pytest.approx([0.62, 1.0])
    assert view_plan(plan(4, 4)).reliability == (), "a plan of two stages has seen the pilot"


def test_a_wide_histogram_has_at_most_48_bins_of_one_width() -> None:
    bins = histogram([0, 1, 100, 500])
    assert len(bins) <= 48
    assert {b.high - b.low + 1 for b in bins} == {11}
    assert [(b.low, b.num_prompts) for b in bins if b.num_prompts] == [(0, 2), (99, 1), (495, 1)]
    assert histogram([]) == ()


@pytest.mark.parametrize(
    ("change", "message"),
    [({"accept_rates": None}, "accept_rates: is missing"), ({"sample_sizes": [1]}, "shorter")],
)
def test_a_plan_of_a_wrong_form_is_refused(change: dict[str, Any], message: str) -> None:
    with pytest.raises(ValueError, match=message):
        view_plan(plan(1, **change))


def write_plan(run_dir: Path, iteration: int, **fields: Any) -> None:
    folder = run_dir / "plans"
    (folder / ".new").write_text(json.dumps(plan(iteration, **fields)))
    (folder / ".new").replace(folder / f"{iteration:06}.json")


def newest_plan(record: RunRecord) -> int | None:
    newest = record.plan()
    return None if newest is None else json.loads(newest[1])["iteration"]


def test_newest_plan_ignores_rolled_back_iterations(run_dir: Path) -> None:
    record = RunRecord(run_dir)
    assert newest_plan(record) is None
    write_plan(run_dir, 1)
    assert newest_plan(record) == 1
    (run_dir / "metrics.jsonl").write_text(lines(0, 1, 2, 3))
    for iteration in (2, 3, 4):
        write_plan(run_dir, iteration)
    assert newest_plan(record) == 4
    (run_dir / "metrics.jsonl").write_text(lines(0, 1))
    assert newest_plan(record) == 2, "3 and 4 are of an earlier attempt"
    version = poll(record).plan_version
    write_plan(run_dir, 2, grad_norms=[9.0] * 3)
    assert poll(record).plan_version != version


def test_unreadable_file_is_logged_once_and_treated_as_absent(run_dir: Path, caplog: pytest.LogCaptureFixture) -> None:
    record = RunRecord(run_dir)
    write_plan(run_dir, 1, accept_rates=[0.5])
    (run_dir / "latest_samples.json").write_text('{"samples": []}')
    (run_dir / "job.yaml").write_text("kind: [")
    with caplog.at_level(logging.WARNING):
        for _ in range(3):
            assert record.plan() is None
            assert record.samples() is None
            assert record.job is None
    assert len(caplog.messages) == 3
    assert "000001.json cannot be shown" in caplog.text


def samples(iteration: int, num: int = 1, **fields: Any) -> str:
    one = {"prompt_id": "a", "prompt": "2+2=", "answer": "4", "completion": "4", "outcome": "accepted", **fields}
    return json.dumps({"iteration": iteration, "samples": [one] * num})


def test_samples_are_bounded_in_number_and_length(run_dir: Path) -> None:
    (run_dir / "latest_samples.json").write_text(samples(3, 200, completion="x" * 100_000, reward=float("nan")))
    served_samples = RunRecord(run_dir).samples()
    assert served_samples is not None
    view = json.loads(served_samples[1])
    assert len(view["samples"]) == 48
    assert view["samples"][0]["completion"] == "x" * 8000 + "…"
    assert view["samples"][0]["reward"] is None


def test_the_samples_of_an_earlier_iteration_are_those_of_its_preview(run_dir: Path) -> None:
    (run_dir / "previews").mkdir()
    (run_dir / "previews/000002.json").write_text(samples(2))
    (run_dir / "latest_samples.json").write_text(samples(3))
    record = RunRecord(run_dir)
    assert [json.loads(record.samples(asked)[1])["iteration"] for asked in (2, None)] == [2, 3]
    assert record.samples(1) is None


def test_variance_ratio_excludes_rolled_back_iterations(run_dir: Path, file: MetricsFile) -> None:
    measured = [(1, 1.0), (2, 50.0), (3, 50.0), (2, 5.0)]
    text = "".join(line(i, realised_variance=variance, realised_variance_uniform=2.0) for i, variance in measured)
    (run_dir / "metrics.jsonl").write_text(text)
    assert iterations(file) == [1, 2]
    assert [line.derived(record).variance_ratios["realised"] for line, record in file.read(file.lines)] == [0.5, 1.5]
    assert poll(RunRecord(run_dir), after=2).variance_text.startswith("a loss: 50 % more")


def test_run_facts_come_from_the_job_file(run_dir: Path) -> None:
    facts = RunRecord(run_dir).facts()
    assert facts is not None
    assert (facts.namespace, facts.model, facts.algorithm, facts.policy) == ("lab", "tiny", "raftpp", "gvm_auto")
    assert (facts.samples_per_prompt, facts.prompts_per_iteration, facts.max_iterations) == (4, 64, 20)
    assert facts.evaluation_sets == ("heldout",)


def test_a_directory_without_a_job_file_bears_its_job_s_name(run_dir: Path) -> None:
    assert RunRecord(run_dir).belongs_to("sums")
    assert not RunRecord(run_dir).belongs_to("run")
    (run_dir / "job.yaml").unlink()
    assert RunRecord(run_dir).belongs_to("run")
    assert RunRecord(run_dir).job is None


# The routes.

Call = Callable[..., httpx2.Response]


def caller(app: FastAPI) -> Call:
    def call(path: str, method: str = "GET", token: str = "secret", **arguments: Any) -> httpx2.Response:
        headers = {"Authorization": f"Bearer {token}", **arguments.pop("headers", {})}
        return request(app, method, path, headers=headers, **arguments)

    return call


@pytest.fixture
def call(store: Store, run_dir: Path) -> Call:
    return caller(create_app(store, "secret", run_dir=run_dir))


def register(call: Call, job: str = "sums") -> None:
    body = {"allocation": {"policy": "gvm_auto", "samplesPerPrompt": 6}}
    assert call(f"/v1/jobs/{job}", "PUT", json=body).status_code == 200


def test_the_run_directory_s_job_is_listed_before_it_registers(call: Call) -> None:
    assert call("/v1/jobs").json() == {"jobs": ["sums"]}
    view = call("/v1/jobs/sums/run").json()
    assert (view["progress"]["phase"], view["progressAgeSeconds"], view["lines"]) == ("Starting", None, [])
    register(call)
    register(call, "another")
    assert call("/v1/jobs").json() == {"jobs": ["another", "sums"]}


def test_a_view_has_progress_facts_and_the_lines_after_an_iteration(call: Call, run_dir: Path) -> None:
    register(call)
    call("/v1/jobs/sums/progress", "PUT", json={"phase": "Running", "stage": "main", "stageFraction": 0.5})
    (run_dir / "metrics.jsonl").write_text(lines(*range(10)))
    view = call("/v1/jobs/sums/run").json()
    assert [x["iteration"] for x in view["lines"]] == list(range(10))
    assert (view["isWhole"], view["numRecorded"], view["numUnreadable"]) == (True, 10, 0)
    assert (view["progress"]["stage"], view["progress"]["stageFraction"]) == ("main", 0.5)
    assert 0 <= view["progressAgeSeconds"] < 60
    assert view["facts"]["model"] == "tiny"
    after = f"/v1/jobs/sums/run?after=7&revision={view['revision']}"
    newer = call(after).json()
    assert ([x["iteration"] for x in newer["lines"]], newer["isWhole"]) == ([8, 9], False)
    assert [x["iteration"] for x in call("/v1/jobs/sums/run?after=8").json()["lines"]] == [9]
    (run_dir / "metrics.jsonl").write_text(lines(*range(5)))
    whole = call(after).json()
    assert ([x["iteration"] for x in whole["lines"]], whole["isWhole"]) == ([0, 1, 2, 3, 4], True)


def test_ten_thousand_iterations_are_answered_by_two_thousand_lines(call: Call, run_dir: Path) -> None:
    (run_dir / "metrics.jsonl").write_text(lines(*range(10_001)))
    view = call("/v1/jobs/sums/run").json()
    assert (len(view["lines"]), view["numRecorded"]) == (2000, 10_001)


def test_a_plan_and_samples_are_304_until_they_change(call: Call, run_dir: Path) -> None:
    for path, write in (
        ("plan", lambda i: write_plan(run_dir, i)),
        ("samples", lambda i: (run_dir / "latest_samples.json").write_text(samples(i))),
    ):
        url = f"/v1/jobs/sums/run/{path}"
        assert call(url).status_code == 404
        write(0)
        first = call(url)
        assert (first.status_code, first.json()["iteration"]) == (200, 0)
        assert first.headers["cache-control"] == "private, no-cache"
        held = {"If-None-Match": first.headers["etag"]}
        assert call(url, headers=held).status_code == 304
        assert f'"{call("/v1/jobs/sums/run").json()[f"{path}Version"]}"' == first.headers["etag"]
        write(1)
        assert call(url, headers=held).json()["iteration"] == 1


def test_responses_are_compressed_if_the_client_accepts_gzip(call: Call, run_dir: Path) -> None:
    (run_dir / "metrics.jsonl").write_text(lines(*range(100)))
    url = "/v1/jobs/sums/run"
    zipped = call(url, headers={"Accept-Encoding": "gzip"})
    plain = call(url, headers={"Accept-Encoding": "identity"})
    refused = call(url, headers={"Accept-Encoding": "gzip;q=0"})
    assert zipped.headers["content-encoding"] == "gzip"
    assert "content-encoding" not in plain.headers
    assert "content-encoding" not in refused.headers
    assert zipped.json()["lines"] == plain.json()["lines"] == refused.json()["lines"]
    assert int(zipped.headers["content-length"]) < int(plain.headers["content-length"]) / 4


@pytest.mark.parametrize(
    "path", ["", "/job/run", "/sums/run", "/sums/run/plan", "/sums/run/evaluations", "/sums/run/samples"]
)
def test_no_record_without_the_token(call: Call, path: str) -> None:
    for token in ("", "wrong"):
        refused = call(f"/v1/jobs{path}", token=token)
        assert refused.status_code == 401
        assert refused.headers["www-authenticate"] == "Bearer"


def test_only_the_token_lists_the_jobs(call: Call) -> None:
    register(call)
    assert call("/v1/jobs").json() == {"jobs": ["sums"]}
    assert call("/v1/jobs", token="other").status_code == 401


def test_unknown_job_is_404_and_invalid_query_is_422(call: Call) -> None:
    for path in ("run", "run/plan", "run/samples"):
        missing = call(f"/v1/jobs/nobody/{path}")
        assert (missing.status_code, missing.json()["detail"][:30]) == (404, "job 'nobody' is not registered")
    wrong = call("/v1/jobs/sums/run?after=soon")
    assert (wrong.status_code, "after" in wrong.json()["detail"]) == (422, True)


def test_a_job_whose_run_directory_is_elsewhere_has_its_progress_only(call: Call, run_dir: Path) -> None:
    (run_dir / "metrics.jsonl").write_text(lines(0, 1))
    register(call, "guest")
    view = call("/v1/jobs/guest/run").json()
    assert (view["lines"], view["facts"]["policy"], view["facts"]["samplesPerPrompt"]) == ([], "gvm_auto", 6)
    missing = call("/v1/jobs/guest/run/plan")
    assert (missing.status_code, "has its run directory elsewhere" in missing.json()["detail"]) == (404, True)


def test_without_a_run_directory_there_is_progress_and_no_record(store: Store) -> None:
    call = caller(create_app(store, "secret"))
    assert call("/v1/jobs").json() == {"jobs": []}
    register(call)
    assert call("/v1/jobs/sums/run").json()["lines"] == []
    assert call("/v1/jobs/sums/run/samples").status_code == 404


def test_a_line_keeps_the_record_s_keys_and_one_of_an_old_run_lacks_the_new_ones(call: Call, run_dir: Path) -> None:
    (run_dir / "metrics.jsonl").write_text('{"iteration": 1, "accept_rate": 0.5, "seconds": {"total": 2.5}}\n')
    assert call("/v1/jobs/sums/run").json()["lines"] == [
        {"iteration": 1, "accept_rate": 0.5, "seconds": {"total": 2.5}}
    ]


def test_page_needs_no_token_and_is_304_for_a_matching_etag(call: Call) -> None:
    page = call("/", token="", headers={"Accept-Encoding": "gzip"})
    assert page.status_code == 200
    assert page.headers["content-type"] == "text/html; charset=utf-8"
    assert page.headers["content-encoding"] == "gzip"
    assert page.headers["x-content-type-options"] == "nosniff"
    assert page.headers["referrer-policy"] == "no-referrer"
    assert call("/", headers={"If-None-Match": page.headers["etag"]}).status_code == 304
    plain = call("/", headers={"Accept-Encoding": "identity"})
    assert plain.text == page.text


def test_browsers_keep_plotly_js_until_it_changes(call: Call) -> None:
    (name,) = re.findall(r'<script src="([^"]+)">', call("/", token="").text)
    script = call(f"/{name}", token="", headers={"Accept-Encoding": "gzip"})
    assert script.status_code == 200
    assert script.headers["content-type"] == "text/javascript; charset=utf-8"
    assert "immutable" in script.headers["cache-control"]
    assert "Plotly" in script.text
    assert len(gzip.compress(script.content)) < 2_000_000
    other = call("/plotly-0123456789abcdef.js", token="")
    assert (other.status_code, other.text) == (404, "not this version of plotly.js; reload the page")


def test_parsing_a_line_needs_an_iteration() -> None:
    assert read_record(b'{"iteration": 1.5}') is None
    assert read_record(b'{"iteration": 2}').figures() == {"iteration": 2}
