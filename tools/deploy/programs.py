"""Runs the programs that do the work, and turns their failures into messages."""

import shlex
import shutil
import subprocess
import sys
import time
from pathlib import Path
from typing import IO

ROOT = Path(__file__).resolve().parents[2]
CHART = ROOT / "charts/gvm-operator"
LOG = ROOT / "build/deploy.log"

_QUERY_SECONDS = 120
_BUILD_SECONDS = 4 * 3600
_PROGRESS_SECONDS = 60
_LINES_ON_FAILURE = 20


class DeployError(RuntimeError):
    """A step cannot be done. The message gives the cause and the remedy."""


def require(*programs: str) -> None:
    """Raise DeployError with all of these programs that are not installed."""
    if missing := [program for program in programs if shutil.which(program) is None]:
        raise DeployError(f"cannot find {', '.join(missing)}; install what is missing, or add it to PATH")


def output(*command: str) -> str:
    """The standard output of a quick command."""
    with _start(command, subprocess.PIPE) as process:
        try:
            stdout, stderr = process.communicate(timeout=_QUERY_SECONDS)
        except subprocess.TimeoutExpired as error:
            raise DeployError(f"{shlex.join(command)} did not finish within {_QUERY_SECONDS} s") from error
        finally:
            process.kill()
    if process.returncode:
        raise DeployError(f"{shlex.join(command)} failed: {stderr.strip()}")
    return stdout.strip()


def start_log() -> None:
    """Empty the file that gets the output of slow commands."""
    LOG.parent.mkdir(exist_ok=True)
    LOG.write_text("")


def run(step: str, *command: str, remedy: str = "see its last lines above") -> None:
    """Run a slow command, and report the `step` that it is. Its output goes to the log, and is shown if it fails."""
    say(step)
    with LOG.open("a") as log:
        log.write(f"+ {shlex.join(command)}\n")
        log.flush()
        with _start(command, log) as process:
            try:
                _wait(process, step)
            finally:
                process.terminate()
    if process.returncode:
        say("\n".join(_last_lines(_LINES_ON_FAILURE)))
        raise DeployError(f"{command[0]} failed; {remedy}. All output is in {LOG}")


def say(text: str) -> None:
    """Report progress."""
    sys.stderr.write(f"{text}\n")


def _start(command: tuple[str, ...], stream: "int | IO[str]") -> "subprocess.Popen[str]":
    try:
        return subprocess.Popen(command, stdout=stream, stderr=stream, text=True)
    except OSError as error:
        raise DeployError(f"{command[0]} cannot be run: {error.strerror}") from error


def _wait(process: "subprocess.Popen[str]", step: str) -> None:
    started = time.monotonic()
    while (seconds := time.monotonic() - started) < _BUILD_SECONDS:
        if seconds >= _PROGRESS_SECONDS:
            say(f"  {seconds / 60:.0f} min: {_last_lines(1)[0][:100]}")
        try:
            process.wait(_PROGRESS_SECONDS)
        except subprocess.TimeoutExpired:
            continue
        return
    raise DeployError(f"{step} did not finish within {_BUILD_SECONDS} s; see {LOG}")


def _last_lines(count: int) -> list[str]:
    return LOG.read_text(errors="replace").strip().splitlines()[-count:]
