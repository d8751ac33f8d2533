"""Experiment trackers: their own readers can read what we write, and a failing tracker does not stop the run."""

import asyncio
import os
import queue
import re
import subprocess
import sys
import threading
from pathlib import Path
from typing import Any

import pytest
import wandb
import yaml
from cluster_in_memory import new_job
from featured_records import featured
from tensorboard.backend.event_processing.event_accumulator import EventAccumulator

from gvm_api.iteration import IterationRecord
from gvm_api.outages import Outage
from gvm_api.spec import GVMTrainingJob
from gvm_runs.directory import RunDirectory
from gvm_runs.rewind import Rewind
from gvm_trainer.checkpoints import rewinding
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


class HangingSink:
    def __init__(self) -> None:
        self.may_close, self.is_closed = threading.Event(), False

    def close(self, *, has_succeeded: bool) -> None:
        self.is_closed = self.may_close.wait(60)


def losses(folder: Path) -> list[tuple[int, float]]:
    return [(event.step, event.value) for event in EventAccumulator(str(folder)).Reload().Scalars("train/loss")]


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


def test_a_tracker_that_was_down_at_the_start_is_tried_again_and_gets_all_values(tmp_path: Path) -> None:
    (tmp_path / "tensorboard").write_text("a file where a folder should be")
    troubles: queue.Queue[str] = queue.Queue()
    sinks = open_trackers(job("tensorboard"), tmp_path, on_trouble=troubles.put)
    sinks.log(IterationRecord(**LINE | {"iteration": 1}))
    for _ in range(2):
        assert troubles.get(timeout=60).startswith("tensorboard fails, so its values are kept and it is tried again")

    (tmp_path / "tensorboard").unlink()
    sinks.log(IterationRecord(**LINE))

    assert troubles.get(timeout=60) == ""
    sinks.close()
    assert losses(tmp_path / "tensorboard") == [(1, -0.5), (2, -0.5)]


def test_going_back_starts_a_new_run_in_each_tracker_with_the_iterations_that_stay(tmp_path: Path) -> None:
    run, rewind = RunDirectory(tmp_path), Rewind(id="back", iteration=1)
    lines = [IterationRecord(**LINE | {"iteration": iteration}) for iteration in (1, 2, 3)]
    run.checkpoints.mkdir()
    run.metrics.write_text("".join(f"{line.to_json()}\n" for line in lines))
    for name in ("wandb-id", "mlflow-id"):
        (tmp_path / name).write_text("abandoned")
    sinks = open_trackers(job("tensorboard"), tmp_path)
    for line in lines:
        sinks.log(line)
    sinks.close()

    rewinding.begin(rewind.added_to(job("tensorboard")), rewind, run)
    asyncio.run(rewinding.finish(rewind, run, None, Outage("the mirror", deadline_seconds=0)))
    sinks = open_trackers(job("tensorboard"), tmp_path, first_iteration=2)
    sinks.log(IterationRecord(**LINE | {"loss": 1.0}))
    sinks.close()

    assert losses(run.tensorboard) == [(1, -0.5), (2, 1.0)]
    assert losses(run.abandoned / "back/tensorboard") == [(1, -0.5), (2, -0.5), (3, -0.5)]
    assert sorted(path.name for path in tmp_path.rglob("*-id")) == ["mlflow-id", "wandb-id"]
    assert not list(tmp_path.glob("*-id"))


def test_a_tracker_that_refuses_ends_no_run_that_has_a_checkpoint_and_the_others_go_on(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.delenv("MLFLOW_TRACKING_URI", raising=False)
    monkeypatch.setitem(sys.modules, "wandb", None)  # importing it fails
    troubles: list[str] = []
    sinks = open_trackers(
        job("mlflow", "wandb", "tensorboard"), tmp_path, first_iteration=2, on_trouble=troubles.append
    )
    sinks.log(IterationRecord(**LINE))
    sinks.close()
    assert re.fullmatch("mlflow fails.*has no server.*; wandb fails.*is not installed.*", troubles[-1])
    assert "mlflow lacks 1 iteration;" in caplog.text
    assert losses(tmp_path / "tensorboard") == [(2, -0.5)]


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


def test_closing_a_slow_sink_times_out_and_does_not_hold_up_the_others(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(trackers, "_CLOSE_SECONDS", 0.5)
    slow, quick = HangingSink(), HangingSink()
    quick.may_close.set()
    Trackers([slow, quick]).close()
    assert (slow.is_closed, quick.is_closed) == (False, True)
    slow.may_close.set()


def test_public_settings_omit_secrets() -> None:
    settings: dict[str, Any] = public_settings(job("wandb"))
    assert "s3cret" not in str(settings)
    assert settings["algorithm"]["name"] == job().spec.algorithm.name
    assert settings["learner"]["learningRate"] == job().spec.learner.learning_rate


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
