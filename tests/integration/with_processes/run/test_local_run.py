"""A whole local run with fake processes: podTemplates replace the rendered commands by tiny programs.

Cases: success · restarts within and beyond backoffLimit · a gang of two · a server that dies once, or for ever ·
deadlines · a command that cannot be started · variables of a cluster · messages of those that fail.
"""

import ast
import json
import re
import time
from pathlib import Path

import pytest
from local_runs import ALLOCATOR, ATTEMPT, FOREVER, job_of, log, manifest, run_of

from gvm_api.load import InvalidJobError, validate_job
from gvm_api.progress import Progress, Waiting
from gvm_api.status import JobProgress, JobStatus, MeanReward
from gvm_cli.records import local_runs
from gvm_cli.run.local import LocalRun, RunFailedError


def test_a_run_starts_what_is_rendered_and_ends_with_its_learner(tmp_path: Path) -> None:
    code = (
        "import os, pathlib\n"
        "assert pathlib.Path(os.environ['GVM_JOB_FILE']).exists()\n"
        "print({k: v for k, v in os.environ.items() if k.startswith(('GVM_', 'JOB_'))})\n"
    )
    run = run_of(job_of(learner=code, replicas={"rollout": 2}), tmp_path)
    status = run.execute()
    assert (status.phase, status.restarts, status.message) == ("Succeeded", 0, "")
    assert local_runs.read_status(tmp_path) == status
    assert status.completion_time is not None
    assert (status.role("rollout").desired, status.role("rollout").ready, status.role("learner").desired) == (0, 0, 0)
    environment = ast.literal_eval(log(tmp_path, "learner-0"))
    ports = [environment["GVM_ALLOCATOR_URL"], *environment["GVM_ROLLOUT_URLS"].split(",")]
    assert len(set(ports)) == 3
    assert all(url.startswith("http://127.0.0.1:") for url in ports)
    assert environment["GVM_ALLOCATOR_TOKEN"] == run.address.token
    assert environment["GVM_RUN_DIR"] == str(tmp_path)
    assert environment["JOB_COMPLETION_INDEX"] == "0"
    served = {log(tmp_path, f"rollout-{i}").split()[1] for i in range(2)}
    assert served == {url.rpartition(":")[2] for url in ports[1:]}, "each server has the port that the learner is told"
    assert not (tmp_path / "processes.json").exists()


def test_a_learner_that_fails_twice_is_restarted_twice_and_succeeds(tmp_path: Path) -> None:
    seen: list[str] = []
    job = job_of(learner=ATTEMPT + "sys.exit(0 if attempt == 3 else 7)", policy={"backoffLimit": 2})
    status = run_of(job, tmp_path, lambda status, _: seen.append(status.message)).execute()
    assert (status.phase, status.restarts) == ("Succeeded", 2)
    assert log(tmp_path, "learner-0").split("\n") == ["attempt 1", "attempt 2", "attempt 3", ""]
    assert log(tmp_path, "allocator").count("serving") == 1, "servers stay up"
    assert any(
        message.startswith(
            f"learner-0 ended with exit code 7: attempt 1; see {tmp_path}/logs/learner-0.log; the learner "
            "restarts from its last checkpoint"
        )
        for message in seen
    )


def test_a_learner_that_fails_too_often_fails_the_run_with_code_log_and_last_lines(tmp_path: Path) -> None:
    job = job_of(learner=ATTEMPT + "sys.exit('out of memory')", policy={"backoffLimit": 1})
    with pytest.raises(RunFailedError) as raised:
        run_of(job, tmp_path).execute()
    first, *rest = str(raised.value).splitlines()
    assert first == f"learner-0 ended with exit code 1: out of memory; see {tmp_path}/logs/learner-0.log (restarts: 1)"
    assert rest == ["attempt 1", "out of memory", "attempt 2", "out of memory"]
    status = local_runs.read_status(tmp_path)
    assert (status.phase, status.restarts, status.message) == ("Failed", 1, first)
    assert status.role("learner").failed == 1


def test_one_failure_restarts_the_whole_gang(tmp_path: Path) -> None:
    code = (
        "import os, pathlib, sys, time\n"
        "rank, run = os.environ['JOB_COMPLETION_INDEX'], pathlib.Path(os.environ['GVM_RUN_DIR'])\n"
        "print('rank', rank, flush=True)\n"
        "failed = run / 'failed'\n"
        "if failed.exists(): sys.exit(0)\n"
        "if rank == '0': time.sleep(3600)\n"
        "while not (run / 'logs' / 'learner-0.log').read_text(): time.sleep(0.05)\n"
        "failed.touch(); sys.exit(1)\n"
    )
    status = run_of(job_of(learner=code, replicas={"learner": 2}), tmp_path).execute()
    assert (status.phase, status.restarts, status.role("learner").desired) == ("Succeeded", 1, 0)
    assert log(tmp_path, "learner-0").split("\n") == ["rank 0", "rank 0", ""]
    assert log(tmp_path, "learner-1").split("\n") == ["rank 1", "rank 1", ""]


def test_a_server_that_dies_is_started_again_on_the_same_port(tmp_path: Path) -> None:
    dies_once = "print('up', os.environ['GVM_PORT'], flush=True)\nif attempt == 1: sys.exit(9)\ntime.sleep(3600)"
    learner = (
        "import os, pathlib, time\n"
        "log = pathlib.Path(os.environ['GVM_RUN_DIR'], 'logs', 'allocator.log')\n"
        "while log.read_text().count('up') < 2: time.sleep(0.05)\n"
    )
    seen: list[str] = []
    job = job_of(learner=learner, allocator=ATTEMPT + dies_once)
    status = run_of(job, tmp_path, lambda status, _: seen.append(status.message)).execute()
    assert (status.phase, status.restarts) == ("Succeeded", 0), "restarts are the learner's"
    ports = [line.split()[1] for line in log(tmp_path, "allocator").splitlines() if line.startswith("up")]
    assert len(ports) == 2
    assert ports[0] == ports[1]
    assert (
        f"allocator ended with exit code 9: up {ports[0]}; see {tmp_path}/logs/allocator.log; restarting in 1 s" in seen
    )


def test_simultaneous_exits_are_both_reported(tmp_path: Path) -> None:
    allocator = ATTEMPT.replace("'attempts'", "'starts'") + "if attempt == 1: sys.exit(9)\ntime.sleep(3600)"
    seen: list[str] = []
    job = job_of(learner=ATTEMPT + "sys.exit(attempt == 1)", allocator=allocator)
    run_of(job, tmp_path, lambda status, _: seen.append(status.message)).execute()
    assert {message.split()[0] for message in seen if "ended" in message} == {"learner-0", "allocator"}


def test_a_server_that_dies_for_ever_fails_the_run(tmp_path: Path) -> None:
    job = job_of(learner="import time; time.sleep(3600)", rollout="import sys; sys.exit('no memory')")
    seen: list[str] = []
    with pytest.raises(RunFailedError) as raised:
        LocalRun(
            job=job,
            run_dir=tmp_path,
            on_poll=lambda status, _: seen.append(status.message),
            clock=lambda: 20 * time.monotonic(),
        ).execute()
    first, *rest = str(raised.value).splitlines()
    end = f"rollout-0 ended with exit code 1: no memory; see {tmp_path}/logs/rollout-0.log"
    assert first == f"{end} (after 5 restarts)"
    assert rest == ["no memory"] * 6
    assert list(dict.fromkeys(filter(None, seen))) == [f"{end}; restarting in {pause} s" for pause in (1, 2, 4, 8, 16)]
    assert local_runs.read_status(tmp_path).phase == "Failed"


@pytest.mark.parametrize(
    ("policy", "message"),
    [
        ({"activeDeadlineSeconds": 1}, "the job ran longer than runPolicy.activeDeadlineSeconds (1)"),
        (
            {"startupDeadlineSeconds": 1},
            "the job did not start training within runPolicy.startupDeadlineSeconds (1); see ",
        ),
    ],
)
def test_a_deadline_that_passes_fails_the_run(tmp_path: Path, policy: dict[str, int], message: str) -> None:
    with pytest.raises(RunFailedError, match=re.escape(message)):
        run_of(job_of(learner="import time; time.sleep(3600)", policy=policy), tmp_path).execute()
    assert local_runs.read_status(tmp_path).phase == "Failed"


def test_the_startup_deadline_no_longer_counts_once_the_learner_runs_and_its_progress_is_shown(tmp_path: Path) -> None:
    learner = (
        "import os, pathlib, time\nwhile not pathlib.Path(os.environ['GVM_RUN_DIR'], 'done').exists(): time.sleep(0.05)"
    )
    seen: list[tuple[JobStatus, Progress | None]] = []

    def poll(status: JobStatus, progress: Progress | None) -> None:
        seen.append((status, progress))
        if status.phase == "Running":
            run._gang_awaited -= 3600
        if len([s for s, _ in seen if s.phase == "Running"]) == 3:
            (tmp_path / "done").touch()

    run = run_of(job_of(learner=learner, allocator=ALLOCATOR, policy={"startupDeadlineSeconds": 600}), tmp_path, poll)
    status = run.execute()
    assert status.phase == "Succeeded"
    assert (
        status.progress.iteration,
        status.progress.max_iterations,
        status.progress.step,
        status.progress.accuracy,
    ) == (3, 7, 12, 0.75)
    waiting = Waiting(who="sampling", target="http://127.0.0.1:1", cause="refused", since=9.0)
    assert seen[-1][1] == Progress(
        phase="Running", stage="train", iteration=3, max_iterations=7, step=12, accuracy=0.75, waiting=waiting
    )
    assert local_runs.read_status(tmp_path) == status


def test_an_interrupted_run_has_the_figures_that_its_learner_saved_while_it_stopped(tmp_path: Path) -> None:
    learner = """
import os, pathlib, signal, sys, time
from gvm_api.progress import Progress
from gvm_trainer.process.termination import leave_stop_message
saved = Progress(phase="Running", iteration=4, max_iterations=7, step=16)
signal.signal(signal.SIGTERM, lambda *_: sys.exit(leave_stop_message("stopped; the run will resume", saved)))
pathlib.Path(os.environ["GVM_RUN_DIR"], "metrics.jsonl").touch()
time.sleep(3600)
"""

    def interrupt(status: JobStatus, _: Progress | None) -> None:
        if status.phase == "Running" and (tmp_path / "metrics.jsonl").exists():
            assert status.progress.iteration == 3
            raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt):
        run_of(job_of(learner=learner, allocator=ALLOCATOR), tmp_path, interrupt).execute()
    status = local_runs.read_status(tmp_path)
    assert (status.phase, status.progress.summary, status.progress.step) == ("Suspended", "4/7", 16)


def test_the_status_shows_that_the_learner_has_stopped_while_the_allocator_still_answers(tmp_path: Path) -> None:
    allocator = (
        "import os, shutil, signal, sys, time\n"
        "os.chdir(os.environ['GVM_RUN_DIR'])\n"
        "signal.signal(signal.SIGTERM, lambda *_: (shutil.copy('status.json', 'last.json'), sys.exit()))\n"
        "open('up', 'w'); time.sleep(3600)"
    )

    def interrupt(status: JobStatus, _: Progress | None) -> None:
        if status.role("learner").ready and (tmp_path / "up").exists():
            raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt):
        run_of(job_of(learner=FOREVER, allocator=allocator), tmp_path, interrupt).execute()
    last = JobStatus.model_validate_json((tmp_path / "last.json").read_text())
    assert (last.phase, last.role("learner").ready, last.role("allocator").ready) == ("Suspended", 0, 1)


def test_stale_progress_from_an_earlier_run_does_not_mark_this_one_running(tmp_path: Path) -> None:
    learner = "import os, time; print(os.environ['GVM_LEARNER_ID']); time.sleep(3)"
    remembers = ALLOCATOR.replace('["accuracy"] = 0.75', '["learnerId"] = "of-the-run-before"')
    seen: list[tuple[JobStatus, Progress | None]] = []
    job = job_of(learner=learner, allocator=remembers)
    reached = JobProgress(iteration=2, accuracy=0.5)
    local_runs.write_status(tmp_path, JobStatus(phase="Failed", progress=reached, completion_time="t"))
    run_of(job, tmp_path, lambda *both: seen.append(both)).execute()
    shown = {(s.phase, s.progress.iteration, s.progress.accuracy, s.completion_time) for s, _ in seen}
    assert shown == {("Starting", 2, 0.5, None)}
    assert {progress for _, progress in seen} == {None}, "nor is what it waited for shown"
    assert len(log(tmp_path, "learner-0").strip()) == 16


def test_restarted_gang_ignores_progress_from_the_previous_attempt(tmp_path: Path) -> None:
    learner = ATTEMPT + (
        "if attempt == 1:\n"
        "    pathlib.Path(os.environ['GVM_RUN_DIR'], 'word').write_text(os.environ['GVM_LEARNER_ID'])\n"
        "    time.sleep(2)\n"
        "    sys.exit(1)\n"
        "time.sleep(3)\n"
    )
    word = 'os.environ["GVM_RUN_DIR"] + "/word"'
    first = f'progress["learnerId"] = open({word}).read() if os.path.exists({word}) else "nobody"'
    remembers = ALLOCATOR.replace('progress["accuracy"] = 0.75', first)
    seen: set[tuple[int, str]] = set()
    job = job_of(learner=learner, allocator=remembers)
    run_of(job, tmp_path, lambda status, _: seen.add((status.restarts, status.phase))).execute()
    assert {(0, "Running"), (1, "Starting")} <= seen
    assert (1, "Running") not in seen


def test_a_command_that_cannot_be_started_fails_the_run(tmp_path: Path) -> None:
    wish = manifest()
    wish["spec"]["rollout"]["podTemplate"]["spec"]["containers"][0]["command"] = ["/opt/wrapper.sh"]
    with pytest.raises(RunFailedError, match=r"^rollout-0: '/opt/wrapper.sh' cannot be started \(.*No such file"):
        run_of(validate_job(wish), tmp_path).execute()
    assert local_runs.read_status(tmp_path).phase == "Failed"


def test_arguments_and_variables_of_the_pod_template_count_here_too(tmp_path: Path) -> None:
    wish = manifest(learner="import os, sys; print(sys.argv[1:], os.environ['CACHE'], os.environ['EMPTY'] == '')")
    (container,) = wish["spec"]["learner"]["podTemplate"]["spec"]["containers"]
    container["args"] = ["--dir", "$(CACHE)"]
    container["env"] = [{"name": "CACHE", "value": "$(GVM_RUN_DIR)/cache"}, {"name": "EMPTY"}]
    run_of(validate_job(wish), tmp_path).execute()
    assert log(tmp_path, "learner-0").strip() == f"['--dir', '{tmp_path}/cache'] {tmp_path}/cache True"


def test_env_value_from_a_cluster_secret_must_be_exported_locally(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    wish = manifest(learner="import os; print(os.environ['HUB_TOKEN'])")
    reference = {"secretKeyRef": {"name": "hub", "key": "token"}}
    wish["spec"]["learner"]["env"] = [{"name": "HUB_TOKEN", "valueFrom": reference}]
    monkeypatch.delenv("HUB_TOKEN", raising=False)
    with pytest.raises(InvalidJobError) as raised:
        run_of(validate_job(wish), tmp_path)
    assert raised.value.problems == [
        "spec.learner.env: the value of HUB_TOKEN is in the cluster; export HUB_TOKEN before `gvm run`"
    ]
    assert not list(tmp_path.iterdir()), "nothing was started or written"
    monkeypatch.setenv("HUB_TOKEN", "hf_abc")
    run_of(validate_job(wish), tmp_path).execute()
    assert log(tmp_path, "learner-0") == "hf_abc\n"


@pytest.mark.parametrize(("before_failing", "phase"), [("", "Succeeded"), ("job.write_text('longer')", "Failed")])
def test_a_finished_run_only_fails_if_the_learner_has_continued_it(tmp_path: Path, before_failing, phase) -> None:
    code = ATTEMPT + (
        f"job = count.with_name('job.yaml')\n{before_failing}\n"
        "pathlib.Path(os.environ['GVM_TERMINATION_LOG']).write_text('InvalidInput: other prompts')\n"
        "sys.exit(1)"
    )
    local_runs.write_status(tmp_path, JobStatus(phase="Succeeded"))
    with pytest.raises(InvalidJobError, match="other prompts"):
        run_of(job_of(learner=code), tmp_path).execute()
    assert local_runs.read_status(tmp_path).phase == phase


def test_a_learner_that_cannot_use_its_input_is_not_started_again(tmp_path: Path) -> None:
    code = ATTEMPT + (
        "pathlib.Path(os.environ['GVM_TERMINATION_LOG']).write_text('InvalidInput: spec.dataset.path: no such file')\n"
        "sys.exit(1)"
    )
    with pytest.raises(InvalidJobError, match=r"^spec\.dataset\.path: no such file$"):
        run_of(job_of(learner=code, policy={"backoffLimit": 5}), tmp_path / "run").execute()
    assert (tmp_path / "run" / "attempts").read_text() == "1"
    status = local_runs.read_status(tmp_path / "run")
    assert (status.phase, status.restarts, status.message) == ("Failed", 0, "spec.dataset.path: no such file")


def test_prometheus_finds_every_process_that_serves_figures_while_the_run_lasts(tmp_path: Path) -> None:
    code = (
        "import os, pathlib, shutil, socket\n"
        "own = socket.create_server((os.environ['GVM_HOST'], int(os.environ['GVM_PORT'])))\n"
        "run = pathlib.Path(os.environ['GVM_RUN_DIR'])\n"
        "shutil.copy(run / 'targets.json', run / f\"seen-{os.environ['GVM_PORT']}\")\n"
    )
    run = run_of(job_of(learner=code, replicas={"learner": 2, "rollout": 2}), tmp_path)
    run.execute()
    seen = sorted(tmp_path.glob("seen-*"))
    groups = json.loads(seen[0].read_text())
    assert [group["labels"]["process"] for group in groups] == [
        "allocator",
        "rollout-0",
        "rollout-1",
        "learner-0",
    ]
    assert groups[2]["labels"] == {"namespace": "default", "job": "a", "role": "rollout", "process": "rollout-1"}
    addresses = [target for group in groups for target in group["targets"]]
    assert len(set(addresses)) == 4
    # The first learner was told the port under which it is announced.
    assert f"seen-{addresses[3].partition(':')[2]}" in [path.name for path in seen]
    assert run.page_url == f"http://{addresses[0]}/#token={run.address.read_token}"
    assert not (tmp_path / "targets.json").exists()


def test_a_run_that_is_resumed_keeps_its_beginning_and_its_restarts_but_not_their_limit(tmp_path: Path) -> None:
    code = ATTEMPT + "sys.exit(0 if attempt == 4 else 7)"
    job = job_of(learner=code, policy={"backoffLimit": 2})
    before = JobStatus(phase="Suspended", restarts=2, start_time="2026-01-01T00:00:00Z")
    local_runs.write_status(tmp_path, before)
    (tmp_path / "attempts").write_text("1")
    status = run_of(job, tmp_path).execute()
    assert (status.phase, status.restarts, status.start_time) == ("Succeeded", 4, "2026-01-01T00:00:00Z")


def test_a_server_s_message_names_the_error_that_ended_it(tmp_path: Path) -> None:
    vllm = (
        "import sys\n"
        "print('(EngineCore pid=7) ERROR 11-21 14:23:44 [core.py:1510] ValueError: no room for the KV cache')\n"
        "sys.exit('RuntimeError: Engine core initialization failed. See root cause above. Failed core proc(s): {}')\n"
    )
    seen: list[str] = []

    def leave(status: JobStatus, _: object) -> None:
        if status.message:
            seen.append(status.message)
            raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt):
        run_of(job_of(learner=FOREVER, rollout=vllm), tmp_path, leave).execute()
    assert seen == [
        f"rollout-0 ended with exit code 1: ValueError: no room for the KV cache; see {tmp_path}/logs/rollout-0.log; "
        "restarting in 1 s"
    ]


FIND_LOG = "log = pathlib.Path(os.environ['GVM_TERMINATION_LOG'])\nassert not log.exists(), 'of another gang'\n"


def test_failure_message_includes_the_learner_error(tmp_path: Path) -> None:
    code = ATTEMPT + FIND_LOG + "log.write_text(f'RuntimeError: no luck the {attempt}. time')\nsys.exit(1)"
    seen: list[str] = []
    with pytest.raises(RunFailedError) as raised:
        run_of(
            job_of(learner=code, policy={"backoffLimit": 1}), tmp_path, lambda status, _: seen.append(status.message)
        ).execute()
    path = f"{tmp_path}/logs/learner-0.log"
    first = f"learner-0 ended with exit code 1: RuntimeError: no luck the 1. time; see {path}; the learner restarts"
    assert any(message.startswith(first) for message in seen)
    message = f"learner-0 ended with exit code 1: RuntimeError: no luck the 2. time; see {path} (restarts: 1)"
    assert str(raised.value).splitlines()[0] == message
    assert local_runs.read_status(tmp_path).message == message


def test_full_disk_fails_the_run_at_once_with_the_learner_message(tmp_path: Path) -> None:
    words = "iteration-000004 cannot be written: No space left on device"
    code = ATTEMPT + FIND_LOG + f"log.write_text('StorageUnusable: {words}')\nsys.exit(1)"
    with pytest.raises(RunFailedError, match=f"^{words}$"):
        run_of(job_of(learner=code, policy={"backoffLimit": 5}), tmp_path).execute()
    status = local_runs.read_status(tmp_path)
    assert (status.phase, status.restarts, status.message) == ("Failed", 0, words)


def test_a_run_directory_that_vanishes_ends_the_run_with_its_name(tmp_path: Path) -> None:
    learner = "import os, shutil; shutil.rmtree(os.environ['GVM_RUN_DIR']); raise SystemExit(1)"
    with pytest.raises(RunFailedError, match=r"/run: cannot be written \(.*No such file.*\); fix this, then"):
        run_of(job_of(learner=learner), tmp_path / "run").execute()


def test_failed_status_write_is_retried(tmp_path: Path) -> None:
    code = (
        "import os, pathlib, sys, time\n"
        "status = pathlib.Path(os.environ['GVM_RUN_DIR'], 'status.json')\n"
        "status.unlink(); status.mkdir()\n"  # no file can take its place
        "time.sleep(1.5); status.rmdir(); sys.exit(1)\n"
    )
    with pytest.raises(RunFailedError, match=r"^learner-0 ended with exit code 1"):
        run_of(job_of(learner=code, policy={"backoffLimit": 0}, allocator=ALLOCATOR), tmp_path).execute()
    assert local_runs.read_status(tmp_path).phase == "Failed"


def test_learner_warning_is_passed_on_once(tmp_path: Path) -> None:
    said = 'progress |= {"message": "6 is damaged", "unjudgedFraction": 0.5}'
    learner = ATTEMPT + "time.sleep(2 if attempt == 2 else 1); sys.exit(attempt == 1)"
    seen: list[str] = []
    status = run_of(
        job_of(learner=learner, allocator=ALLOCATOR.replace('progress["accuracy"] = 0.75', said)),
        tmp_path,
        lambda status, _: seen.append(status.message),
    ).execute()
    told = [message for number, message in enumerate(seen) if message != seen[number - 1]]
    assert [message[:12] for message in told if message] == ["6 is damaged", "learner-0 en"]
    assert local_runs.read_status(tmp_path) == status


def test_silent_learner_is_flagged_until_it_reports_again(tmp_path: Path) -> None:
    local = run_of(job_of(), tmp_path)
    said = []
    for since in (None, 1e9, 1e9, None):
        local._set_progress(Progress(phase="Running", iteration=3, silent_since=since))
        said.append(local_runs.read_status(tmp_path).message)
    assert (said[0], said[3]) == ("", "")
    assert said[1] == said[2]
    assert said[1].startswith("the learner has not reported since 01:46:40 UTC; see ")


def test_a_learner_that_stays_silent_is_restarted_until_the_limit(tmp_path: Path) -> None:
    allocator = ALLOCATOR.replace('progress["accuracy"] = 0.75', 'progress["silentSince"] = 1e9')
    job = job_of(learner=FOREVER, allocator=allocator, policy={"restartAfterSilenceSeconds": 120, "backoffLimit": 1})
    with pytest.raises(RunFailedError, match=r"restartAfterSilenceSeconds \(120\) \(restarts: 1\)"):
        run_of(job, tmp_path).execute()


def test_progress_renews_the_startup_deadline_and_the_same_report_does_not(tmp_path: Path) -> None:
    now = [0.0]
    job = job_of(policy={"startupDeadlineSeconds": 100})
    local = LocalRun(job=job, run_dir=tmp_path, on_poll=lambda *_: None, clock=lambda: now[0])
    local._status.update(phase="Starting")

    def report(fraction: float) -> None:
        local._set_progress(Progress(phase="Starting", stage="restore", stage_fraction=fraction))
        now[0] += 90
        local._check_deadlines()

    for fraction in (0.1, 0.2, 0.3):
        report(fraction)
    with pytest.raises(RunFailedError, match="startupDeadlineSeconds"):
        report(0.3)


def test_the_mean_reward_reaches_the_status_with_its_type(tmp_path: Path) -> None:
    local, reward = run_of(job_of(), tmp_path), MeanReward(mean=0.9, low=0.8, high=0.95)
    local._set_progress(Progress(phase="Running", eval_reward=reward))
    assert local._status.current.progress.eval_reward == local_runs.read_status(tmp_path).progress.eval_reward == reward
