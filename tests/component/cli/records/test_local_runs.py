"""Run directories: choosing one, resuming one, and reading files truncated by a crash.

Cases of `choose`: nothing there · interrupted or failed · succeeded · fresh wanted · the job file changed early, or
late · a gap in the numbers · another job's directory with a name of ours · an empty folder · a broken job file.
"""

import json
import multiprocessing
import os
import tempfile
from pathlib import Path
from typing import Any

import pytest
from cluster_in_memory import new_job

from gvm_api.load import InvalidJobError, load_job, validate_job
from gvm_api.spec import GVMTrainingJob
from gvm_api.status import COLLAPSED, NO_GOOD_MODEL, Condition, JobProgress, JobStatus, Phase, RoleStatus
from gvm_cli.records import local_runs


def job_with(name: str = "a", **spec: Any) -> GVMTrainingJob:
    return validate_job(new_job(name, **spec))


def make_run(directory: Path, phase: Phase | None, name: str = "a") -> None:
    directory.mkdir(parents=True)
    local_runs.write_job(directory, job_with(name))
    if phase is not None:
        local_runs.write_status(directory, JobStatus(phase=phase))


def chosen(base: Path, *, job: str, fresh: bool) -> tuple[Path, bool]:
    choice = local_runs.choose(base, job=job_with(job), fresh=fresh)
    return choice.path, choice.resumes


def test_first_run_uses_the_base_directory(tmp_path: Path) -> None:
    assert chosen(tmp_path / "runs" / "a", job="a", fresh=False) == (tmp_path / "runs" / "a", False)
    assert not (tmp_path / "runs").exists(), "choosing makes nothing"


@pytest.mark.parametrize("phase", [None, "Pending", "Starting", "Running", "Suspended", "Failed"])
def test_a_run_that_did_not_succeed_is_resumed(tmp_path: Path, phase: Phase | None) -> None:
    make_run(tmp_path / "a", phase)
    assert chosen(tmp_path / "a", job="a", fresh=False) == (tmp_path / "a", True)
    assert chosen(tmp_path / "a", job="a", fresh=True) == (tmp_path / "a-2", False)


def test_the_current_directory_can_be_resumed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    make_run(tmp_path / "a", "Failed")
    monkeypatch.chdir(tmp_path / "a")
    assert chosen(Path(), job="a", fresh=False) == (tmp_path / "a", True)


def test_a_new_run_starts_beside_one_that_succeeded(tmp_path: Path) -> None:
    make_run(tmp_path / "a", "Succeeded")
    assert chosen(tmp_path / "a", job="a", fresh=False) == (tmp_path / "a-2", False)


def test_a_run_that_has_finished_without_a_good_model_is_not_resumed(tmp_path: Path) -> None:
    make_run(tmp_path / "a", None)
    failed = Condition(type="Failed", status="True", reason=NO_GOOD_MODEL, last_transition_time="2026-01-01T00:00:00Z")
    status = JobStatus(phase="Failed", progress=JobProgress(has_no_good_model=True))
    local_runs.write_status(tmp_path / "a", status)
    assert why(tmp_path / "a") == ", which failed", "it crashed before it had one"
    local_runs.write_status(tmp_path / "a", status.model_copy(update={"conditions": (failed,)}))
    assert f"next to {tmp_path / 'a'}, which has no good model" in why(tmp_path / "a")


def test_a_run_that_has_collapsed_is_not_said_to_have_succeeded(tmp_path: Path) -> None:
    make_run(base := tmp_path / "a", None)
    (base / "checkpoints/iteration-000001").mkdir(parents=True)
    finding = Condition(type="Learning", status="False", reason=COLLAPSED, last_transition_time="2026-01-01T00:00:00Z")
    local_runs.write_status(base, JobStatus(phase="Succeeded", conditions=(finding,)))
    assert f"next to {base}, which collapsed" in why(base)
    assert local_runs.choose_to_continue(base, job=job_with()).why == ", which collapsed"


def why(base: Path, *, fresh: bool = False) -> str:
    return local_runs.choose(base, job=job_with(), fresh=fresh).why


def test_reason_for_resuming_or_starting_a_new_run_is_reported(tmp_path: Path) -> None:
    base = tmp_path / "a"
    assert why(base) == ""
    make_run(base, "Running")
    assert why(base) == ", which was interrupted"
    assert why(base, fresh=True) == f", next to {base} (--new)"
    local_runs.write_status(base, JobStatus(phase="Failed"))
    assert why(base) == ", which failed"
    local_runs.write_status(base, JobStatus(phase="Succeeded"))
    advice = f"to train it further with its own settings: gvm resume {base} --set algorithm.maxIterations=N"
    assert why(base) == f", next to {base}, which succeeded ({advice})"


def test_an_older_run_that_was_interrupted_is_named_and_resumed_by_its_directory(tmp_path: Path) -> None:
    base = tmp_path / "a"
    make_run(base, "Running")
    make_run(tmp_path / "a-2", "Succeeded")
    assert why(base).endswith(f"{tmp_path / 'a-2'} --set algorithm.maxIterations=N)"), "nothing to resume"
    (base / "checkpoints" / "iteration-000001").mkdir(parents=True)
    assert why(base).endswith(f"(to resume {base}, which did not succeed, use --run-dir {base})")
    assert local_runs.choose(base, job=job_with(), fresh=False, is_named=True).resumes
    assert not local_runs.choose(base, job=job_with(), fresh=True, is_named=True).resumes
    changed = job_with(dataset={"path": "other.jsonl"})
    assert local_runs.choose(base, job=changed, fresh=False, is_named=True).path == tmp_path / "a-3"


@pytest.mark.parametrize("phase", ["Failed", "Suspended"])
def test_a_job_file_that_was_mended_before_the_first_iteration_is_a_new_run(tmp_path: Path, phase: Phase) -> None:
    base, mended = tmp_path / "a", job_with(dataset={"path": "right.jsonl"})
    make_run(base, phase)
    (base / "metrics.jsonl").write_text('{"iteration": 0}\n')
    choice = local_runs.choose(base, job=mended, fresh=False)
    assert (choice.path, choice.resumes) == (tmp_path / "a-2", False)
    assert (
        choice.why == f", next to {base}, which had no iteration yet, because the job file changed (spec.dataset.path)"
    )
    longer = job_with(algorithm={"maxIterations": 500})
    assert local_runs.choose(base, job=longer, fresh=False).path == base, "what may change starts no new run"
    with local_runs.lock(base), pytest.raises(InvalidJobError, match="is in use by another run"):
        local_runs.choose(base, job=mended, fresh=False)


def test_a_job_file_that_was_changed_later_is_refused_and_starts_no_new_run(tmp_path: Path) -> None:
    base, changed = tmp_path / "a", job_with(dataset={"path": "right.jsonl"})
    make_run(base, "Failed")
    (base / "metrics.jsonl").write_text('{"iteration": 0}\n{"iteration": 1}\n')
    assert local_runs.choose(base, job=changed, fresh=False).resumes
    (base / "metrics.jsonl").unlink()
    (base / "checkpoints" / "iteration-000001").mkdir(parents=True)
    assert local_runs.choose(base, job=changed, fresh=False).resumes
    with pytest.raises(InvalidJobError, match=r"^spec\.dataset\.path: 'right\.jsonl' differs from 'd\.jsonl'"):
        local_runs.check_same_job(changed, base)


def test_the_newest_run_counts_though_older_ones_were_removed(tmp_path: Path) -> None:
    make_run(tmp_path / "a", "Suspended")
    make_run(tmp_path / "a-9", "Running")
    make_run(tmp_path / "a-10", "Succeeded")
    assert chosen(tmp_path / "a", job="a", fresh=False) == (tmp_path / "a-11", False)
    local_runs.write_status(tmp_path / "a-10", JobStatus(phase="Suspended"))
    assert chosen(tmp_path / "a", job="a", fresh=False) == (tmp_path / "a-10", True)


def test_another_job_s_directory_is_never_resumed(tmp_path: Path) -> None:
    make_run(tmp_path / "a", "Suspended")
    make_run(tmp_path / "a-2", "Running", name="a-2")
    assert chosen(tmp_path / "a", job="a", fresh=False) == (tmp_path / "a", True)
    assert chosen(tmp_path / "a-2", job="a-2", fresh=False) == (tmp_path / "a-2", True)
    local_runs.write_status(tmp_path / "a", JobStatus(phase="Succeeded"))
    assert chosen(tmp_path / "a", job="a", fresh=False) == (tmp_path / "a-3", False)


def test_a_folder_without_a_run_is_free(tmp_path: Path) -> None:
    (tmp_path / "a").mkdir()
    (tmp_path / "a-other").mkdir()
    (tmp_path / "a-2x").mkdir()
    assert chosen(tmp_path / "a", job="a", fresh=False) == (tmp_path / "a", False)


@pytest.mark.parametrize("text", ["", "[1]", "a: [", "metadata: 3", "\0"])
def test_a_broken_job_file_is_named_and_does_not_hinder_a_new_run(tmp_path: Path, text: str) -> None:
    make_run(tmp_path / "a", "Suspended")
    (tmp_path / "a-2").mkdir()
    (tmp_path / "a-2" / "job.yaml").write_text(text)
    with pytest.raises(InvalidJobError) as raised:
        chosen(tmp_path / "a", job="a", fresh=False)
    directory = tmp_path / "a-2"
    assert raised.value.problems == [
        f"{directory}/job.yaml: is not a job file, so it is unclear whether the run there can be resumed; "
        "copy the run's own job file to this place to resume it, or start anew with gvm run FILE --new"
    ]
    assert chosen(tmp_path / "a", job="a", fresh=True) == (tmp_path / "a-3", False)
    make_run(tmp_path / "a-3", "Suspended")
    assert chosen(tmp_path / "a", job="a", fresh=False) == (tmp_path / "a-3", True), "an older one is of no concern"


@pytest.mark.parametrize("left", ["status.json", "metrics.jsonl", "checkpoints/iteration-000005/loop.json"])
def test_a_run_that_lost_its_job_file_does_not_become_a_new_run(tmp_path: Path, left: str) -> None:
    part = tmp_path / "a" / left
    part.parent.mkdir(parents=True)
    part.write_text("{}")
    with pytest.raises(InvalidJobError, match=r"a/job\.yaml: is missing, so it is unclear whether the run"):
        chosen(tmp_path / "a", job="a", fresh=False)
    assert chosen(tmp_path / "a", job="a", fresh=True) == (tmp_path / "a-2", False)


def test_a_job_file_of_another_version_is_named_with_what_to_do(tmp_path: Path) -> None:
    make_run(tmp_path / "a", "Suspended")
    file = tmp_path / "a" / "job.yaml"
    file.write_text(file.read_text().rstrip() + "\n  formerly: 3\n")
    with pytest.raises(InvalidJobError) as raised:
        local_runs.check_same_job(job_with(), tmp_path / "a")
    (problem,) = raised.value.problems
    assert problem.startswith(f"{file}: spec.formerly: unknown field")
    assert problem.endswith("; it cannot be resumed; start anew with gvm run FILE --new")


def test_a_broken_status_is_named(tmp_path: Path) -> None:
    make_run(tmp_path / "a", "Running")
    for text in ("", "{", '{"phase": "Sleeping"}', "[]"):
        (tmp_path / "a" / "status.json").write_text(text)
        with pytest.raises(InvalidJobError, match=r"status\.json: is not a valid status file; remove it"):
            chosen(tmp_path / "a", job="a", fresh=False)


def _try_to_lock(path: str, answers: Any) -> None:
    try:
        local_runs.lock(Path(path))
        answers.put("locked")
    except InvalidJobError as error:
        answers.put(str(error))


def test_only_one_process_holds_a_run_directory(tmp_path: Path) -> None:
    context = multiprocessing.get_context("spawn")
    answers = context.Queue()

    def other() -> str:
        process = context.Process(target=_try_to_lock, args=(str(tmp_path / "deep" / "a"), answers))
        process.start()
        process.join()
        return str(answers.get(timeout=1))

    with local_runs.lock(tmp_path / "deep" / "a"):
        assert (
            other()
            == f"--run-dir: {tmp_path}/deep/a is in use by another run; wait for it, or choose another directory"
        )
    assert other() == "locked"


def test_a_run_directory_that_cannot_be_made_is_an_input_fault(tmp_path: Path) -> None:
    (tmp_path / "file").write_text("")
    for path in (tmp_path / "file", tmp_path / "file" / "a"):
        with pytest.raises(InvalidJobError, match=f"--run-dir: {path} cannot be written .*; choose another"):
            local_runs.lock(path)


def test_a_read_only_run_directory_is_an_input_fault_though_its_lock_can_be_opened() -> None:
    with tempfile.TemporaryDirectory(dir="/tmp") as folder:
        path, user = Path(folder), os.geteuid()
        (path / ".lock").touch()
        (path / ".lock").chmod(0o666)
        path.chmod(0o555)
        os.seteuid(65534 if user == 0 else user)  # root may write everywhere
        try:
            with pytest.raises(InvalidJobError, match=f"--run-dir: {path} cannot be written .*; choose another"):
                local_runs.lock(path)
        finally:
            os.seteuid(user)
            path.chmod(0o755)


def test_a_job_file_that_cannot_be_written_is_named(tmp_path: Path) -> None:
    (tmp_path / ".job.yaml.writing").mkdir()
    with pytest.raises(InvalidJobError, match=r"--run-dir: \S+/job\.yaml cannot be written \(Is a directory\)"):
        local_runs.write_job(tmp_path, job_with())


@pytest.mark.parametrize(
    "changed",
    [
        {"algorithm": {"maxIterations": 500}, "runPolicy": {"backoffLimit": 9}, "suspend": True},
        {
            "learner": {
                "microBatchTokens": 4096,
                "gradientCheckpointing": True,
                "zeroStage": 3,
                "offload": "optimizer",
                "offloadActivations": True,
            }
        },
        {"reward": {"timeoutSeconds": 60, "workers": 8, "workerMemoryGib": 8}},
        {"rollout": {"replicas": 3, "concurrency": 4, "engineArgs": {"gpu-memory-utilization": 0.85}}},
        {"storage": {"keepLast": 1}},
    ],
    ids=["length", "the learner's memory", "the reward's limits", "the servers", "storage"],
)
def test_a_resumed_job_may_change_what_does_not_affect_the_result(tmp_path: Path, changed: dict[str, Any]) -> None:
    make_run(tmp_path / "a", "Failed")
    local_runs.check_same_job(job_with(**changed), tmp_path / "a")


def test_a_resumed_job_may_change_the_limits_of_its_parts_and_tools_but_not_a_weight(tmp_path: Path) -> None:
    def spec(weight: float = 1.0, **limits: int) -> dict[str, Any]:
        part = {"name": "right", "type": "python", "function": "task:score", "weight": weight}
        seconds = {"timeoutSeconds": 9} if limits else {}
        steps = {"stepTimeoutSeconds": 9, "workerMemoryGib": 9} if limits else {}
        return {"reward": {"parts": [part | limits | seconds]}, "environment": {"tools": ["task:add"]} | limits | steps}

    (tmp_path / "job.yaml").write_text(json.dumps(new_job("a", **spec())))
    local_runs.check_same_job(job_with(**spec(concurrency=3)), tmp_path)
    with pytest.raises(InvalidJobError, match=r"^spec\.reward\.parts\.right\.weight: 2\.0 differs"):
        local_runs.check_same_job(job_with(**spec(weight=2.0)), tmp_path)


def test_a_run_resumes_without_the_scheduler_that_is_no_longer_accepted(tmp_path: Path) -> None:
    recorded = new_job("a", learner={"deepspeed": {"scheduler": {"type": "WarmupLR"}}})
    (tmp_path / "job.yaml").write_text(json.dumps(recorded))
    local_runs.check_same_job(job_with(), tmp_path)


def test_a_resumed_job_may_change_nothing_else_and_each_change_is_named(tmp_path: Path) -> None:
    make_run(tmp_path / "a", "Suspended")
    other = job_with(
        algorithm={"name": "rloo"}, learner={"deepspeed": {"fp16": {"enabled": True}}}, rollout={"maxResponseTokens": 9}
    )
    with pytest.raises(InvalidJobError) as raised:
        local_runs.check_same_job(other, tmp_path / "a")
    ways = f"change it back, continue with gvm resume {tmp_path / 'a'}, or start anew with gvm run FILE --new"
    fix = f"in {tmp_path / 'a'}, which would be resumed; {ways}"
    export = f"write it with gvm export {tmp_path / 'a'} FOLDER, and make that the model.path of a new run"
    other_run, same_run = f"to train its model with the new value, {export}", "to continue with the file's value"
    assert raised.value.problems == [
        f"spec.algorithm.name: 'rloo' differs from 'grpo' {fix}; {other_run}",
        f"spec.learner.deepspeed.fp16.enabled: true differs from unset {fix}; {other_run}",
        f"spec.rollout.maxResponseTokens: 9 differs from 3072 {fix}; {same_run}, give gvm resume --set "
        "rollout.maxResponseTokens=9",
    ]


def test_the_job_file_is_read_back_as_it_was(tmp_path: Path) -> None:
    job = job_with(learner={"learningRate": 1e-7}, model={"path": "m", "revision": "1234e5"})
    local_runs.write_job(tmp_path, job)
    assert load_job(tmp_path / "job.yaml", is_recorded=True) == job.model_copy(
        update={"metadata": job.metadata.model_copy(update={"namespace": "default"})}
    )
    assert [p.name for p in tmp_path.iterdir()] == ["job.yaml"]


def test_the_status_is_read_back_as_it_was(tmp_path: Path) -> None:
    assert local_runs.read_status(tmp_path) == JobStatus()
    status = JobStatus(
        phase="Running",
        roles=(RoleStatus.of("rollout", desired=2, ready=1, failed=0),),
        progress=JobProgress(iteration=3, accuracy=0.5),
        start_time="2026-01-01T00:00:00Z",
    )
    local_runs.write_status(tmp_path, status)
    assert local_runs.read_status(tmp_path) == status
    assert [p.name for p in tmp_path.iterdir()] == ["status.json"]
    content = json.loads((tmp_path / "status.json").read_text())
    assert content["startTime"] == "2026-01-01T00:00:00Z"
    assert content["roles"] == [{"name": "rollout", "desired": 2, "ready": 1, "failed": 0, "summary": "1/2"}]


def test_a_status_of_another_release_is_read_without_the_fields_that_only_it_knows(tmp_path: Path) -> None:
    fields = {
        "phase": "Succeeded",
        "varianceReduction": 0.2,
        "roles": [{"name": "learner", "desired": 1, "evicted": 1}],
    }
    (tmp_path / "status.json").write_text(json.dumps(fields))
    status = local_runs.read_status(tmp_path)
    assert (status.phase, status.role("learner").desired) == ("Succeeded", 1)
    (tmp_path / "status.json").write_text(json.dumps({"phase": "Dreaming"}))
    with pytest.raises(InvalidJobError, match="is not a valid status file"):
        local_runs.read_status(tmp_path)


def test_a_line_of_metrics_that_is_still_being_written_is_left_out(tmp_path: Path) -> None:
    assert local_runs.read_metrics(tmp_path) == []
    path = tmp_path / "metrics.jsonl"
    for text, iterations in (
        ("", []),
        ('{"iteration": 0}\n', [0]),
        ('{"iteration": 0}\n{"iteration": 1, "los', [0]),
        ('{"iteration": 0}\n{"iteration": 1}', [0]),
        ('{"iteration": 0}\n{"iteration": 1}\n', [0, 1]),
    ):
        path.write_text(text)
        assert [line.iteration for line in local_runs.read_metrics(tmp_path)] == iterations


def test_corrupt_metrics_line_is_skipped(tmp_path: Path) -> None:
    (tmp_path / "metrics.jsonl").write_bytes(b'{"iteration": 0}\n{"itera{"iteration": 1}\n\xff\xfe\n{"iteration": 2}\n')
    assert [line.iteration for line in local_runs.read_metrics(tmp_path)] == [0, 2]
