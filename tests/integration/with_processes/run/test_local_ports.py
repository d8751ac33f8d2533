"""Ports of a local run that another process has taken."""

import socket
from functools import partial
from http.server import HTTPServer, SimpleHTTPRequestHandler
from pathlib import Path

import pytest
from local_runs import ATTEMPT, FOREVER, job_of, run_of

from gvm_api.status import JobStatus
from gvm_cli.records import local_runs
from gvm_cli.run.local import LocalRun, RunFailedError
from gvm_cli.run.page_address import PageAddress, recall_address, remember_address
from gvm_cli.run.ports import Reservation


def test_a_server_whose_port_was_taken_meanwhile_waits_for_it_and_names_who_holds_it(tmp_path: Path) -> None:
    learner = (
        "import os, pathlib, time\n"
        "attempts = pathlib.Path(os.environ['GVM_RUN_DIR'], 'attempts')\n"
        "while not attempts.exists() or attempts.read_text() != '2': time.sleep(0.05)\n"
    )
    allocator = ATTEMPT + "if attempt == 1: sys.exit(9)\ntime.sleep(3600)"
    held: list[socket.socket] = []
    seen: list[str] = []

    def poll(status: JobStatus, _: object) -> None:
        seen.append(status.message)
        if status.message and not held:
            held.append(socket.create_server(("127.0.0.1", run.address.port)))
        elif "is used by" in status.message:
            held[0].close()

    run = run_of(job_of(learner=learner, allocator=allocator), tmp_path, poll)
    assert run.execute().phase == "Succeeded"
    taken = dict.fromkeys(message for message in seen if "is used by" in message)
    assert list(taken) == [
        f"allocator: port {run.address.port} is used by another program; stop that, or run "
        "the same command again to resume with other ports; restarting in 2 s"
    ]


def test_a_gang_whose_port_was_taken_meanwhile_waits_for_it_and_no_restart_is_lost(tmp_path: Path) -> None:
    held: list[socket.socket] = []
    seen: list[str] = []

    def poll(status: JobStatus, _: object) -> None:
        seen.append(status.message)
        if status.restarts and not held:
            held.append(socket.create_server(("127.0.0.1", run._layout.ports["rendezvous"])))
        elif "is used by" in status.message:
            held[0].close()

    job = job_of(learner=ATTEMPT + "sys.exit(attempt == 1)", policy={"backoffLimit": 1})
    run = run_of(job, tmp_path, poll)
    status = run.execute()
    assert (status.phase, status.restarts) == ("Succeeded", 1)
    taken = [message for message in seen if message.startswith("learner-0: port ")]
    assert taken[0].endswith("restarting in 2 s")


def test_a_port_that_was_taken_before_the_start_fails_the_run_and_nothing_is_started(tmp_path: Path) -> None:
    run = run_of(job_of(learner="pass"), tmp_path)
    port = run.address.port
    with (
        socket.create_server(("127.0.0.1", port)),
        pytest.raises(RunFailedError, match=rf"^allocator: port {port} is used by another program; stop that, or"),
    ):
        run.execute()
    assert not (tmp_path / "logs").exists()
    assert local_runs.read_status(tmp_path).phase == "Failed"


def test_another_program_that_answers_in_the_allocators_place_is_named(tmp_path: Path, serve) -> None:
    def poll(status: JobStatus, progress: object) -> None:
        assert progress is None
        if "is used by another program" in status.message:
            raise KeyboardInterrupt
        if not others:
            listing = partial(SimpleHTTPRequestHandler, directory=tmp_path / "site")
            others.append(serve(HTTPServer(("127.0.0.1", run.address.port), listing)))

    (tmp_path / "site/v1/jobs/a").mkdir(parents=True)
    (tmp_path / "site/v1/jobs/a/progress").write_text("# HELP no JSON")
    others: list[HTTPServer] = []
    run = run_of(job_of(learner=FOREVER, allocator="raise SystemExit('address in use')"), tmp_path / "run", poll)
    with pytest.raises(KeyboardInterrupt):
        run.execute()


def resumed(run: LocalRun) -> LocalRun:
    return LocalRun(job=run.job, run_dir=run.run_dir, on_poll=run.on_poll, former_address=run.address)


def test_a_run_has_its_ports_to_itself_before_anything_listens_and_frees_them_at_its_end(tmp_path: Path) -> None:
    run, other = run_of(job_of(learner="pass"), tmp_path), Reservation()
    assert not any(other.take(port) for port in run._layout.ports.values())
    run.execute()
    assert resumed(run).page_url == run.page_url


def test_a_page_whose_port_is_taken_gets_another_port_and_another_token(tmp_path: Path) -> None:
    first = run_of(job_of(learner="pass"), tmp_path)
    first.execute()
    with socket.create_server(("127.0.0.1", first.address.port)):
        moved = resumed(first)
        assert moved.address.port != first.address.port
        assert moved.address.read_token != first.address.read_token
        assert moved.execute().phase == "Succeeded"


def test_the_address_is_kept_outside_the_run_and_only_for_its_user(tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    remember_address(tmp_path / "run", address := PageAddress(port=20001, read_token="s3cret"))
    recalled = recall_address(tmp_path / "run")
    assert (recalled.port, recalled.read_token, recall_address(tmp_path / "other")) == (20001, "s3cret", None)
    assert recalled.token != address.token
    (file,) = (path for path in tmp_path.rglob("*") if path.is_file())
    assert (file.parent, file.stat().st_mode & 0o777) == (tmp_path / "state/gvm/pages", 0o600)
    assert address.token not in file.read_text()


def test_a_resumed_run_s_job_is_not_among_its_logs_and_is_gone_at_its_end(tmp_path: Path) -> None:
    job = job_of(learner="import os; print(open(os.environ['GVM_JOB_FILE']).name)")
    local_runs.write_job(tmp_path, job)
    (tmp_path / "checkpoints/iteration-000001").mkdir(parents=True)
    run_of(job, tmp_path).execute()
    assert (tmp_path / "logs/learner-0.log").read_text().strip() == str(tmp_path / "next_job.yaml")
    assert list(tmp_path.rglob("*.yaml")) == [tmp_path / "job.yaml"]
