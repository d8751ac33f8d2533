"""Finding samples: every filter, sorting over files, and no more read than was asked for."""

import math
from pathlib import Path
from typing import Any

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from gvm_cli.records.sample_query import ALL_COLUMNS, Query, choose, sample_files
from gvm_cli.records.samples import count, find

JOB = (
    "apiVersion: gvm.rlhflow.dev/v1alpha1\nkind: GVMTrainingJob\nmetadata: {name: sums}\n"
    "spec: {model: {path: m}, dataset: {path: d}, storage: {saveSamples: SAVES}}\n"
)
RATES, NORMS, SIZES = {"a": 0.1, "b": 0.5, "c": 0.9}, {"a": 9.0, "b": None, "c": 1.0}, {"a": 3, "b": 2, "c": 1}


def rows_of(iteration: int) -> list[dict[str, Any]]:
    """Prompt a: three samples, one of them unjudged; b: an accepted and a rejected one; c: one."""
    outcomes = {"a": ("rejected", "rejected", "timeout"), "b": ("accepted", "rejected"), "c": ("accepted",)}
    return [
        {
            "iteration": iteration,
            "prompt_id": prompt,
            "prompt": f"What is {prompt}?",
            "answer": "Forty-Two",
            "stage": "pilot" if index == 0 else "main",
            "index": index,
            "completion": f"{prompt}{index} of {iteration}",
            "token_ids": [7] * (10 * iteration + len(outcomes[prompt]) + index),
            "num_tokens": 10 * iteration + len(outcomes[prompt]) + index,
            "reward": {"accepted": 1.0, "rejected": 0.0}.get(outcome),
            "outcome": outcome,
            "finish_reason": "stop",
            "policy_version": iteration - 1,
            "accept_rate": RATES[prompt],
            "grad_norm": NORMS[prompt] if NORMS[prompt] is not None else math.nan,
            "sample_size": SIZES[prompt],
        }
        for prompt in outcomes
        for index, outcome in enumerate(outcomes[prompt])
    ]


def write_samples(run_dir: Path, iteration: int) -> None:
    rows = rows_of(iteration)
    schema = pa.Table.from_pylist(rows).schema
    floats = [(name, pa.float32()) for name in ("accept_rate", "grad_norm", "reward") if name in schema.names]
    for name, kind in floats:
        schema = schema.set(schema.get_field_index(name), pa.field(name, kind))
    pq.write_table(pa.Table.from_pylist(rows, schema=schema), run_dir / "samples" / f"{iteration:06}.parquet")


def new_run(run_dir: Path, *iterations: int, saves: bool = True) -> Path:
    (run_dir / "samples").mkdir(parents=True)
    (run_dir / "job.yaml").write_text(JOB.replace("SAVES", str(saves).lower()))
    for iteration in iterations:
        write_samples(run_dir, iteration)
    return run_dir


@pytest.fixture
def run(tmp_path: Path) -> Path:
    return new_run(tmp_path / "run", 1, 2, 3)


def files_of(run_dir: Path, iteration: str | None = None) -> list[Path]:
    return list(choose(sample_files(run_dir), iteration).values())


def texts(run_dir: Path, iteration: str | None = None, **query: Any) -> list[str]:
    return [row["completion"] for row in find(files_of(run_dir, iteration), Query(**query))]


def test_all_columns_are_read_with_null_for_what_is_not_known(run: Path) -> None:
    rows = list(find(files_of(run, "2"), Query(), ALL_COLUMNS))
    assert len(rows) == 6
    for row, expected in zip(rows, rows_of(2), strict=True):
        assert set(row) == set(ALL_COLUMNS)
        assert row["accept_rate"] == pytest.approx(expected["accept_rate"])
        assert row["grad_norm"] == (None if math.isnan(expected["grad_norm"]) else expected["grad_norm"])
        exact = set(ALL_COLUMNS) - {"accept_rate", "grad_norm"}
        assert {name: row[name] for name in exact} == {name: expected[name] for name in exact}


@pytest.mark.parametrize(
    ("query", "expected"),
    [
        ({}, ["a0", "a1", "a2", "b0", "b1", "c0"]),
        ({"prompt_id": "b"}, ["b0", "b1"]),
        ({"prompt_id": "nobody"}, []),
        ({"outcome": "rejected"}, ["a0", "a1", "b1"]),
        ({"outcome": "timeout"}, ["a2"]),
        ({"stage": "main"}, ["a1", "a2", "b1"]),
        ({"min_accept_rate": 0.5}, ["b0", "b1", "c0"]),
        ({"max_accept_rate": 0.1}, ["a0", "a1", "a2"]),
        ({"min_accept_rate": 0.2, "max_accept_rate": 0.6, "outcome": "accepted"}, ["b0"]),
        ({"search": "WHAT IS C"}, ["c0"]),
        ({"search": "forty-two", "stage": "pilot"}, ["a0", "b0", "c0"]),
        ({"search": "a1 OF 3"}, ["a1"]),
        ({"search": ".*"}, []),
        ({"limit": 4}, ["a0", "a1", "a2", "b0"]),
        ({"sort": "tokens", "limit": 2}, ["a2", "a1"]),
        ({"sort": "tokens", "is_ascending": True, "limit": 1}, ["c0"]),
        ({"sort": "p", "limit": 3}, ["c0", "b0", "b1"]),
        ({"sort": "n_i", "limit": 3}, ["a0", "a1", "a2"]),
        ({"sort": "reward", "is_ascending": True, "limit": 3}, ["a0", "a1", "b1"]),
        ({"sort": "n_i", "outcome": "accepted"}, ["b0", "c0"]),
    ],
)
def test_a_query_finds_the_samples_that_match_it(run: Path, query: dict[str, Any], expected: list[str]) -> None:
    assert texts(run, **query) == [f"{name} of 3" for name in expected]
    matching = count(files_of(run), Query(**query))
    assert matching == len(expected) if "limit" not in query else matching == 6


def test_samples_without_a_gradient_norm_sort_last_in_both_directions(run: Path) -> None:
    for ascending in (False, True):
        assert [each[0] for each in texts(run, sort="G", is_ascending=ascending)][-2:] == ["b", "b"]


def test_iteration_filter_accepts_a_number_a_range_or_all(run: Path) -> None:
    assert [each[-1] for each in texts(run, "1", prompt_id="c")] == ["1"]
    assert [each[-1] for each in texts(run, "2-9", prompt_id="c")] == ["2", "3"]
    assert texts(run, "all", prompt_id="c") == ["c0 of 1", "c0 of 2", "c0 of 3"]
    assert texts(run, "all", limit=8)[-2:] == ["a0 of 2", "a1 of 2"]


def test_sorting_is_over_all_iterations(run: Path) -> None:
    assert texts(run, "all", sort="tokens", limit=4) == ["a2 of 3", "a1 of 3", "a0 of 3", "b1 of 3"]
    assert texts(run, "all", sort="p", limit=3) == ["c0 of 1", "c0 of 2", "c0 of 3"]
    assert texts(run, "all", sort="p")[:4] == ["c0 of 1", "c0 of 2", "c0 of 3", "b0 of 1"]
    assert texts(run, "all", sort="tokens", search="nowhere") == []


def test_a_file_that_was_not_asked_for_may_be_broken(run: Path) -> None:
    (run / "samples" / "000001.parquet").write_bytes(b"PAR1 torn")
    (run / "samples" / "000009.writing").write_bytes(b"")
    assert len(texts(run)) == 6
    with pytest.raises(ValueError, match=r"samples/000001\.parquet: cannot be read as samples .*remove or restore"):
        texts(run, "1")


def test_only_the_columns_asked_for_are_read(run: Path) -> None:
    (row, *_) = find(files_of(run), Query(search="forty"), ("completion", "sample_size"))
    assert row == {"completion": "a0 of 3", "sample_size": 3}


@pytest.mark.parametrize(
    ("asked", "problem"),
    [
        ("9", r"--iteration 9: samples exist for iterations 1-3; choose from these, or all"),
        ("7-9", r"--iteration 7-9: samples exist for iterations 1-3"),
        ("x", r"--iteration 'x' is not an iteration; write one such as 7, a range such as 3-5, or all"),
        ("-3", r"is not an iteration"),
    ],
)
def test_an_unknown_iteration_is_refused(run: Path, asked: str, problem: str) -> None:
    with pytest.raises(ValueError, match=problem):
        choose(sample_files(run), asked)


def test_a_directory_without_samples_is_refused_with_the_reason(tmp_path: Path) -> None:
    with pytest.raises(ValueError, match=r"is not a run directory \(it has no job\.yaml\)"):
        sample_files(tmp_path)
    with pytest.raises(ValueError, match=r"has no samples, because spec\.storage\.saveSamples is false"):
        sample_files(new_run(tmp_path / "off", saves=False))
    with pytest.raises(ValueError, match=r"has no samples; they are written after each iteration"):
        sample_files(new_run(tmp_path / "early"))
    holes = sample_files(new_run(tmp_path / "holes", 1, 2, 5))
    with pytest.raises(ValueError, match=r"samples exist for iterations 1-2, 5;"):
        choose(holes, "4")
