"""Starts TRL in its own process."""

import json
import os
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

_GANG = ("RANK", "LOCAL_RANK", "WORLD_SIZE", "MASTER_ADDR", "MASTER_PORT")


class TrlError(RuntimeError):
    """TRL's process failed, and has printed why."""


@contextmanager
def trl(job: Path, *arguments: str, **variables: str) -> Iterator[subprocess.Popen[str]]:
    """A TRL process that trains on a job file, with these further environment variables."""
    inherited = {name: value for name, value in os.environ.items() if name not in _GANG}  # not our learner's group
    environment = inherited | {"TRL_EXPERIMENTAL_SILENCE": "1"} | variables
    command = [sys.executable, "-m", "benchmarks.versus_trl.trainer", str(job), *arguments]
    with subprocess.Popen(
        command, env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
    ) as process:
        yield process
        process.communicate()  # it still writes logs, and fails if nobody reads them
    if process.returncode:
        raise TrlError(f"TRL ended with exit code {process.returncode}")


def lines(process: subprocess.Popen[str]) -> Iterator[dict[str, Any]]:
    """The JSON lines that the process prints. Its trainer prints other lines, which are skipped."""
    assert process.stdout is not None
    return (json.loads(line) for line in process.stdout if line.startswith('{"'))
