"""The learner gives a run of release 0.7.0 the reward texts with which it began, and a new run the corrected ones."""

import pyarrow.parquet as pq
from earlier_releases import ROOT, unpack
from tests.support.sequences import project
from tests.support.sequences.commands import gvm

from gvm_trainer.rewards import thinking


def test_only_an_earlier_run_gets_the_tag_that_ends_a_plain_prompt(tmp_path, monkeypatch):
    project.warm_up()
    monkeypatch.chdir(unpack(ROOT / "tests/golden/releases/0.7.0.tar.gz", tmp_path))
    monkeypatch.setattr(thinking, "opened_by", lambda _: "<think>")  # the recorded run's prompts cannot be changed

    def begin_with_tag(run_dir, iteration):
        outcome = gvm("run", "job.yaml", "--run-dir", run_dir, "--set", f"algorithm.maxIterations={iteration}")
        assert outcome.code == 0, outcome.stderr
        samples = pq.ParquetFile(f"{run_dir}/samples/{iteration:06}.parquet").read(use_threads=False)  # learners fork
        return {text.startswith("<think>") for text in samples["completion"].to_pylist()}

    assert begin_with_tag("run", 6) == {True}  # the samples of iteration 5 are in the checkpoint
    assert begin_with_tag("new", 1) == {False}
