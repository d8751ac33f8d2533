"""The files of a job in a cluster, whether it runs, has ended, or has left only its claim.

They are read in the job's allocator while there is one, and otherwise in a pod that exists only for this purpose.
"""

import json
import os
import sys
import tarfile
import tempfile
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from functools import cached_property, partial
from io import RawIOBase
from pathlib import Path, PurePosixPath
from typing import Any, Self

from gvm_api import names
from gvm_api.load import one_line, stored_job
from gvm_api.spec import KIND, GVMTrainingJob
from gvm_api.status import JobStatus
from gvm_cli.records import pod_program, reader_pod, sender
from gvm_cli.records.cluster_session import (
    ANSWER_SECONDS,
    ClusterFilesError,
    ClusterSession,
    PlacementError,
    is_running,
)
from gvm_cli.records.local_runs import write_status
from gvm_cli.terminal import printable
from gvm_operator.children.labels import JOB_LABEL, ROLE_LABEL
from gvm_operator.children.site import RUN_DIR, Images
from gvm_runs.directory import RunDirectory, replacing
from gvm_runs.inputs import ModelOrigin, RunInputs
from gvm_runs.models import RunModels

OnRead = Callable[[int], None]
"""Gets the number of bytes that have arrived so far."""


class NoSuchJobError(ClusterFilesError):
    """The cluster has no job of this name, and no claim that one has left."""


class JobFiles:
    """The run directory of a job, for the duration of a `with` block.

    Entering it and all methods raise `ClusterFilesError`. `claim` is the `existingClaim` of a job that was deleted.

    Example:
        with JobFiles("arithmetic", namespace="research") as files:
            files.download(Path("arithmetic"), ["metrics.jsonl", "checkpoints/final"])
    """

    job: GVMTrainingJob
    """For a deleted job, only the name, the namespace and how to mount its claim are known."""
    is_deleted: bool
    owner: dict[str, Any]
    """The job as stored, or the claim that it has left."""

    def __init__(self, name: str, namespace: str | None = None, *, claim: str | None = None) -> None:
        self.name = name
        self._claim = claim or names.run_claim(name)
        self._session = ClusterSession(namespace)
        self._pod = ""
        self._is_reader = False

    def __enter__(self) -> Self:
        self._session.__enter__()
        resource = self._session.get(KIND, self.name)
        self.is_deleted, claim = resource is None, self._claim
        owner = resource or self._session.get("PersistentVolumeClaim", claim)
        if owner is None or (self.is_deleted and "deletionTimestamp" in owner["metadata"]):
            raise NoSuchJobError(
                f"there is no job {self.name!r} in that namespace, and no claim {claim}; gvm status -A lists all jobs"
            )
        self.owner = owner
        try:
            self.job = stored_job(resource) if resource else reader_pod.job_of_claim(self.name, owner)
            self._status = JobStatus.model_validate((resource or {}).get("status") or {}, extra="ignore")
        except ValueError as error:
            raise ClusterFilesError(
                f"job {self.name} cannot be read ({one_line(str(error))}); use the operator's release of gvm"
            ) from error
        return self

    def __exit__(self, *_: object) -> None:
        self._session.__exit__()

    @cached_property
    def status(self) -> JobStatus:
        """The status at the beginning of the block. A deleted job has finished if it left its final model."""
        if not self.is_deleted:
            return self._status
        with self.models() as models:
            if models is not None and models.has_finished:
                return models.described_in(JobStatus(phase="Succeeded"))
        return JobStatus(phase="Suspended", message="the job was deleted before it had succeeded")

    @property
    def state(self) -> str:
        """The phase and its reason, for messages."""
        if self.is_deleted:
            return "it was deleted"
        phase = "it has failed" if self._status.phase == "Failed" else f"it is {self._status.phase}"
        return f"{phase}: {self._status.message}".removesuffix(": ")

    @cached_property
    def has_started(self) -> bool:
        """Whether the job can have files. A reader must not be a claim's first pod, which decides the volume's zone."""
        storage = self.job.spec.storage
        is_waiting = not self.is_deleted and self._status.start_time is None  # as after gvm resume, with earlier files
        if self._status.progress.iteration or storage.volume:
            return not is_waiting
        try:
            claim = self._session.get("PersistentVolumeClaim", storage.existing_claim or names.run_claim(self.name))
        except ClusterFilesError:  # reading the files needs no permission to read claims
            return not is_waiting
        phase: str | None = (claim or {}).get("status", {}).get("phase")
        return phase == "Bound" if is_waiting else phase != "Pending"

    @property
    def see_status(self) -> str:
        """The next step for a job without files."""
        return f"see gvm status {self.name} -n {self.job.metadata.namespace}"

    def find(self, paths: Sequence[str]) -> dict[str, int]:
        """The size in bytes of each file at or below these paths. All paths are relative to the run directory."""
        return self._transfer("find", paths, None)

    def free_bytes(self) -> int:
        """The free space on the job's volume."""
        return self._transfer("free", [], None)["."]

    def download(
        self, destination: Path, paths: Sequence[str], on_progress: Callable[[int, int], None] | None = None
    ) -> list[str]:
        """Copy the files at or below these paths, and return the files' paths. Each file is written atomically.

        Paths that do not exist are skipped. `on_progress` gets the bytes that have arrived, and their total.
        """
        if on_progress is None:
            return list(self._transfer("send", paths, destination))
        total = sum(self.find(paths).values())
        return list(self._transfer("send", paths, destination, lambda done: on_progress(min(done, total), total)))

    @contextmanager
    def models(self) -> Iterator[RunModels | None]:
        """Which models the job has, during the block. None if it has not written anything."""
        with tempfile.TemporaryDirectory(prefix="gvm-job-") as folder:
            copy = RunDirectory(Path(folder))
            if self.has_started:
                self.download_outline(copy)
            if not self.is_deleted:
                write_status(copy.path, self._status)
            yield RunModels.read(copy)

    def download_outline(self, copy: RunDirectory) -> None:
        """Copy what `RunModels` reads, and the record of the inputs. Checkpoints only appear as folders."""
        for path in filter(_is_inside, self.find([copy.checkpoints.name])):
            copy.path.joinpath(*Path(path).parent.parts[:2]).mkdir(parents=True, exist_ok=True)
        origin = f"checkpoints/final/{ModelOrigin.FILE}"
        self.download(copy.path, [copy.job.name, copy.metrics.name, RunInputs.FILE, origin])
        recorded = {line.iteration for line in copy.read_metrics().records}
        if unrecorded := [path for iteration, path in copy.find_checkpoints().items() if iteration not in recorded]:
            self.download(copy.path, [f"checkpoints/{path.name}/loop.json" for path in unrecorded])

    def _transfer(
        self, action: str, paths: Sequence[str], destination: Path | None, on_read: OnRead = lambda _: None
    ) -> dict[str, int]:
        if outside := [path for path in paths if not _is_inside(path)]:
            raise ClusterFilesError(f"{outside[0]!r} is not in the run directory; give a path such as metrics.jsonl")
        self._pod = self._pod or self._allocator() or self._start_reader()
        try:
            return self._receive(action, paths, destination, on_read)
        except ClusterFilesError:
            if self._is_reader or self._allocator() == self._pod:
                raise
        self._pod = ""  # the job has ended in the meantime, or its allocator was replaced
        return self._transfer(action, paths, destination, on_read)

    def _receive(self, action: str, paths: Sequence[str], destination: Path | None, on_read: OnRead) -> dict[str, int]:
        argv = (action, f"{RUN_DIR}/{self.name}", *paths)
        with pod_program.running(self._session, self._pod, sender, *argv, silence_seconds=ANSWER_SECONDS) as program:
            try:
                return _unpack(program, destination, on_read)
            except (tarfile.TarError, TimeoutError) as error:
                why = program.failure(error)
                raise ClusterFilesError(f"cannot read the files of job {self.name} in {self._pod}: {why}") from error
            except OSError as error:
                raise ClusterFilesError(f"{destination}: cannot be written ({error.strerror})") from error

    def _allocator(self) -> str:
        """The name of the job's running allocator pod, or nothing."""
        selector = f"{JOB_LABEL}={self.name},{ROLE_LABEL}={names.ALLOCATOR}"
        pods = self._session.select("Pod", selector)
        return next((pod["metadata"]["name"] for pod in pods if is_running(pod)), "")

    def _job_and_images(self) -> tuple[GVMTrainingJob, Images | None]:
        """The job with the operator's defaults, and the image that can read its volume."""
        if not self.is_deleted:
            images = reader_pod.images_of(self.owner)
            return reader_pod.with_defaults_of(self.name, self.job, self._session), images
        if image := self.job.spec.allocator.image:  # a retained claim has recorded both, so no operator is needed
            return self.job, Images(allocator=os.environ.get(reader_pod.IMAGE) or image)
        return reader_pod.as_operator_would_run(self.job, self._session)

    def _start_reader(self) -> str:
        if not self.has_started:
            raise ClusterFilesError(
                f"job {self.name} has not started, so it has no files ({self.state}); {self.see_status}"
            )
        job, images = self._job_and_images()
        if images is None:
            raise ClusterFilesError(
                f"job {self.name} does not say which container image can read its volume; set {reader_pod.IMAGE} to "
                "that of the allocator"
            )
        self._is_reader = True
        try:
            if name := self._try_reader(job, images, otherwise="with the operator's current jobDefaults"):
                return name
            today, anywhere = reader_pod.fallbacks(self.job, job, self._session)
            name = self._try_reader(today, images, otherwise="on any node that can mount the volume")
            return name or self._try_reader(anywhere, images)
        except ClusterFilesError as error:
            if self._status.phase != "Failed":
                raise
            raise ClusterFilesError(f"{error}; as for the job, {self.state}") from error  # often the same cause

    def _try_reader(self, job: GVMTrainingJob, images: Images, *, otherwise: str = "") -> str:
        """The name of a running reader. Empty if it cannot be placed, and `otherwise` says what is tried next."""
        pod = partial(reader_pod.manifest, job, images, owner=self.owner)
        try:
            return self._session.start(pod, f"reads the volume of job {self.name}", has_fallback=bool(otherwise))
        except PlacementError as error:
            if not otherwise:
                raise
            sys.stderr.write(f"gvm: {printable(str(error))}; trying {otherwise}\n")
            return ""


def _unpack(stream: RawIOBase, destination: Path | None, on_read: OnRead) -> dict[str, int]:
    """Write the files of `sender`'s archive, and return its list."""
    num_bytes = 0
    with tarfile.open(fileobj=stream, mode="r|", bufsize=2**16) as archive:
        for member in archive:
            content = archive.extractfile(member) if member.isfile() and _is_inside(member.name) else None
            if content is not None and member.name == sender.LIST:
                sizes: dict[str, int] = json.load(content)
                return sizes
            if content is None or destination is None:
                raise tarfile.ReadError(f"unexpected entry {member.name!r}")
            (destination / member.name).parent.mkdir(parents=True, exist_ok=True)
            with replacing(destination / member.name) as temporary, temporary.open("wb") as file:
                while block := content.read(2**20):
                    on_read(num_bytes := num_bytes + file.write(block))
    raise tarfile.ReadError("unexpected end of data")


def _is_inside(path: str) -> bool:
    return not PurePosixPath(path).is_absolute() and ".." not in PurePosixPath(path).parts
