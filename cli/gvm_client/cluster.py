"""A job in a cluster."""

import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Self

from gvm_api.spec import GVMTrainingJob
from gvm_api.status import TERMINAL, JobStatus
from gvm_cli.cluster_job import ClusterJob
from gvm_cli.records.cluster_session import ClusterFilesError
from gvm_cli.records.job_files import JobFiles
from gvm_cli.status.view import read_status
from gvm_cli.terminal import printable
from gvm_client.job import Job, JobError
from gvm_operator.children.merge import nested
from gvm_operator.children.unknown_keys import refuse_unknown_keys
from gvm_operator.clients.cluster import ClusterError, Manifest
from gvm_operator.decision import claims, source_models
from gvm_runs.models import RunModels

_NEED_THE_USER = (*claims.REASONS, *source_models.DEAD_ENDS)
_TOO_OLD = 410


class JobInCluster(Job):
    """A GVMTrainingJob. It stays with the context in which it was created or found.

    It is watched between two looks, because its time to live may delete it right after its end.
    """

    def __init__(self, resource: ClusterJob) -> None:
        self._resource, self.name, self.namespace = resource, resource.name, resource.namespace
        self._reported = ""
        self._watched_version = resource.created_version
        self._ended: Manifest | None = None

    def __repr__(self) -> str:
        return f"<job {self.name} in namespace {self.namespace}>"

    @classmethod
    def create(cls, job: GVMTrainingJob, namespace: str | None) -> Self:
        """Create the job. An existing job with the same name is never replaced."""
        refuse_unknown_keys(job)
        with _as_job_error():
            return cls(ClusterJob.create(job, namespace))

    @classmethod
    def find(cls, name: str, namespace: str | None) -> Self:
        """A job that exists, or whose claim does."""
        job = cls(ClusterJob.named(name, namespace))
        with _as_job_error():
            if not job._resource.has_claim():
                job.status()
        return job

    def status(self) -> JobStatus:
        """See `Job.status`."""
        with _as_job_error():
            return read_status(self._resource.read())

    def stop(self) -> None:
        """See `Job.stop`. Setting `suspend` to false resumes it."""
        with _as_job_error():
            self._resource.suspend()

    def look(self) -> tuple[Manifest | None, JobStatus, bool]:
        """The stored job unless the API server is down, its status, and whether it has ended or was stopped."""
        with _as_job_error():
            manifest = self._stored()
        if manifest is None:
            return None, JobStatus(message="the API server does not answer"), False
        status = read_status(manifest)
        # A job that waits in a queue is suspended too, but not by its spec.
        is_stopped = status.phase == "Suspended" and bool(manifest["spec"].get("suspend"))
        return manifest, status, status.phase in TERMINAL or is_stopped

    def pause(self, seconds: float) -> None:
        """Let this time pass, or less if the job ends. Without a watch, as for a role that may only get jobs, sleep."""
        until = time.monotonic() + seconds
        if seconds < 1 or not self._sees_end(int(seconds)):  # the API server counts whole seconds
            time.sleep(max(0.0, until - time.monotonic()))

    _pause = pause

    def _stored(self) -> Manifest | None:
        """A job that its time to live has deleted counts as it was last stored."""
        try:
            return self._resource.poll()
        except ClusterError as error:
            # The API server replays what has happened since the last watch.
            has_ended = error.code == 404 and (self._ended is not None or self._sees_end(1))
            if not (has_ended and expires(self._ended)):
                raise
            return self._ended

    def _sees_end(self, seconds: int) -> bool:
        try:
            for event in self._resource.watch(self._watched_version, seconds):
                manifest = event["object"]
                self._watched_version = manifest["metadata"]["resourceVersion"]
                if event["type"] != "BOOKMARK":
                    self._ended = manifest if read_status(manifest).phase in TERMINAL else None
                    if self._ended is not None:
                        return True
        except ClusterError as error:  # the next look reports any lasting error
            if error.code == _TOO_OLD and self._watched_version:
                self._watched_version = ""
                return self._sees_end(seconds)
        return False

    def _poll(self) -> tuple[JobStatus, bool]:
        _, status, has_ended = self.look()
        if status.message != self._reported and any(each.reason in _NEED_THE_USER for each in status.conditions):
            self._reported = status.message
            sys.stderr.write(f"job {self.name} is waiting: {printable(status.message)}\n")
        return status, has_ended

    def _files(self) -> JobFiles:
        with self._resource.choice.kept():
            return JobFiles(self.name, namespace=self.namespace)

    def _phase(self) -> str:
        with _as_job_error(), self._files() as files:
            return "it was deleted" if files.is_deleted else f"its phase is {files.status.phase}"

    @contextmanager
    def _models(self) -> Iterator[RunModels | None]:
        with _as_job_error(), self._files() as files, files.models() as models:
            yield models

    def _copy(self, path: str, folder: Path, on_progress: Callable[[int, int], None] | None = None, /) -> None:
        with _as_job_error(), self._files() as files:
            if files.has_started:
                files.download(folder, [path], on_progress)


def expires(job: Manifest | None) -> bool:
    """Whether a stored job has a time to live."""
    return nested(job, "spec", "runPolicy", "ttlSecondsAfterFinished") is not None


@contextmanager
def _as_job_error() -> Iterator[None]:
    try:
        yield
    except (ClusterError, ClusterFilesError) as error:
        raise JobError(str(error)) from error
