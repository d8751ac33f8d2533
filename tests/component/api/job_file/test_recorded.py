"""A run continues with the settings that it recorded, whether `gvm run` or a learner in a cluster resumes it."""

import json
from pathlib import Path

import pytest
import yaml
from earlier_releases import ARCHIVES, FIRST, release_of, unpack
from typer.testing import CliRunner

from gvm_api.load import InvalidJobError, load_job, load_with_warnings
from gvm_cli.main import app
from gvm_cli.records import local_runs
from gvm_operator.children import manifests
from gvm_runs.directory import RunDirectory
from gvm_trainer.checkpoints import Checkpoints
from gvm_trainer.records.run_writer import Records, job_to_run

RUN, JOB = Path("run"), Path("job.yaml")
USED = ("gvm_paper", 8, 0.8, "fixed", "learner", 0, False)


def method(job):
    allocation, algorithm = job.spec.allocation, job.spec.algorithm
    return (
        *(allocation.policy, allocation.samples_per_prompt),
        *(allocation.discount, allocation.prior.source),
        *(algorithm.old_logprobs, algorithm.importance_cap, job.spec.replays),
    )


def job_file():
    return load_with_warnings(JOB, started=RunDirectory(RUN).read_job())[0]


def edit(file, **sections):
    job = yaml.safe_load(file.read_text())
    for section, fields in sections.items():
        job["spec"][section] |= fields
    file.write_text(yaml.safe_dump(job))


def files():
    return {path: path.read_bytes() for path in RUN.rglob("*") if path.is_file() and path.name != ".lock"}


@pytest.fixture
def first(tmp_path, monkeypatch):
    monkeypatch.chdir(unpack(FIRST, tmp_path))


@pytest.mark.usefixtures("first")
def test_the_job_file_of_0_1_0_resumes_its_run_with_that_release_s_meaning_every_time():
    with pytest.raises(InvalidJobError, match="gvm is retired"):
        load_job(JOB)
    for length in (7, 9):
        edit(JOB, algorithm={"maxIterations": length})
        before = (RUN / "job.yaml").read_bytes()
        local_runs.write_job(RUN, local_runs.check_same_job(job_file(), RUN))
        assert (RUN / "job.yaml").read_bytes() == before, "until the learner has loaded the checkpoint"
        assert method(job_to_run(local_runs.job_file(RUN), RUN)) == USED
        Records(RUN, saves_samples=True).keep_job(local_runs.job_file(RUN))
        recorded = RunDirectory(RUN).read_job()
        assert (method(recorded), recorded.spec.algorithm.max_iterations) == (USED, length)
        (RUN / "checkpoints/iteration-000004/ranks.pt").unlink(missing_ok=True)  # as with newer checkpoints


@pytest.mark.usefixtures("first")
def test_a_job_that_is_created_again_on_the_run_s_volume_gets_the_recorded_settings():
    mounted = Path("mounted.yaml")
    edit(JOB, allocation={"policy": "gvm_paper"})
    mounted.write_text(manifests.job_file(load_job(JOB)))  # with today's defaults written out
    for _ in range(2):
        assert method(job_to_run(mounted, RUN)) == USED
        Records(RUN, saves_samples=True).keep_job(mounted)
    assert method(job_to_run(mounted, Path("empty"))) == method(load_job(JOB))


@pytest.mark.usefixtures("first")
def test_a_run_whose_job_file_release_0_2_0_rewrote_is_read_as_it_ran():
    of_0_2_0 = {"schedule": "sequential", "prior": {"source": "predicted", "accepted": 1.0, "rejected": 1.0}}
    edit(RUN / "job.yaml", algorithm={"importanceCap": 2.0, "replay": {"maxAge": 32}}, allocation=of_0_2_0)
    assert method(RunDirectory(RUN).read_job()) == USED
    assert method(local_runs.check_same_job(job_file(), RUN)) == USED


@pytest.mark.usefixtures("first")
@pytest.mark.parametrize(
    "written",
    [
        {"allocation": {"policy": "uniform"}},
    ],
)
def test_runs_with_other_settings_of_0_1_0_resume_as_they_were(written):
    for file in (JOB, RUN / "job.yaml"):
        edit(file, **written)
    resumed = local_runs.check_same_job(job_file(), RUN)
    assert resumed.spec.allocation == RunDirectory(RUN).read_job().spec.allocation
    assert (method(resumed)[1:], resumed.spec.allocation.min_samples) == (USED[1:], 1)


@pytest.mark.usefixtures("first")
@pytest.mark.parametrize(
    ("section", "field", "value"),
    [
        ("allocation", "discount", 0.98),
        ("allocation", "policy", "uniform"),
        ("allocation", "samplesPerPrompt", 16.0),
        ("algorithm", "oldLogprobs", "rollout"),
        ("algorithm", "importanceCap", 3.0),
    ],
)
def test_a_changed_method_is_still_refused(section, field, value):
    edit(JOB, **{section: {field: value}})
    with pytest.raises(InvalidJobError, match=rf"spec\.{section}\.{field}: {value!r} differs from"):
        local_runs.check_same_job(job_file(), RUN)


@pytest.mark.parametrize("archive", ARCHIVES, ids=release_of)
@pytest.mark.parametrize("damaged", ["loop.json", "state/*.pt"])
def test_a_run_whose_checkpoints_do_not_load_is_refused_and_left_as_it_was(archive, damaged, tmp_path, monkeypatch):
    monkeypatch.chdir(unpack(archive, tmp_path))
    for file in RUN.glob(f"checkpoints/*/{damaged}"):
        file.write_bytes(file.read_bytes()[:-100])
    before = files()
    done = CliRunner().invoke(app, ["run", "job.yaml", "--run-dir", "run"])
    assert (done.exit_code, "iteration-000004" in done.stderr, "damaged" in done.stderr) == (2, True, True), done.output
    assert files() == before


@pytest.mark.parametrize("archive", ARCHIVES, ids=release_of)
def test_the_checkpoint_of_every_release_loads(archive, tmp_path):
    checkpoints = Checkpoints(unpack(archive, tmp_path) / "run", keep_last=1, keep_best=False)
    checkpoints.check()
    state, written = checkpoints.load(checkpoints.latest()), (checkpoints.latest() / "loop.json").read_text()
    assert (state.iteration, state.metrics_line.iteration) == (4, 4)
    if release_of(archive) == "0.2.0":
        drawn = [sample for group in json.loads(written)["ahead"]["groups"] for sample in group["samples"]]
        rollouts = [rollout for group in state.sampled[0].groups for rollout in group.rollouts]
        assert len(drawn) > 0
        assert [(r.token_ids.tolist(), r.logprobs.tolist(), r.reward) for r in rollouts] == [
            (sample["completion"]["tokenIds"], sample["completion"]["logprobs"], sample["reward"]) for sample in drawn
        ]
