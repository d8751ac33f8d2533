"""What a local run leaves behind, however it ends: no process, no temporary file, and a run that can go on."""

import contextlib
import json
import os
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import psutil
import pytest
import yaml
from local_runs import FOREVER, SERVE, is_gone, job_of, log, manifest, run_of, wait_for

from gvm_api.load import validate_job
from gvm_cli.records import local_runs
from gvm_cli.run import processes
from gvm_cli.run.local import RunFailedError


def test_an_interrupted_run_is_suspended_and_all_processes_are_gone(tmp_path: Path) -> None:
    pids: set[int] = set()

    def interrupt(*_: object) -> None:
        pids.update(member.pid for process in run.running.values() for member in process.family())
        raise KeyboardInterrupt

    run = run_of(job_of(learner="import time; time.sleep(3600)"), tmp_path, interrupt)
    with pytest.raises(KeyboardInterrupt):
        run.execute()
    status = local_runs.read_status(tmp_path)
    assert status.phase == "Suspended"
    assert status.message == "interrupted; run the same command to start from the beginning"
    assert (status.role("rollout").summary, status.role("learner").summary) == ("0/0", "0/0"), "its processes are freed"
    assert len(pids) == 3
    assert all(is_gone(pid) for pid in pids)
    assert not (tmp_path / "processes.json").exists()


CLI = [sys.executable, "-m", "gvm_cli.main", "run"]
# A server as vLLM is one: its engine is a process of its own, here one that ignores SIGTERM.
ENGINE = (
    "import subprocess, sys, time\n"
    "code = 'import signal, time; signal.signal(signal.SIGTERM, signal.SIG_IGN); time.sleep(3600)'\n"
    "print(subprocess.Popen([sys.executable, '-c', code]).pid, flush=True)\n"
    "time.sleep(3600)\n"
)


@pytest.fixture
def ignored() -> tuple[signal.Signals, ...]:
    """Signals that `gvm run` inherits as ignored: none, however the tests themselves were started."""
    return ()


@pytest.fixture
def running(
    tmp_path: Path, ignored: tuple[signal.Signals, ...]
) -> Iterator[tuple[subprocess.Popen[str], Path, list[int]]]:
    """`gvm run` as a process, its run directory, and the numbers of its learner and its server's engine."""

    def set_signals() -> None:
        for number in (signal.SIGHUP, signal.SIGINT):
            signal.signal(number, signal.SIG_IGN if number in ignored else signal.SIG_DFL)

    (tmp_path / "job.yaml").write_text(yaml.safe_dump(manifest(learner=FOREVER, rollout=ENGINE)))
    run_dir = tmp_path / "run"
    command = [*CLI, str(tmp_path / "job.yaml"), "--run-dir", str(run_dir)]
    with (tmp_path / "out").open("w") as out:
        runner = subprocess.Popen(command, stdout=out, stderr=subprocess.STDOUT, text=True, preexec_fn=set_signals)
    logs = [run_dir / "logs" / f"{name}.log" for name in ("learner-0", "rollout-0")]
    try:
        wait_for(lambda: all(path.exists() and path.read_text().endswith("\n") for path in logs))
        yield runner, run_dir, [int(path.read_text()) for path in logs]
    finally:
        runner.kill()
        runner.wait()
        processes.end_recorded(run_dir / "processes.json")
        # A run looks for its servers' engines every 15 s, so one that came up late may not be recorded yet.
        texts = [path.read_text() for path in logs if path.exists()]
        for pid in (int(text.split()[0]) for text in texts if text.endswith("\n")):
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)


def temporary_folder(pid: int) -> Path:
    return Path(psutil.Process(pid).environ()["TMPDIR"])


@pytest.mark.parametrize(("number", "code"), [(signal.SIGINT, 130), (signal.SIGTERM, 143), (signal.SIGHUP, 129)])
def test_a_signal_suspends_the_run_and_leaves_no_process(
    running: tuple[subprocess.Popen[str], Path, list[int]], number: signal.Signals, code: int
) -> None:
    runner, run_dir, pids = running
    folder = temporary_folder(pids[0])
    runner.send_signal(number)
    assert runner.wait(timeout=60) == code
    assert local_runs.read_status(run_dir).phase == "Suspended"
    assert all(is_gone(pid) for pid in pids)
    assert not folder.exists()
    assert (run_dir.parent / "out").read_text().splitlines()[-1] == (
        "gvm: interrupted; run the same command to start from the beginning"
    )


@pytest.mark.parametrize("ignored", [(signal.SIGHUP, signal.SIGINT)], ids=["nohup gvm run &"])
def test_a_run_in_the_background_outlives_its_terminal_and_still_stops_on_sigint(
    running: tuple[subprocess.Popen[str], Path, list[int]],
) -> None:
    runner, _, pids = running
    runner.send_signal(signal.SIGHUP)
    with pytest.raises(subprocess.TimeoutExpired):
        runner.wait(timeout=1)
    runner.send_signal(signal.SIGINT)
    assert runner.wait(timeout=60) == 130
    assert all(is_gone(pid) for pid in pids)


@pytest.mark.parametrize(
    "pause", [0.01, *(pytest.param(pause, marks=pytest.mark.slow) for pause in (0.001, 0.05, 0.2))]
)
@pytest.mark.parametrize("second", [signal.SIGINT, signal.SIGTERM, signal.SIGHUP])
def test_a_second_signal_after_ctrl_c_leaves_nothing_either(
    running: tuple[subprocess.Popen[str], Path, list[int]], second: signal.Signals, pause: float
) -> None:
    runner, run_dir, pids = running
    folder = temporary_folder(pids[0])
    runner.send_signal(signal.SIGINT)
    time.sleep(pause)
    runner.send_signal(second)
    runner.wait(timeout=60)
    assert all(is_gone(pid) for pid in pids)
    assert not folder.exists()
    assert not (run_dir / "processes.json").exists()
    assert not (run_dir / "targets.json").exists()


def test_a_second_run_of_a_directory_in_use_exits_2(running: tuple[subprocess.Popen[str], Path, list[int]]) -> None:
    _, run_dir, _ = running
    command = [*CLI, str(run_dir.parent / "job.yaml"), "--run-dir", str(run_dir)]
    second = subprocess.run(command, capture_output=True, text=True, check=False)
    assert (second.returncode, second.stdout) == (2, "")
    assert (
        second.stderr
        == f"gvm: --run-dir: {run_dir} is in use by another run; wait for it, or choose another directory\n"
    )


def test_after_kill_9_children_end_and_the_next_run_ends_what_is_left(
    running: tuple[subprocess.Popen[str], Path, list[int]],
) -> None:
    runner, run_dir, (learner, engine) = running
    recorded = run_dir / "processes.json"
    wait_for(lambda: any(entry["pid"] == engine for entry in json.loads(recorded.read_text())["processes"]))
    folder = temporary_folder(learner)
    assert folder.exists()
    runner.kill()
    runner.wait()
    wait_for(lambda: is_gone(learner))
    assert not is_gone(engine), "it ignores SIGTERM, and its parent's end is not its own"
    assert local_runs.read_status(run_dir).phase in ("Starting", "Running")
    done = validate_job(manifest(learner="print('resumed')", rollout=SERVE))
    status = run_of(done, run_dir).execute()
    assert status.phase == "Succeeded"
    assert is_gone(engine)
    assert not folder.exists()


KEEPS = (
    "import os, pathlib, tempfile\n"
    "pathlib.Path(tempfile.mkdtemp(prefix='torchelastic_'), 'weights').write_text('much')\n"
    "print(tempfile.gettempdir(), flush=True)\n"
)
KEPT_BY_ALL = (
    "import time\n"
    "logs = [pathlib.Path(os.environ['GVM_RUN_DIR'], 'logs', name) for name in ('rollout-0.log', 'allocator.log')]\n"
    "while not all(log.exists() and log.read_text() for log in logs): time.sleep(0.05)\n"
)


@pytest.mark.parametrize("end", ["", "raise SystemExit(1)"])
def test_all_temporary_files_of_a_run_are_in_one_folder_that_goes_with_it(tmp_path: Path, end: str) -> None:
    learner = KEEPS + KEPT_BY_ALL + end
    job = job_of(learner=learner, rollout=KEEPS + SERVE, allocator=KEEPS + SERVE, policy={"backoffLimit": 0})
    with contextlib.suppress(RunFailedError):
        run_of(job, tmp_path).execute()
    folders = {log(tmp_path, name).splitlines()[0] for name in ("learner-0", "rollout-0", "allocator")}
    assert len(folders) == 1
    (folder,) = map(Path, folders)
    assert folder.name.startswith("gvm-run-")
    assert not folder.exists()


def test_a_job_s_own_temporary_folder_stays(tmp_path: Path) -> None:
    wish = manifest(learner="import tempfile; print(tempfile.gettempdir())")
    wish["spec"]["learner"]["env"] = [{"name": "TMPDIR", "value": str(tmp_path)}]
    run_of(validate_job(wish), tmp_path).execute()
    assert log(tmp_path, "learner-0") == f"{tmp_path}\n"
    assert tmp_path.exists()


def test_a_record_of_processes_that_was_damaged_is_a_warning(tmp_path: Path) -> None:
    (tmp_path / "processes.json").write_text("")
    seen: list[str] = []
    learner = "import time; time.sleep(1)"
    status = run_of(job_of(learner=learner), tmp_path, lambda status, _: seen.append(status.message)).execute()
    assert status.phase == "Succeeded"
    assert seen[0].startswith(f"{tmp_path}/processes.json: is damaged, so processes left by a killed run")
