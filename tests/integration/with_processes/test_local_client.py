"""The Python client around a real `gvm run`, whose processes are tiny programs."""

import json
import signal
from pathlib import Path

import numpy as np
import pytest
from local_runs import manifest, wait_for

import gvm_client
from gvm_cli.records.process_record import runner_of

LEARNER = """
import os, pathlib, time
run = pathlib.Path(os.environ["GVM_RUN_DIR"])
(run / "metrics.jsonl").write_text('{"iteration": 0}\\n{"iteration": 1, "accept_rate": 0.25}\\n{"iterati')
while not pathlib.Path("go").exists():
    time.sleep(0.02)
(run / "checkpoints/final").mkdir(parents=True)
(run / "checkpoints/final/config.json").write_text("{}")
"""


@pytest.fixture(autouse=True)
def _in_a_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def job_of(**programs):
    job = manifest(**programs)
    job["spec"]["model"]["path"] = "org/model"
    return job


def test_a_job_is_submitted_followed_stopped_resumed_and_downloaded():
    written = job_of(learner=LEARNER)
    written["spec"]["algorithm"] = {"seed": np.int64(3)}
    job = gvm_client.submit(written)
    try:
        assert wait_for(job.metrics) == [{"iteration": 0}, {"iteration": 1, "accept_rate": 0.25}]
        with pytest.raises(TimeoutError, match="goes on"):
            job.wait(timeout=0.01)
        with pytest.raises(FileNotFoundError, match="has no checkpoints/final; its phase is Starting"):
            job.download("model")
        gvm_client.attach("runs/a").stop()
        with pytest.raises(gvm_client.JobError, match="Suspended: interrupted"):
            job.wait(timeout=60)
    finally:
        job.stop()
    Path("go").touch()
    Path("job.yaml").write_text(json.dumps(written, default=int))
    again = gvm_client.submit("job.yaml")
    assert again.wait(timeout=120).phase == "Succeeded"
    assert again.run_dir == job.run_dir
    assert (again.download("out/model") / "config.json").read_text() == "{}"
    assert again.download("copy.jsonl", "metrics.jsonl").is_file()
    assert [path.name for path in Path("out").iterdir()] == ["model"]
    with pytest.raises(FileExistsError):
        again.download("out/model")
    with pytest.raises(ValueError, match="not in the run directory"):
        again.download("x", "../../job.yaml")


def test_a_run_that_was_killed_is_not_waited_for():
    job = gvm_client.submit(job_of(learner=LEARNER), run_dir="elsewhere")
    runner_of(Path("elsewhere/processes.json")).send_signal(signal.SIGKILL)
    with pytest.raises(gvm_client.JobError, match="it was killed"):
        job.wait(timeout=60)


def test_failure_is_raised_with_the_learner_error_message():
    with pytest.raises(gvm_client.JobError, match="ZeroDivisionError"):
        gvm_client.submit(job_of(learner="1 / 0", policy={"backoffLimit": 0})).wait(timeout=120)


@pytest.mark.parametrize(
    ("part", "fields", "words"),
    [
        ("algorithm", {"maxIteration": 3}, "did you mean 'maxIterations'"),
        ("model", {"path": Path("/no")}, "model.path"),
    ],
)
def test_an_invalid_job_is_refused_at_once(part, fields, words):
    job = job_of()
    job["spec"][part] = fields
    with pytest.raises(gvm_client.InvalidJobError, match=words) as raised:
        gvm_client.submit(job)
    (error,) = raised.value.errors
    assert error.field == f"spec.{part}.{next(iter(fields))}"
    assert error.fix
    assert not Path("runs").exists()
