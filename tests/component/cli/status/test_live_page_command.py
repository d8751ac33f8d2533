"""`gvm page` with a fake cluster and kubectl: the token, the address, dropped connections and missing jobs."""

import base64
import json
import os
import signal
import stat
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import psutil
import pytest
from api_stand_in import api_server
from local_runs import is_gone, wait_for
from typer.testing import CliRunner

from gvm_api.tokens import read_token
from gvm_cli import page
from gvm_cli.main import app

KUBECTL = """#!{python}
import os, pathlib, sys, time
folder = pathlib.Path({folder!r})
with (folder / "calls").open("a") as file:
    file.write(" ".join(sys.argv[1:]) + "\\n")
(folder / "pid").write_text(str(os.getpid()))
port = sys.argv[-1].partition(":")[0]
print(f"Forwarding from 127.0.0.1:{{port if port != '0' else 40123}} -> 8000", flush=True)
print("Forwarding from [::1]:40123 -> 8000", flush=True)
if not (folder / "broke").exists():
    (folder / "broke").touch()
    sys.exit("error: lost connection to pod")
time.sleep(3600)
"""


def set_job(folder, phase, *, allocators=0, message=""):
    roles = [{"name": "allocator", "desired": allocators, "ready": allocators}]
    job = {"spec": {"suspend": phase == "Suspended"}, "status": {"phase": phase, "message": message, "roles": roles}}
    (folder / "job.json").write_text(json.dumps(job))


@pytest.fixture
def environment(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[dict[str, str]]:
    def answer(_method, resource, name, _body):
        if name == "forbidden-allocator-token":
            return 403, "secrets is forbidden"
        if resource == "secrets":
            return {"data": {"token": base64.b64encode(b"s3cret").decode()}}
        return None if name == "absent" else json.loads((tmp_path / "job.json").read_text())

    set_job(tmp_path, "Running", allocators=1)
    kubectl = tmp_path / "kubectl"
    kubectl.write_text(KUBECTL.format(python=sys.executable, folder=str(tmp_path)))
    kubectl.chmod(kubectl.stat().st_mode | stat.S_IXUSR)
    with api_server(answer, tmp_path, monkeypatch):
        yield {**os.environ, "PATH": f"{tmp_path}:{os.environ['PATH']}"}


def gvm_page(environment: dict[str, str], *args: str) -> subprocess.Popen[str]:
    return subprocess.Popen(
        [sys.executable, "-m", "gvm_cli.main", "page", *args],
        env=environment,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
    )


def test_the_address_has_the_job_s_token_and_outlives_a_broken_connection(
    environment: dict[str, str], tmp_path: Path
) -> None:
    process = gvm_page(environment, "math", "-n", "research")
    assert process.stdout is not None
    lines = [process.stdout.readline(), process.stdout.readline()]
    process.send_signal(signal.SIGINT)
    _, errors = process.communicate(timeout=30)
    # The same port again, so that an open page finds its server.
    assert lines == [f"live page: http://127.0.0.1:40123/#token={read_token('s3cret')}\n"] * 2
    assert "lost connection to pod" in errors
    assert process.returncode == 0
    assert [call for call in (tmp_path / "calls").read_text().splitlines() if "port-forward" in call] == [
        f"--namespace=research --context=tests port-forward --pod-running-timeout=5s service/math-allocator {port}:8000"
        for port in (0, 40123)
    ]


def test_the_command_ends_with_the_job_although_kubectl_does_not(environment, tmp_path, monkeypatch):
    def end_the_job(token):
        set_job(tmp_path, "Succeeded")
        return token

    (tmp_path / "broke").touch()
    monkeypatch.setenv("PATH", environment["PATH"])
    monkeypatch.setattr(page, "read_token", end_the_job)
    monkeypatch.setattr(page, "_CHECK_SECONDS", 0.1)
    assert "has ended (Succeeded)" in CliRunner().invoke(app, ["page", "math"]).stderr


@pytest.mark.parametrize(
    ("name", "code", "words"),
    [("absent", 2, "there is no running job 'absent'"), ("forbidden", 1, "secrets is forbidden")],
)
def test_an_error_of_the_cluster_is_reported_in_one_line(
    environment: dict[str, str], name: str, code: int, words: str
) -> None:
    process = gvm_page(environment, name)
    output, errors = process.communicate(timeout=30)
    assert (process.returncode, output) == (code, "")
    assert errors.startswith("gvm: ")
    assert words in errors
    assert len(errors.splitlines()) == 1


def test_without_kubectl_it_says_what_to_install(tmp_path: Path) -> None:
    process = gvm_page({**os.environ, "PATH": str(tmp_path)}, "math")
    _, errors = process.communicate(timeout=30)
    assert (process.returncode, len(errors.splitlines())) == (2, 1)
    assert "kubectl was not found" in errors
    assert "install it" in errors


def test_ending_the_command_ends_kubectl(environment: dict[str, str], tmp_path: Path) -> None:
    (tmp_path / "broke").touch()
    process = gvm_page(environment, "math", "--port", "40555")
    assert process.stdout is not None
    assert process.stdout.readline() == f"live page: http://127.0.0.1:40555/#token={read_token('s3cret')}\n"
    kubectl = psutil.Process(int((tmp_path / "pid").read_text()))
    assert kubectl.ppid() == process.pid
    process.send_signal(signal.SIGINT)
    process.communicate(timeout=30)
    assert process.returncode == 0
    assert not kubectl.is_running(), "the command has ended it, and waited for it"


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGKILL])
def test_killing_the_command_ends_kubectl(environment, tmp_path, number):
    (tmp_path / "broke").touch()
    with gvm_page(environment, "math") as process:
        process.stdout.readline()
        process.send_signal(number)
    wait_for(lambda: is_gone(int((tmp_path / "pid").read_text())))
