"""What is uploaded, kept and restored, with a folder as the store. tests/integration has a real S3 server."""

import asyncio
import os
import shutil
import time

import pytest
from job_cases import job_with
from mirrored_runs import MirroredRun, checkpoint_names
from tests.support.lab import stand_ins

from gvm_api import yaml_format
from gvm_api.errors import InvalidInputError
from gvm_api.load import InvalidJobError, validate_job
from gvm_api.spec.mirror import MirrorSpec
from gvm_runs.directory import RunDirectory
from gvm_trainer.checkpoints.mirror.bucket import MirrorError, check_credentials, connect, part_bytes


@pytest.fixture
def store(tmp_path):
    return tmp_path / "store"


@pytest.fixture
def run_in(tmp_path, store):
    return lambda name, changes=None: MirroredRun(tmp_path / name, {"url": f"file://{store}"}, changes)


def finished(run, *iterations, best=None):
    for iteration in iterations:
        run.train(iteration, best=best)
    run.finish()
    return run


def test_the_mirror_has_records_checkpoints_and_the_model_but_no_logs(run_in, store):
    run = run_in("a")
    for name in ("logs/learner-0.log", "allocator.sqlite", "status.json", "wandb-id", "plans/.000002.json.writing"):
        (run.path / name).parent.mkdir(exist_ok=True)
        (run.path / name).write_text("x")
    finished(run, 1)
    assert {str(file.relative_to(store)) for file in store.rglob("*") if file.is_file()} == {
        *(".owner", "job.yaml", "inputs.json", "metrics.jsonl", "wandb-id", "run-id", "plans/000001.json"),
        *(f"checkpoints/iteration-000001/{name}" for name in ("job.yaml", "inputs.json", "run-id")),
        *(f"checkpoints/iteration-000001/{name}" for name in ("SHA256SUMS", "loop.json", "state/weights")),
        *("checkpoints/final/model.safetensors", "checkpoints/final/SHA256SUMS"),
    }
    assert (run.troubles, run.uploader.state().iteration) == ([""], 1)


def test_the_mirror_keeps_the_newest_and_the_best_and_both_come_back(run_in, store):
    run = run_in("a")
    for iteration in (1, 2, 3, 4):
        finished(run, iteration, best=1)
    assert checkpoint_names(store) == ["final", "iteration-000001", "iteration-000003", "iteration-000004"]
    again = run_in("b", {"metadata/name": "elsewhere", "spec/algorithm/maxIterations": 77})
    assert again.restore() == ""
    assert checkpoint_names(again.path) == ["iteration-000004"], "training does not wait for the best one"
    again.upload()
    assert checkpoint_names(again.path) == ["iteration-000001", "iteration-000004"]
    assert (again.path / "metrics.jsonl").read_text() == (run.path / "metrics.jsonl").read_text()
    assert "elsewhere" in (again.path / "job.yaml").read_text()


def test_a_restarted_learner_sends_no_checkpoint_again(run_in):
    run_in("a").train(1, weights=bytes(10**6))
    run_in("a").finish()
    again = run_in("a")
    again.finish()
    assert again.uploader.state().bytes_uploaded < 10**5


def test_a_repeated_iteration_replaces_the_earlier_one_but_none_after_it(run_in, store):
    finished(run_in("a"), 1, 2, 3)
    run = run_in("a")
    for name in ("iteration-000002", "iteration-000003"):
        shutil.rmtree(run.path / "checkpoints" / name)
    run.train(2, weights=b"WEIGHTS")
    run.finish(b"MODEL")
    assert checkpoint_names(store) == ["final", "iteration-000002", "iteration-000003"]
    assert (store / "checkpoints/iteration-000002/state/weights").read_bytes() == b"WEIGHTS"
    assert (store / "checkpoints/final/model.safetensors").read_bytes() == b"MODEL"


@pytest.mark.parametrize(
    ("lost", "said"), [("SHA256SUMS", ""), ("state/weights", "is damaged (state/weights is missing); the run contin")]
)
def test_an_unfinished_or_damaged_checkpoint_is_passed_over(run_in, store, lost, said):
    finished(run_in("a"), 1, 2)
    (store / "checkpoints/iteration-000002" / lost).unlink()
    again = run_in("b")
    warning = again.restore()
    assert (said in warning, bool(warning)) == (True, bool(said))
    assert [path.name for path in (again.path / "checkpoints").iterdir()] == ["iteration-000001"]


def test_a_run_does_not_start_over_because_all_checkpoints_are_damaged(run_in, store):
    finished(run_in("a"), 1)
    (store / "checkpoints/iteration-000001/state/weights").write_bytes(b"weighTs")
    with pytest.raises(InvalidInputError, match=r"state/weights has changed.*no intact one"):
        run_in("b").restore()


@pytest.mark.parametrize(
    ("field", "value"), [("algorithm.seed", 7), ("learner.learningRate", 0.5), ("reward.acceptThreshold", 0.25)]
)
def test_the_run_of_another_job_in_a_sweep_is_not_resumed(run_in, field, value):
    finished(run_in("a"), 1)
    with pytest.raises(InvalidInputError, match=rf"holds a run whose spec\.{field} is .*, not {value}; change"):
        run_in("b", {f"spec/{field.replace('.', '/')}": value}).restore()


def test_a_run_that_continues_elsewhere_is_not_overwritten_by_its_predecessor(run_in, store):
    first = finished(run_in("a"), 1)
    run_in("mistaken").restore()  # and then fails to load the checkpoint
    finished(first, 2)
    second = run_in("b")
    second.restore()
    second.finish()
    with pytest.raises(MirrorError, match="another run has begun or continued in file://"):
        finished(first, 3)
    assert "iteration-000003" not in checkpoint_names(store)
    assert first.uploader.state().message == first.troubles[-1] != ""
    (store / ".owner").unlink()
    first.finish()
    assert "iteration-000003" in checkpoint_names(store)


def test_a_store_that_cannot_keep_up_gets_the_newest_and_the_best(run_in, store):
    run = run_in("a")
    for iteration in (1, 2, 3):
        run.train(iteration, best=1)
    run.uploader.wake()
    run.upload()
    assert checkpoint_names(store) == ["iteration-000001", "iteration-000003"]
    shutil.rmtree(store / "checkpoints/iteration-000001")
    assert run_in("b").restore().startswith("the best checkpoint, iteration-000001, had not been uploaded")


def test_checkpoints_that_are_damaged_on_the_volume_come_from_the_mirror(run_in):
    run = finished(run_in("a"), 1)
    weights = run.path / "checkpoints/iteration-000001/state/weights"
    weights.write_bytes(b"rot")
    assert run.restore().endswith("continues from the mirror")
    assert weights.read_bytes() == b"weights"


def test_a_checkpoint_is_not_deleted_while_it_is_uploaded(run_in):
    run = run_in("a")
    run.train(1)

    async def upload():
        async with run.checkpoints.held(1):
            for iteration in (2, 3, 4):
                run.train(iteration)
            assert checkpoint_names(run.path) == ["iteration-000001", "iteration-000003", "iteration-000004"]

    asyncio.run(upload())
    run.finish()
    assert checkpoint_names(run.path) == ["final", "iteration-000003", "iteration-000004"]


def test_a_killed_run_whose_directory_is_lost_ends_with_the_same_policy(tmp_path, store):
    class KilledError(Exception):
        pass

    def run(name, update=lambda: None, **storage):
        file = stand_ins.write_job(tmp_path, checkpoint_every=1, maxStaleness=1, maxIterations=4)
        job = yaml_format.load_all(file.read_text())[0]
        job["spec"]["storage"] |= storage
        file.write_text(yaml_format.dump(job))
        return stand_ins.run(file, tmp_path / name, update=update, draw=lambda _: None)

    def kill_once_uploaded():
        if (tmp_path / "lost/checkpoints/iteration-000002").exists():
            deadline = time.monotonic() + 120
            while not (store / "checkpoints/iteration-000002/SHA256SUMS").exists() and time.monotonic() < deadline:
                time.sleep(0.01)
            raise KilledError

    mirror = {"url": f"file://{store}"}
    with pytest.raises(KilledError):
        run("lost", kill_once_uploaded, mirror=mirror)
    first_line = (store / "metrics.jsonl").read_text().splitlines()[0]
    assert run("restored", mirror=mirror) == run("plain")
    assert (store / "metrics.jsonl").read_text().splitlines()[0] == first_line
    assert [record.iteration for record in RunDirectory(store).read_metrics().records] == [0, 1, 2, 3, 4]


def test_credentials_leave_the_environment(monkeypatch, store):
    for name in ("AWS_SECRET_ACCESS_KEY", "AWS_WEB_IDENTITY_TOKEN_FILE", "AZURE_CLIENT_SECRET", "AWS_REGION"):
        monkeypatch.setenv(name, "hidden")
    connect(MirrorSpec(url=f"file://{store}"))
    assert [name for name, value in os.environ.items() if value == "hidden"] == ["AWS_REGION"]


@pytest.mark.parametrize("credentials", [{}, {"AWS_ACCESS_KEY_ID": ""}, {"AZURE_CLIENT_SECRET": "x"}])
def test_an_endpoint_needs_credentials(credentials):
    with pytest.raises(ValueError, match=r"no credentials for http://127\.0\.0\.1:1; pass them through learner\.envF"):
        check_credentials(MirrorSpec(url="s3://a/b", endpoint="http://127.0.0.1:1"), credentials)


@pytest.mark.parametrize(
    "mirror",
    [
        *(
            {"url": url}
            for url in ("s3://key:hidden@a/b", "az://a/b?sig=hidden", "https://hidden/b", "hidden", "s3://")
        ),
        *({"url": "s3://a", "endpoint": each} for each in ("http://key:hidden@a", "hidden:9000", "http://a?s=hidden")),
    ],
    ids=str,
)
def test_a_bad_address_is_refused_and_not_repeated(mirror):
    with pytest.raises(InvalidJobError, match=r"spec\.storage\.mirror\.\w+: is not .*; write") as refusal:
        validate_job(job_with({"spec/storage/mirror": mirror}))
    assert "hidden" not in str(refusal.value)


@pytest.mark.parametrize("num_bytes", [0, 52 * 10**9, 106 * 10**9, 5 * 2**40])
def test_parts_are_within_the_limits_of_s3(num_bytes):
    assert 5 * 2**20 <= part_bytes(num_bytes) <= 5 * 2**30
    assert num_bytes / part_bytes(num_bytes) <= 10_000


def test_a_new_volume_gets_the_record_of_the_job_too(run_in):
    first, again = finished(run_in("a"), 1), run_in("b")
    (again.path / "job.yaml").unlink()
    again.restore()
    assert (again.path / "job.yaml").read_text() == (first.path / "job.yaml").read_text()


def test_a_checkpoint_of_sft_that_is_replaced_during_its_upload_is_not_marked_complete(run_in, store, monkeypatch):
    run, mirrored = run_in("a"), store / "checkpoints/iteration-000000"
    run.train(0, weights=b"step 1")
    upload = type(run.bucket).upload

    async def replacing(bucket, key, path):
        monkeypatch.undo()
        await upload(bucket, key, path)
        run.train(0, weights=b"step 2")

    monkeypatch.setattr(type(run.bucket), "upload", replacing)
    asyncio.run(run.uploader.flush())
    assert not (mirrored / "SHA256SUMS").exists()
    asyncio.run(run.uploader.flush())
    assert (mirrored / "SHA256SUMS").exists()
    assert (mirrored / "state/weights").read_bytes() == b"step 2"
