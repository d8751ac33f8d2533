"""Which checkpoint a learner starts from: only its own job's, the newest one, and in spite of a failing store."""

import asyncio
import shutil
import threading
from collections import Counter
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import httpx2
import pytest
from job_cases import job_with
from mirrored_runs import MirroredRun, checkpoint_names, inputs_of

from gvm_allocator.app import create_app
from gvm_allocator.service.store import Store
from gvm_api.errors import InvalidInputError
from gvm_api.load import validate_job
from gvm_api.outages import OutageError
from gvm_api.spec.mirror import MirrorSpec
from gvm_runs.disk.checksums import write_sums
from gvm_trainer.allocation.client import AllocatorClient
from gvm_trainer.checkpoints.migrations.unrecorded import UNRECORDED
from gvm_trainer.checkpoints.mirror import bucket, restoring
from gvm_trainer.checkpoints.mirror.bucket import MirrorError, connect
from gvm_trainer.checkpoints.mirror.uploading import TakenError
from gvm_trainer.steps.starting_point import prepare

SEED, RATE = "spec/algorithm/seed", "spec/learner/learningRate"
DEADLINE = {"spec/runPolicy/outageDeadlineSeconds": 20}
WEIGHTS = "checkpoints/iteration-000005/state/weights"


@pytest.fixture(autouse=True)
def _without_pauses(monkeypatch):
    sleep = asyncio.sleep
    monkeypatch.setattr(asyncio, "sleep", lambda _: sleep(0))


@pytest.fixture
def store(tmp_path):
    return tmp_path / "store"


@pytest.fixture
def run_in(tmp_path, store):
    return lambda name, changes=None: MirroredRun(tmp_path / name, {"url": f"file://{store}"}, changes)


def trained(run, *iterations, **options):
    for iteration in iterations:
        run.train(iteration, **options)
        run.upload()
    return run


def resume_without_mirror(run, changes):
    job = validate_job(job_with(changes))
    return asyncio.run(prepare(job, run.path, run.checkpoints, run.startup, inputs_of(job)))


def as_of_release_4(folder):
    for file in [*folder.rglob("run-id"), *folder.rglob("inputs.json")]:
        file.unlink()
    for checkpoint in folder.glob("checkpoints/iteration-*"):
        for name in ("job.yaml", "SHA256SUMS"):
            (checkpoint / name).unlink()
        write_sums(checkpoint, {})


def test_of_two_jobs_that_start_together_one_gets_the_mirror_and_the_other_is_refused(run_in):
    first, second = run_in("a", {SEED: 0}), run_in("b", {SEED: 1})
    assert (first.restore(), second.restore()) == ("", "")
    first.upload()
    for step in (second.upload, second.uploader.check):
        with pytest.raises(TakenError):
            step()
    trained(first, 5, weights=b"of seed 0")
    for name in ("b", "new"):
        with pytest.raises(InvalidInputError, match=r"holds a run whose spec\.algorithm\.seed is 0, not 1"):
            run_in(name, {SEED: 1}).restore()


def test_run_identity_comes_from_the_checkpoint_not_the_job_file(run_in, store):
    trained(run_in("a", {SEED: 0}), 5)
    other = run_in("b", {SEED: 1})
    shutil.copy(other.path / "job.yaml", store)
    with pytest.raises(InvalidInputError, match=r"seed is 0, not 1"):
        other.restore()
    assert run_in("c", {SEED: 0}).restore() == ""


@pytest.mark.parametrize("iteration", [4, 6], ids=["behind", "ahead"])
def test_a_run_on_other_prompts_neither_takes_the_mirror_nor_loses_its_own_files(run_in, iteration):
    trained(run_in("a"), 5, data="of sums")
    other, twin = run_in("b"), run_in("c")
    other.train(iteration, data="of poems")
    with pytest.raises(InvalidInputError, match=r"holds a run with other prompts; give each run its own url"):
        other.restore()
    assert checkpoint_names(other.path) == [f"iteration-{iteration:06}"]
    twin.train(iteration, data="of sums")
    twin.restore()
    assert twin.checkpoints.next_iteration == max(5, iteration) + 1


@pytest.mark.parametrize(
    "end",
    [
        *("checkpoints/final", "checkpoints/best/", "checkpoints/iteration-000010/model"),
        *("checkpoint-500", "global_step_40/actor/huggingface"),
    ],
)
def test_without_fingerprints_similar_model_paths_are_not_taken_for_a_moved_model(run_in, store, end):
    trained(run_in("a", {"spec/model/path": f"/runs/sft-1/{end}"}), 5)
    as_of_release_4(store)
    with pytest.raises(InvalidInputError, match=r"holds a run whose spec\.model\.path is"):
        run_in("b", {"spec/model/path": f"/runs/sft-2/{end}"}).restore()
    assert run_in("c", {"spec/model/path": f"/mnt/sft-1/{end}"}).restore() == str(UNRECORDED)


def test_a_shared_mirror_tells_models_apart_by_their_weights(run_in, tmp_path):
    def model(name, weights):
        (tmp_path / name).mkdir(parents=True, exist_ok=True)
        (tmp_path / name / "pytorch_model.bin").write_text(weights)
        return {"spec/model/path": str(tmp_path / name)}

    trained(run_in("a", model("sft-v1/merged", "first")), 5)
    with pytest.raises(InvalidInputError, match=r"holds a run whose spec\.model\.path is"):
        run_in("b", model("sft-v2/merged", "second")).restore()
    with pytest.raises(InvalidInputError, match=r"spec\.model\.path is a model with other weights than"):
        run_in("c", model("sft-v1/merged", "second")).restore()
    assert run_in("d", model("renamed", "first")).restore() == ""


def test_each_file_of_the_last_upload_renews_its_deadline(run_in, store, monkeypatch):
    run, tried = run_in("a"), set()
    run.train(1)
    run.train(2)
    upload = run.bucket.upload

    async def works_at_the_second_attempt(key, file):
        if key not in tried:
            tried.add(key)
            raise MirrorError("SlowDown", status=503)
        await upload(key, file)

    monkeypatch.setattr(run.bucket, "upload", works_at_the_second_attempt)
    monkeypatch.setattr(run.uploader, "deadline_seconds", 0.5)
    run.finish()
    assert checkpoint_names(store) == ["final", "iteration-000001", "iteration-000002"]


def test_a_job_without_a_checkpoint_keeps_its_mirror_only_while_it_runs(run_in, monkeypatch):
    first = run_in("a", {RATE: 0.5})
    first.upload()
    with monkeypatch.context() as patch:
        patch.setattr(restoring.asyncio, "sleep", lambda _: first.uploader._upload_pass())
        with pytest.raises(InvalidInputError, match=r"learningRate is 0\.5, not"):
            run_in("b").restore()
    corrected = run_in("b")
    assert "another job, which ended without a checkpoint" in corrected.restore()
    trained(corrected, 1)


@pytest.mark.parametrize("is_old", [False, True])
def test_a_job_that_is_created_again_on_its_volume_may_change_all_but_model_and_seed(run_in, is_old):
    run = trained(run_in("a", {"spec/model/path": "/one/model"}), 5)
    if is_old:
        as_of_release_4(run.path)
    moved = {"spec/model/path": "/two/model", "spec/algorithm/maxIterations": 900, "metadata/name": "other"}
    assert resume_without_mirror(run, moved) == str(UNRECORDED) * is_old
    assert "than it had: spec.learner.learningRate" in resume_without_mirror(run, moved | {RATE: 0.5})
    for field, change in {"algorithm.seed": {SEED: 9}, "model.path": {"spec/model/path": "org/larger"}}.items():
        with pytest.raises(InvalidInputError, match=rf"holds a run whose spec\.{field} is"):
            resume_without_mirror(run, moved | change)


def test_a_teacher_may_move_but_not_change(run_in):
    def taught(**teacher):
        return {"spec/algorithm": {"name": "grpo", "teacher": teacher}, "spec/allocation": {"policy": "uniform"}}

    trained(run_in("a", taught(path="/one/large")), 5)
    with pytest.raises(InvalidInputError, match=r"holds a run whose spec\.algorithm\.teacher\.path is"):
        run_in("b", taught(path="/one/larger")).restore()
    run_in("c", taught(path="/two/large", sizeRatio=4)).restore()


@pytest.mark.parametrize("is_old", [False, True])
def test_a_changed_job_keeps_its_mirror(run_in, store, is_old):
    run = trained(run_in("a"), 5)
    for folder in (run.path, store) if is_old else ():
        as_of_release_4(folder)
    changed = run_in("a", {RATE: 0.5})
    changed.restore()
    trained(changed, 6)
    assert run_in("b", {RATE: 0.5}).restore() == ""


def test_a_checkpoint_that_was_copied_from_another_run_needs_the_same_job(run_in):
    source, target = trained(run_in("a"), 5), run_in("b")
    shutil.copytree(source.path / "checkpoints", target.path / "checkpoints")
    with pytest.raises(InvalidInputError, match=r"iteration-000005 holds a run whose spec\.learner\.learningRate"):
        resume_without_mirror(target, {RATE: 0.5})
    assert resume_without_mirror(target, {}) == ""


def test_a_run_that_returns_to_its_first_volume_continues_from_the_newer_mirror(run_in, store):
    old, moved = trained(run_in("old"), 5), run_in("moved")
    moved.restore()
    trained(moved, 495, 500)
    (store / ".owner").unlink()
    with pytest.raises(TakenError, match="continue from the newer checkpoint of iteration 500"):
        old.upload()
    assert checkpoint_names(store) == ["iteration-000495", "iteration-000500"]
    back = run_in("old")
    assert back.restore().endswith("than the volume's iteration-000005; the run continues from iteration-000500")
    assert (back.path / "metrics.jsonl").read_text() == (moved.path / "metrics.jsonl").read_text()
    trained(back, 505)
    assert checkpoint_names(store) == ["iteration-000500", "iteration-000505"]


def test_volume_newer_than_the_mirror_reclaims_the_mirror(run_in, store):
    first, moved = trained(run_in("a"), 5), run_in("moved")
    first.train(10)
    moved.restore()
    moved.upload()
    back = run_in("a")
    assert back.restore() == ""
    back.upload()
    assert checkpoint_names(store) == ["iteration-000005", "iteration-000010"]


def failing_ranges(run, monkeypatch, fails):
    """Counts the ranges of the weights that arrive. `fails(start)` says whether a request does not."""
    monkeypatch.setattr(bucket, "_PART_BYTES", 100)
    monkeypatch.setattr(bucket, "_AT_ONCE", 1)
    arrived, read = Counter(), run.bucket._read_range

    async def flaky(key, start, end):
        if key == WEIGHTS:
            if fails(start):
                raise MirrorError("slow down", status=503)
            arrived[start] += 1
        return await read(key, start, end)

    monkeypatch.setattr(run.bucket, "_read_range", flaky)
    return arrived


@pytest.mark.parametrize("is_spoilt", [False, True])
def test_a_restore_waits_for_the_store_and_keeps_what_it_has_even_over_a_restart(run_in, monkeypatch, is_spoilt):
    weights, attempts = bytes(range(250)) * 4, Counter()
    trained(run_in("a"), 5, weights=weights)
    first = run_in("b", DEADLINE)
    failing_ranges(first, monkeypatch, lambda start: start == 400)
    with pytest.raises(OutageError, match="the mirror has been unavailable for 20 s"):
        first.restore()
    assert first.startup.progress.stage.startswith("waiting for the mirror, attempt ")
    assert first.startup.progress.troubles["Mirrored"].endswith("slow down")
    if is_spoilt:
        next(first.path.rglob("weights")).write_bytes(bytes(400))
    second, stages = run_in("b", DEADLINE), []
    monkeypatch.setattr(second.startup, "stage", lambda *said: stages.append(said))
    arrived = failing_ranges(second, monkeypatch, lambda start: attempts.update([start]) or attempts[start] < 2)
    assert second.restore() == ""
    assert (second.path / WEIGHTS).read_bytes() == weights
    assert [path.name for path in (second.path / "checkpoints").iterdir()] == ["iteration-000005"]
    assert is_spoilt or arrived == Counter(range(400, 1000, 100))
    assert len({said for said in stages if said[0] == "restoring"}) >= 6
    assert ("verifying", 1.0) in stages


def test_a_run_with_a_checkpoint_outlasts_a_store_that_stays_away(run_in, monkeypatch):
    run = trained(run_in("a"), 5)

    async def refuse():
        raise MirrorError("no answer")

    monkeypatch.setattr(run.bucket, "sizes", refuse)
    assert run.restore().endswith("continues from its volume, although the mirror may have a newer checkpoint")


def test_an_allocator_on_a_new_volume_hears_of_the_restore(run_in, tmp_path):
    run, database = run_in("a"), Store(tmp_path / "allocator.sqlite")
    transport = httpx2.ASGITransport(create_app(database, "token", run_dir=run.path))

    async def restore():
        allocator = AllocatorClient("http://allocator", job="j", token="token", timeout_seconds=60, transport=transport)
        async with allocator:
            run.startup.stage("restoring", 0.25)
            await run.startup._report(allocator)

    asyncio.run(restore())
    heard = database.load_progress("j")
    database.close()
    assert (heard.phase, heard.stage, heard.stage_fraction) == ("Starting", "restoring", 0.25)


@pytest.mark.parametrize(
    ("status", "code", "num_faults", "is_lasting"),
    [(503, "SlowDown", 4, None), (400, "RequestTimeout", 1, False), (403, "AccessDenied", 1, True), (301, "", 1, True)],
)
def test_store_errors_are_classified_as_retryable_transient_or_permanent(
    monkeypatch, status, code, num_faults, is_lasting
):
    answers = [(status, f"<Error><Code>{code}</Code></Error>".encode())] * num_faults + [(200, b"content")]

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            status, body = answers.pop(0)
            self.send_response(status)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

    for name in ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"):
        monkeypatch.setenv(name, "of-the-tests")
    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        store = connect.__wrapped__(MirrorSpec(url="s3://b/run", endpoint=f"http://127.0.0.1:{server.server_port}"))
        try:
            result = asyncio.run(store.read("file"))
        except MirrorError as error:
            result = error.is_lasting
            assert ("set AWS_REGION" in str(error)) == (status == 301)  # noqa: PT017
        server.shutdown()
    assert result == (b"content" if is_lasting is None else is_lasting)
