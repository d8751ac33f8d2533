"""A job in a cluster."""

import sys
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
from gvm_client.watch import EndWatch
from gvm_operator.children.unknown_keys import refuse_unknown_keys
from gvm_operator.clients.cluster import ClusterError, Manifest
from gvm_operator.decision import claims, source_models
from gvm_runs.models import RunModels

_NEED_THE_USER = (*claims.REASONS, *source_models.DEAD_ENDS)


class JobInCluster(Job):
    """A GVMTrainingJob. It stays with the context in which it was created or found."""

    def __init__(self, resource: ClusterJob) -> None:
        self._resource, self.name, self.namespace = resource, resource.name, resource.namespace
        self._reported = ""
        self._watch = EndWatch(resource)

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
        """Wait between two looks."""
        self._watch.pause(seconds)

    _pause = pause

    def _stored(self) -> Manifest | None:
        try:
            return self._resource.poll()
        except ClusterError as error:
            ended = self._watch.ended() if error.code == 404 else None
            if ended is None:
                raise
            return ended

    def _poll(self) -> tuple[JobStatus, bool]:
        _, status, has_ended = self.look()
        if status.message != self._reported and any(
            condition.reason in _NEED_THE_USER for condition in status.conditions
        ):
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


@contextmanager
def _as_job_error() -> Iterator[None]:
    try:
        yield
    except (ClusterError, ClusterFilesError) as error:
        raise JobError(str(error)) from error
