"""A run that release 0.8.0 stopped after step 2 of 6 of `sft`. It learns turns with weight 0, unlike a new run.

The archive is that release's run directory with its project. losses.json is from the same job without the stop.
"""

import json
from pathlib import Path

import pytest
from benchmarks.sequences import project
from benchmarks.sequences.commands import gvm
from earlier_releases import ROOT, unpack

from gvm_api.run_directory import RunDirectory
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
