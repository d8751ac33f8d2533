"""Experiment trackers: their own readers can read what we write, and a failing tracker does not stop the run."""

import logging
import os
import re
import subprocess
import sys
import time
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import pytest
import wandb
import yaml
from cluster_in_memory import new_job
from featured_records import featured
from tensorboard.backend.event_processing.event_accumulator import EventAccumulator

from gvm_api.iteration import IterationRecord
from gvm_api.spec import GVMTrainingJob
from gvm_trainer.records import trackers
from gvm_trainer.records.trackers import Trackers, flat_figures, open_trackers, public_settings

LINE = {
    "iteration": 2,
    "step": 8,
    "loss": -0.5,
    "realised_variance": None,
    "eval": {"heldout": {"accuracy": 0.75, "num_prompts": 256}},
    "seconds": {"pilot": 1.5, "total": 20.0},
    "time": 1.0e9,
}


def job(*report_to: str) -> GVMTrainingJob:
    learner = {
        "reportTo": list(report_to),
        "env": [{"name": "WANDB_API_KEY", "value": "s3cret"}],
        "podTemplate": {"metadata": {"annotations": {"note": "s3cret"}}},
    }
    return GVMTrainingJob.model_validate(new_job("math", learner=learner))


class Sink:
    def __init__(self, *, fails: bool = False, close_seconds: float = 0.0) -> None:
        self.fails, self.close_seconds = fails, close_seconds
        self.logged: list[tuple[int, float]] = []
        self.is_closed = False

    def log(self, figures: Mapping[str, float], iteration: int) -> None:
        if self.fails:
            raise ConnectionError("no route")
        self.logged.append((iteration, figures["train/loss"]))

    def close(self, *, has_succeeded: bool) -> None:
        time.sleep(self.close_seconds)
        self.is_closed = True


def test_a_line_becomes_numbers_in_groups_and_what_was_not_measured_is_left_out() -> None:
    assert flat_figures(IterationRecord(**LINE)) == {
        "train/step": 8.0,
        "train/loss": -0.5,
        "eval/heldout/accuracy": 0.75,
        "eval/heldout/num_prompts": 256.0,
        "seconds/pilot": 1.5,
        "seconds/total": 20.0,
    }


def test_tensorboard_reads_what_was_written(tmp_path: Path) -> None:
    sinks = open_trackers(job("tensorboard"), tmp_path)
    for iteration, loss in ((1, -0.25), (2, -0.5)):
        sinks.log(IterationRecord(**LINE | {"iteration": iteration, "loss": loss}))
    sinks.close()
    events = EventAccumulator(str(tmp_path / "tensorboard")).Reload()
    assert [(e.step, e.value) for e in events.Scalars("train/loss")] == [(1, -0.25), (2, -0.5)]
    assert [e.value for e in events.Scalars("eval/heldout/accuracy")] == [0.75, 0.75]


def test_a_resumed_run_replaces_what_tensorboard_had_of_later_iterations(tmp_path: Path) -> None:
    for first, iterations in ((0, (1, 2, 3, 4)), (3, (3, 4, 5))):
        sinks = open_trackers(job("tensorboard"), tmp_path, first_iteration=first)
        for iteration in iterations:
            sinks.log(IterationRecord(**LINE | {"iteration": iteration, "loss": float(first)}))
        sinks.close()
    events = EventAccumulator(str(tmp_path / "tensorboard")).Reload()
    assert [(e.step, e.value) for e in events.Scalars("train/loss")] == [
        (1, 0.0),
        (2, 0.0),
        (3, 3.0),
        (4, 3.0),
        (5, 3.0),
    ]


def test_a_tracker_that_cannot_be_opened_only_warns(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    (tmp_path / "tensorboard").write_text("a file where a folder should be")
    with caplog.at_level(logging.WARNING):
        open_trackers(job("tensorboard"), tmp_path).close()
    assert "tensorboard cannot be opened" in caplog.text


def test_weights_and_biases_writes_a_run_without_a_network_and_a_resumed_learner_goes_on_with_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("WANDB_MODE", "offline")
    for _ in range(2):
        sinks = open_trackers(job("wandb"), tmp_path)
        sinks.log(IterationRecord(**LINE))
        sinks.close()
    wandb.teardown()  # its service would live as long as this process
    run_id = (tmp_path / "wandb-id").read_text()
    files = sorted((tmp_path / "wandb").glob("offline-run-*/run-*.wandb"))
    assert {file.name for file in files} == {f"run-{run_id}.wandb"}
    written = b"".join(file.read_bytes() for file in files)
    assert b"eval/heldout/accuracy" in written
    assert b"s3cret" not in written


def test_weights_and_biases_without_a_key_is_refused_with_the_fix(tmp_path: Path) -> None:
    # In a process of its own: W&B reads its variables once.
    (tmp_path / "job.yaml").write_text(yaml.safe_dump(job("wandb").model_dump(mode="json", by_alias=True)))
    code = (
        "import pathlib, sys\nfrom gvm_api.load import load_job\n"
        "from gvm_trainer.records.trackers import open_trackers\n"
        "folder = pathlib.Path(sys.argv[1])\n"
        "try: open_trackers(load_job(folder / 'job.yaml'), folder)\nexcept ValueError as error: print(error)"
    )
    variables = {key: value for key, value in os.environ.items() if not key.startswith("WANDB_")}
    done = subprocess.run(
        [sys.executable, "-c", code, str(tmp_path)],
        env=variables | {"HOME": str(tmp_path), "NETRC": str(tmp_path / "none")},
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        timeout=120,
        check=True,
    )
    assert re.search(r"spec\.learner\.reportTo: wandb cannot start .* put WANDB_API_KEY into", done.stdout), done.stderr


def test_a_sink_that_fails_is_given_up_and_the_others_go_on(caplog: pytest.LogCaptureFixture) -> None:
    broken, whole = Sink(fails=True), Sink()
    sinks = Trackers([broken, whole])
    with caplog.at_level(logging.WARNING):
        sinks.log(IterationRecord(**LINE | {"iteration": 1}))
        sinks.log(IterationRecord(**LINE))
    assert whole.logged == [(1, -0.5), (2, -0.5)]
    assert [r.message for r in caplog.records] == ["Sink failed; training continues without it"]
    sinks.close()
    assert whole.is_closed


def test_closing_a_slow_sink_times_out(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(trackers, "_CLOSE_SECONDS", 0.1)
    slow = Sink(close_seconds=0.5)
    Trackers([slow]).close()
    assert not slow.is_closed


def test_public_settings_omit_secrets() -> None:
    settings: dict[str, Any] = public_settings(job("wandb"))
    assert "s3cret" not in str(settings)
    assert settings["algorithm"]["name"] == "raftpp"
    assert settings["learner"]["learningRate"] == 1e-6


def test_no_sink_is_opened_by_default(tmp_path: Path) -> None:
    open_trackers(job(), tmp_path).close()
    assert list(tmp_path.iterdir()) == []


@pytest.mark.parametrize(("name", "module"), [("tensorboard", "torch.utils.tensorboard"), ("wandb", "wandb")])
def test_a_sink_that_is_not_installed_is_named_with_the_extra_that_has_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, name: str, module: str
) -> None:
    monkeypatch.setitem(sys.modules, module, None)  # importing it fails
    with pytest.raises(ValueError, match=rf"{name} is not installed .* run gvm setup"):
        open_trackers(job(name), tmp_path)


def test_the_last_supervised_loss_is_logged():
    line = IterationRecord(iteration=0, sft={"max_steps": 2, "num_examples": 8, "losses": [2.0, 0.5]})
    assert flat_figures(line)["sft/loss"] == 0.5


def test_nested_figures_are_named_by_their_path() -> None:
    figures = flat_figures(IterationRecord(**featured(LINE)))
    expected = {
        "cost_total/replay": 2000,
        "work/without_gradient": 400,
        "train/no_gradient_token_fraction": 0.4,
        "decisions/replay/value": 52,
        "decisions/baseline/measured/explained": 0.3,
        "reward_parts/format/mean": 0.9,
        "sources/code/num_samples": 5,
        "eval/heldout/pass_at/8": 0.75,
    }
    assert figures.items() >= expected.items()


def test_mlflow_without_a_server_is_refused_with_the_fix(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("MLFLOW_TRACKING_URI", raising=False)
    with pytest.raises(ValueError, match=r"mlflow has no server; put MLFLOW_TRACKING_URI into spec\.learner\.env"):
        open_trackers(job("mlflow"), tmp_path)
