"""storage.mirror against a real S3 server on the loopback. Every client has an endpoint and keys."""

import os
import shutil
import signal
import subprocess
import sys
import time
import traceback

import pytest
from mirrored_runs import MirroredRun
from needed import HAS_S3, NO_S3
from s3_server import BUCKET, KEYS, READ_ONLY_KEYS, s3_server
from tests.support.job_files import RAFT_JOB

from gvm_api.errors import InvalidInputError
from gvm_api.outages import OutageError
from gvm_cli.run.ports import free_ports
from gvm_trainer.checkpoints.mirror import layout

pytestmark = pytest.mark.skipif(not HAS_S3, reason=NO_S3)


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    with s3_server(tmp_path_factory.mktemp("s3")) as running:
        yield running


@pytest.fixture
def run_in(server, tmp_path, monkeypatch):
    def run(name, keys=KEYS, **mirror):
        for variable, value in keys.items():
            monkeypatch.setenv(variable, value)
        mirror = {"url": f"s3://{BUCKET}/{tmp_path.name}/", "endpoint": server.endpoint} | mirror
        return MirroredRun(tmp_path / name, mirror, {"spec/runPolicy/outageDeadlineSeconds": 1})

    return run


@pytest.mark.slow
def test_a_checkpoint_of_several_parts_comes_back(run_in):
    weights = os.urandom(20 * 2**20 + 1)
    run = run_in("a", {name: f"{value}\n" for name, value in KEYS.items()})  # as in a Secret made from files
    assert run.restore() == ""
    run.train(1, weights=weights)
    run.finish()
    again = run_in("b")
    again.restore()
    assert (again.path / "checkpoints/iteration-000001/state/weights").read_bytes() == weights


@pytest.mark.parametrize(
    ("keys", "words"),
    [
        (KEYS | {"AWS_SECRET_ACCESS_KEY": "a-wrong-secret"}, "cannot be listed: .*SignatureDoesNotMatch"),
        (KEYS | {"AWS_ACCESS_KEY_ID": "AKIDUNKNOWN"}, "cannot be listed: .*InvalidAccessKeyId"),
        (READ_ONLY_KEYS, "cannot be written: .*AccessDenied"),
    ],
)
def test_store_refusal_ends_a_new_run_with_its_message_and_without_credentials(run_in, keys, words):
    with pytest.raises(InvalidInputError, match=f"^spec.storage.mirror: .*{words}.*; check the url") as refusal:
        run_in("a", keys).restore()
    assert not [value for value in keys.values() if value in "".join(traceback.format_exception(refusal.value))]


def test_unreachable_store_is_an_outage_for_a_new_run(run_in):
    (port,) = free_ports(1)
    with pytest.raises(OutageError, match=r"cannot be listed: .*Connection refused"):
        run_in("a", endpoint=f"http://127.0.0.1:{port}", timeoutSeconds=0.2).restore()


def test_a_store_that_hangs_is_reported_until_it_has_caught_up(run_in, server, tmp_path):
    run = run_in("a", timeoutSeconds=0.5)
    run.train(1)
    with server.hanging(), pytest.raises(OutageError, match=r"cannot be listed: .*TimedOut"):
        run.finish()
    assert "TimedOut" in run.troubles[-1]
    patient = run_in("a")
    patient.finish()
    assert (patient.troubles, layout.complete_checkpoints(server.keys(tmp_path.name))) == ([""], [1])


@pytest.mark.slow
def test_killed_during_an_upload_and_without_its_directory_a_run_ends_with_the_same_weights(server, tmp_path):
    def start(name, *settings):
        settings = ("algorithm.maxIterations=4", "storage.checkpointEveryIterations=1", *settings)
        command = [sys.executable, "-m", "benchmarks.lab", str(RAFT_JOB), f"--run-dir={tmp_path / name}"]
        return subprocess.Popen([*command, *(f"--set={each}" for each in settings)], env=os.environ | KEYS)

    def is_uploading():
        keys = server.keys("killed")
        complete = layout.complete_checkpoints(keys)
        return bool(complete) and max(layout.iteration_of(key) or 0 for key in keys) > complete[-1]

    mirror = f"storage.mirror={{url: 's3://{BUCKET}/killed', endpoint: '{server.endpoint}'}}"
    with start("run", mirror) as learner:
        try:
            while not is_uploading():  # it only runs between two looks
                assert learner.poll() is None
                learner.send_signal(signal.SIGCONT)
                time.sleep(0.03 if (tmp_path / "run/checkpoints").exists() else 1.0)
                learner.send_signal(signal.SIGSTOP)
        finally:
            learner.kill()
    first_line = (tmp_path / "run/metrics.jsonl").read_text().splitlines()[0]
    shutil.rmtree(tmp_path / "run")
    assert start("run", mirror).wait(1800) == 0
    assert start("plain").wait(1800) == 0
    model = "checkpoints/final/model.safetensors"
    assert (tmp_path / "run/metrics.jsonl").read_text().splitlines()[0] == first_line
    assert (tmp_path / "run" / model).read_bytes() == (tmp_path / "plain" / model).read_bytes()
    assert bytes(server.store("killed").get(model).bytes()) == (tmp_path / "plain" / model).read_bytes()
