"""Runs that releases 0.8.0 and 0.9.0 stopped after step 2 of 6 of `sft`. They read their files unlike a new run.

Each archive is that release's run directory with its project.
"""

from pathlib import Path

import pytest
from earlier_releases import ROOT, unpack
from tests.support.sequences import project
from tests.support.sequences.commands import gvm

from gvm_runs.directory import RunDirectory
from gvm_trainer.sft.tokens import ExampleTokenizer


def sft_after(*arguments, run_dir):
    outcome = gvm(*arguments)
    assert outcome.code == 0, outcome.stderr
    return RunDirectory(Path(run_dir)).read_metrics().records[0].sft, outcome.log


@pytest.mark.parametrize("release", ["0.8.0", "0.9.0"])
def test_the_phase_starts_again_like_that_of_a_new_run_and_says_so_once(release, tmp_path, monkeypatch):
    project.warm_up()
    monkeypatch.chdir(unpack(ROOT / f"tests/golden/sft-{release}.tar.gz", tmp_path))
    resumed, log = sft_after("run", "job.yaml", run_dir="runs/sums")
    marks = ["--set", "sft.verdictFields=[label]"] if release == "0.9.0" else []  # only a new run has to name them
    new, _ = sft_after("run", "job.yaml", "--run-dir", "new", *marks, run_dir="new")
    assert log.count("starts again from the first step") == 1
    assert (resumed.num_examples, resumed.losses) == (new.num_examples, pytest.approx(new.losses, rel=1e-5))

    monkeypatch.delattr(ExampleTokenizer, "tokenise")
    _, log = sft_after("resume", "runs/sums", "--set", "algorithm.maxIterations=2", run_dir="runs/sums")
    assert "spec.sft" not in log
