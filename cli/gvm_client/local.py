"""A job on this machine: `gvm run` in a process of its own."""

import json
import os
import shutil
import sys
import tempfile
import time
from collections.abc import Callable
from contextlib import AbstractContextManager, nullcontext, suppress
from pathlib import Path
from typing import Self

import psutil

from gvm_api.errors import SpecProblem
from gvm_api.grace_period import stop_seconds
from gvm_api.load import InvalidJobError
from gvm_api.spec import GVMTrainingJob
from gvm_api.status import JobStatus
from gvm_cli.main import ERRORS_FILE
from gvm_cli.records import local_runs
from gvm_cli.records.process_record import is_running, runner_of
from gvm_client.job import Job, JobError
from gvm_runs.directory import RunDirectory
from gvm_runs.models import RunModels

_START_SECONDS, _CLEANUP_SECONDS = 300.0, 60.0


class LocalJob(Job):
    """The run in a directory."""

    def __init__(self, run_dir: Path) -> None:
        self.run_dir = run_dir.absolute()
        self.name = RunDirectory(run_dir).read_job().metadata.name
        self._runner: psutil.Process | None = None

    def __repr__(self) -> str:
        return f"<job {self.name} in {self.run_dir}>"

    @classmethod
    def start(cls, job: GVMTrainingJob, *, run_dir: Path | None, new: bool) -> Self:
        """Start `gvm run`, and return as soon as it has checked the job and started its processes."""
        base = run_dir or Path("runs") / job.metadata.name
        chosen = local_runs.choose(base, job=job, fresh=new, is_named=run_dir is not None).path
        options = [*(["--run-dir", str(run_dir)] if run_dir else []), *(["--new"] if new else [])]
        with (
            tempfile.NamedTemporaryFile("w", suffix=".json", encoding="utf-8") as file,
            tempfile.TemporaryFile() as output,
            tempfile.NamedTemporaryFile() as errors_file,
        ):
            print(job.model_dump_json(exclude_unset=True), file=file, flush=True)
            command = [sys.executable, "-m", "gvm_cli.main", "run", file.name, "--quiet", *options]
            streams = [(os.POSIX_SPAWN_OPEN, 0, os.devnull, os.O_RDONLY, 0)]
            actions = [*streams, *((os.POSIX_SPAWN_DUP2, output.fileno(), stream) for stream in (1, 2))]
            variables = {**os.environ, ERRORS_FILE: errors_file.name}
            # In its own process group, so that interrupting a notebook's kernel does not reach it.
            runner = psutil.Process(os.posix_spawn(command[0], command, variables, file_actions=actions, setpgroup=0))
            code = _await_start(runner, RunDirectory(chosen).processes)
            output.seek(0)
            lines = [line.removeprefix("gvm: ") for line in output.read().decode(errors="replace").splitlines()]
            errors = [SpecProblem(*parts) for parts in json.loads(errors_file.read() or "[]")]
        if code == 2:
            raise InvalidJobError(errors or [SpecProblem("", line) for line in lines])
        if code:
            raise JobError("\n".join([f"job {job.metadata.name} did not start:", *lines]))
        print(*lines, sep="\n", end="\n" if lines else "", file=sys.stderr)  # warnings about the job
        started = cls(chosen)
        started._runner = runner
        return started

    def status(self) -> JobStatus:
        """See `Job.status`."""
        return self._poll()[0]

    def stop(self) -> None:
        """See `Job.stop`. Submitting the job again resumes it."""
        if (runner := self._live_runner()) is not None:
            runner.terminate()
            with suppress(JobError):  # `wait` raises it for a stopped job
                self.wait(stop_seconds(RunDirectory(self.run_dir).read_job().spec.learner) + _CLEANUP_SECONDS)

    def _live_runner(self) -> psutil.Process | None:
        """The process of `gvm run`. It outlives its record, because it writes the report last."""
        if self._runner is None or not is_running(self._runner):
            if self._runner is not None:
                with suppress(psutil.TimeoutExpired):
                    self._runner.wait(0)  # collects our own child
            self._runner = runner_of(RunDirectory(self.run_dir).processes)
        return self._runner

    def _poll(self) -> tuple[JobStatus, bool]:
        has_ended = self._live_runner() is None
        return local_runs.current_status(self.run_dir, has_ended=has_ended), has_ended

    def _models(self) -> AbstractContextManager[RunModels | None]:
        return nullcontext(RunModels.read(RunDirectory(self.run_dir)))

    def _copy(self, path: str, folder: Path, _: Callable[[int, int], None] | None = None, /) -> None:
        source, copy = self.run_dir / path, folder / path
        copy.parent.mkdir(parents=True, exist_ok=True)
        if source.is_dir():
            shutil.copytree(source, copy, ignore=shutil.ignore_patterns(".download-*"))
        elif source.exists():
            shutil.copyfile(source, copy)


def _await_start(runner: psutil.Process, record: Path) -> int | None:
    """Wait until the runner has recorded its processes. Returns its exit code if it ends instead."""
    deadline = time.monotonic() + _START_SECONDS
    try:
        while runner_of(record) != runner:
            with suppress(psutil.TimeoutExpired):
                return runner.wait(0.05)
            if time.monotonic() > deadline:
                raise TimeoutError(f"gvm run has not checked the job within {_START_SECONDS:g} s; try gvm validate")
    except BaseException:
        runner.terminate()
        raise
    return None
