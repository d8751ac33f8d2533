"""Runs that releases 0.8.0 and 0.9.0 stopped after step 2 of 6 of `sft`. They read their files unlike a new run.

Each archive is that release's run directory with its project. losses.json is from the same job without the stop.
"""

import json
from datetime import datetime
from pathlib import Path
from unittest import mock

import pytest
from earlier_releases import ROOT, unpack
from tests.support.sequences import project
from tests.support.sequences.commands import gvm

from gvm_api.run_directory import RunDirectory
from gvm_trainer.prompts import template_date
from gvm_trainer.sft.tokens import ExampleTokenizer


def sft_after(*arguments, run_dir):
    outcome = gvm(*arguments)
    assert outcome.code == 0, outcome.stderr
    return RunDirectory(Path(run_dir)).read_metrics().records[0].sft


def test_it_keeps_its_examples_and_a_later_restart_tokenises_none(tmp_path, monkeypatch):
    project.warm_up()
    monkeypatch.chdir(unpack(ROOT / "tests/golden/sft-0.8.0.tar.gz", tmp_path))
    resumed = sft_after("run", "job.yaml", run_dir="runs/sums")
    assert resumed.losses == pytest.approx(json.loads(Path("losses.json").read_text()), rel=1e-5)

    new = sft_after("run", "job.yaml", "--run-dir", "new", run_dir="new")
    assert (resumed.num_examples, new.num_examples) == (7, 3)

    monkeypatch.delattr(ExampleTokenizer, "tokenise")
    for run_dir in ("runs/sums", "new"):
        sft_after("resume", run_dir, "--set", "algorithm.maxIterations=2", run_dir=run_dir)


def test_a_run_of_0_9_0_keeps_its_marked_rows_and_parts_after_the_empty_row_is_deleted(tmp_path, monkeypatch):
    project.warm_up()
    monkeypatch.chdir(unpack(ROOT / "tests/golden/sft-0.9.0.tar.gz", tmp_path))
    monkeypatch.setattr(template_date, "datetime", mock.Mock(now=lambda: datetime(2026, 5, 11)))  # when it began
    _, *usable = Path("sft.jsonl").read_text().splitlines(keepends=True)
    Path("sft.jsonl").write_text("".join(reversed(usable)))
    assert "the examples are not those with which this run started" in gvm("run", "job.yaml").stderr

    Path("sft.jsonl").write_text("".join(usable))
    outcome = gvm("run", "job.yaml")
    assert "from now on its prompts have 2026-05-11" in outcome.log, outcome.stderr
    resumed = RunDirectory(Path("runs/sums")).read_metrics().records[0].sft
    assert resumed.losses == pytest.approx(json.loads(Path("losses.json").read_text()), rel=1e-5)
