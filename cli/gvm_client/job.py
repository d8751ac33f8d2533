"""What can be done with a job, wherever it runs."""

import json
import os
import sys
import tempfile
import time
from abc import ABC, abstractmethod
from collections.abc import Callable
from contextlib import AbstractContextManager
from pathlib import Path
from typing import Any

from gvm_api.status import JobStatus
from gvm_cli.download.copying import download_whole, resolve
from gvm_cli.terminal import progress
from gvm_runs.directory import RunDirectory
from gvm_runs.models import NoSuchModelError, RunModels


class JobError(RuntimeError):
    """The job has failed or was stopped, or cannot be reached. The message says why."""


def pause_seconds(waited: float) -> float:
    """The time between two looks at a job. It grows, because in a cluster each look may fetch a token."""
    return min(0.5 + waited / 30, 30)


class Job(ABC):
    """A job that was submitted. It keeps running if this object or its process goes away."""

    name: str

    @abstractmethod
    def status(self) -> JobStatus:
        """Its phase, progress and message, as in `status` of the resource."""

    @abstractmethod
    def stop(self) -> None:
        """Stop it and keep its checkpoints, like Ctrl-C or `suspend: true`."""

    def wait(self, timeout: float = 24 * 3600) -> JobStatus:
        """Wait until it has succeeded, for at most `timeout` seconds. It says so if the job has collapsed.

        Raises:
            JobError: it has failed, was stopped, or has left no good model.
            TimeoutError: it has not ended in time. It keeps running.
        """
        begun = time.monotonic()
        while True:
            status, has_ended = self._poll()
            state = f"{status.phase}: {status.message}".removesuffix(": ")
            if has_ended and status.has_ended_without_model:
                raise JobError(f"job {self.name} has no good model: {status.message}")
            if has_ended and status.phase == "Succeeded":
                if status.heading != status.phase:
                    print(f"job {self.name}: {status.heading}: {status.message}", file=sys.stderr)
                return status
            if has_ended:
                raise JobError(f"job {self.name} is {state}")
            if (waited := time.monotonic() - begun) >= timeout:
                raise TimeoutError(f"job {self.name} has not ended within {timeout:g} s, and goes on ({state})")
            self._pause(min(pause_seconds(waited), timeout - waited))

    def metrics(self) -> list[dict[str, Any]]:
        """The lines of metrics.jsonl so far, one for each iteration from 0. `pandas.json_normalize` makes a table."""
        with tempfile.TemporaryDirectory() as folder:
            copy = RunDirectory(Path(folder))
            self._copy(copy.metrics.name, copy.path)
            return [json.loads(text) for text, _ in copy.read_metrics().lines]

    def download(self, destination: str | os.PathLike[str], path: str | None = None) -> Path:
        """Copy a folder or file of the run directory, by default its best good model, to `destination`. Returns that.

        Raises:
            FileExistsError: `destination` exists.
            FileNotFoundError: the run directory has no such path, e.g. because the job has not ended. Or the run has
                no good model, or has been trained beyond its final one.
            ValueError: `path` leads out of the run directory.
        """
        target = Path(destination).expanduser()
        try:
            source, named = resolve(path, self._models)
        except NoSuchModelError as error:
            raise FileNotFoundError(str(error)) from error
        with progress("downloading") as on_progress:
            if not download_whole(source, target, lambda inside, folder: self._copy(inside, folder, on_progress)):
                raise FileNotFoundError(f"job {self.name} has no {path or source}; {self._phase()}")
        print(f"downloaded {named} to {target}", file=sys.stderr)
        return target

    def _pause(self, seconds: float) -> None:
        time.sleep(seconds)

    def _phase(self) -> str:
        return f"its phase is {self.status().phase}"

    @abstractmethod
    def _poll(self) -> tuple[JobStatus, bool]:
        """The job's status, and whether it is final unless the user intervenes."""

    @abstractmethod
    def _models(self) -> AbstractContextManager[RunModels | None]:
        """A context manager for the run's models."""

    @abstractmethod
    def _copy(self, path: str, folder: Path, on_progress: Callable[[int, int], None] | None = None, /) -> None:
        """Copy what is at this path of the run directory, if anything, to the same path in `folder`."""
