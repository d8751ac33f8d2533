"""The files of a job in a cluster, whether it runs or has ended.

They are read in the job's allocator while there is one, and otherwise in a pod that exists only for this purpose.
kubectl does all communication, with the caller's permissions.
"""

import inspect
import json
import os
import select
import shutil
import signal
import subprocess
import tarfile
import tempfile
import threading
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from io import RawIOBase
from pathlib import Path, PurePosixPath
from typing import IO, Any, Self

from pydantic import ValidationError

from gvm_api import names
from gvm_api.load import one_line
from gvm_api.run_directory import replacing
from gvm_api.spec import GVMTrainingJob
from gvm_api.status import JobStatus
from gvm_cli.records import reader_pod, sender
from gvm_operator.children.labels import JOB_LABEL, ROLE_LABEL
from gvm_operator.children.site import RUN_DIR, Images

_ANSWER_SECONDS = 60.0
"""How long kubectl may be silent."""
_START_SECONDS = 300.0
"""How long the reader may take to get a node, its image and the volume."""
_POLL_SECONDS = 0.5
_HOPELESS = ("ImagePullBackOff", "ErrImageNeverPull", "InvalidImageName", "CreateContainerConfigError")


class ClusterFilesError(RuntimeError):
    """A job's files cannot be read. The message says why."""


class NoSuchJobError(ClusterFilesError):
    """The cluster has no job of this name."""


class JobFiles:
    """The run directory of a job, for the duration of a `with` block.

    Entering it and all methods raise `ClusterFilesError`.

    Example:
        with JobFiles("arithmetic", namespace="research") as files:
            files.download(Path("arithmetic"), ["metrics.jsonl", "checkpoints/final"])
    """

    job: GVMTrainingJob
    status: JobStatus
    """As it was at the beginning of the block."""

    def __init__(self, name: str, namespace: str | None = None, context: str | None = None) -> None:
        self.name = name
        options = {"namespace": namespace, "context": context}
        self._kubectl = ["kubectl", *(f"--{option}={value}" for option, value in options.items() if value)]
        self._stack = ExitStack()
        self._pod = ""
        self._is_reader = False

    def __enter__(self) -> Self:
        if shutil.which("kubectl") is None:
            raise ClusterFilesError("kubectl was not found; install it to read a job's files from a cluster")
        text = self._call("get", "gvmtrainingjobs", "--ignore-not-found", "-o", "json", "--", self.name)
        if not text.strip():
            raise NoSuchJobError(f"there is no job {self.name!r} in that namespace; gvm status -A lists all jobs")
        self._resource = json.loads(text)
        try:
            self.job = reader_pod.job_of(self._resource)
            self.status = JobStatus.model_validate(self._resource.get("status") or {}, extra="ignore")
        except ValidationError as error:
            raise ClusterFilesError(
                f"job {self.name} cannot be read ({one_line(str(error))}); use the operator's release of gvm"
            ) from error
        return self

    def __exit__(self, *_: object) -> None:
        self._stack.close()

    def find(self, paths: Sequence[str]) -> dict[str, int]:
        """The size in bytes of each file at or below these paths. All paths are relative to the run directory."""
        return self._transfer("find", paths, None)

    def download(self, destination: Path, paths: Sequence[str]) -> list[str]:
        """Copy the files at or below these paths, and return theirs. A file arrives whole or not at all.

        Paths that do not exist are skipped.
        """
        return list(self._transfer("send", paths, destination))

    def _transfer(self, action: str, paths: Sequence[str], destination: Path | None) -> dict[str, int]:
        if outside := [path for path in paths if not _is_inside(path)]:
            raise ClusterFilesError(f"{outside[0]!r} is not in the run directory; give a path such as metrics.jsonl")
        self._pod = self._pod or self._allocator() or self._start_reader()
        try:
            return self._receive(action, paths, destination)
        except ClusterFilesError:
            if self._is_reader or self._allocator() == self._pod:
                raise
        self._pod = ""  # the job has ended in the meantime, or its allocator was replaced
        return self._transfer(action, paths, destination)

    def _receive(self, action: str, paths: Sequence[str], destination: Path | None) -> dict[str, int]:
        program = ["python", "-c", inspect.getsource(sender), action, f"{RUN_DIR}/{self.name}", *paths]
        command = [*self._kubectl, "exec", self._pod, "--container", names.ALLOCATOR, "--", *program]
        with (
            tempfile.TemporaryFile() as errors,
            subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=errors) as process,
        ):
            assert process.stdout is not None
            try:
                return _unpack(_Patient(process.stdout), destination)
            except (tarfile.TarError, TimeoutError) as error:
                with suppress(subprocess.TimeoutExpired):
                    process.wait(5)  # for its last words
                errors.seek(0)
                why = _cause(errors.read().decode(errors="replace")) or f"the transfer broke off ({error})"
                raise ClusterFilesError(f"cannot read the files of job {self.name} in {self._pod}: {why}") from error
            except OSError as error:
                raise ClusterFilesError(f"{destination}: cannot be written ({error.strerror})") from error
            finally:
                process.kill()

    def _allocator(self) -> str:
        """The name of the job's running allocator pod, or nothing."""
        running = (pod for pod in self._children("pods", names.ALLOCATOR) if _is_running(pod))
        return next((pod["metadata"]["name"] for pod in running), "")

    def _children(self, kind: str, role: str) -> list[dict[str, Any]]:
        selector = f"{JOB_LABEL}={self.name},{ROLE_LABEL}={role}"
        items: list[dict[str, Any]] = json.loads(self._call("get", kind, "--selector", selector, "-o", "json"))["items"]
        return items

    def _start_reader(self) -> str:
        if self.status.start_time is None:
            raise ClusterFilesError(f"job {self.name} has not started, so it has no files; see gvm status {self.name}")
        images = reader_pod.images_of(self._resource) or reader_pod.images_in(self._children("jobs", names.LEARNER))
        if images is None:
            raise ClusterFilesError(
                f"job {self.name} does not say which image can read its volume; set {reader_pod.IMAGE} to the "
                "allocator's image"
            )
        self._stack.enter_context(_exit_on_sigterm())
        try:
            name = self._create_reader(images, sets_user_id=True)
        except ClusterFilesError as error:
            if "security context constraint" not in str(error):
                raise
            name = self._create_reader(images, sets_user_id=False)  # OpenShift assigns the user itself
        self._is_reader = True
        self._wait_until_running(name)
        return name

    def _create_reader(self, images: Images, *, sets_user_id: bool) -> str:
        pod = reader_pod.manifest(self.job, images, uid=self._resource["metadata"]["uid"], sets_user_id=sets_user_id)
        name: str = pod["metadata"]["name"]
        self._stack.callback(self._delete, name)
        self._call("create", "--filename", "-", given=json.dumps(pod))
        return name

    def _wait_until_running(self, name: str) -> None:
        deadline = time.monotonic() + _START_SECONDS
        while not _is_running(pod := json.loads(self._call("get", "pod", name, "-o", "json"))):
            reason, message = _obstacle(pod)
            has_ended = pod["status"].get("phase") in ("Succeeded", "Failed")
            is_claim_gone = "persistentvolumeclaim" in message and "not found" in message
            if has_ended or is_claim_gone or reason in _HOPELESS or time.monotonic() > deadline:
                why = one_line(f"{reason}: {message}" if message else reason)
                raise ClusterFilesError(f"the pod that reads the volume of job {self.name} did not start ({why})")
            time.sleep(_POLL_SECONDS)

    def _delete(self, name: str) -> None:
        # If this fails, the pod ends by itself, and is deleted with the job.
        with suppress(ClusterFilesError):
            self._call("delete", "pod", name, "--ignore-not-found", "--wait=false")

    def _call(self, *arguments: str, given: str = "") -> str:
        command = [*self._kubectl, *arguments]
        try:
            done = subprocess.run(
                command, input=given, capture_output=True, text=True, timeout=_ANSWER_SECONDS, check=False
            )
        except subprocess.TimeoutExpired as error:
            raise ClusterFilesError(f"kubectl did not answer within {_ANSWER_SECONDS:g} s") from error
        if done.returncode:
            raise ClusterFilesError(f"kubectl {arguments[0]} failed: {_cause(done.stderr)}")
        return done.stdout


class _Patient(RawIOBase):
    """A pipe that raises TimeoutError if nothing arrives for too long. A large file may take as long as it needs."""

    def __init__(self, pipe: IO[bytes]) -> None:
        self._descriptor = pipe.fileno()

    def read(self, size: int = -1, /) -> bytes:
        if not select.select([self._descriptor], [], [], _ANSWER_SECONDS)[0]:
            raise TimeoutError(f"nothing arrived for {_ANSWER_SECONDS:g} s")
        return os.read(self._descriptor, size)


def _unpack(stream: RawIOBase, destination: Path | None) -> dict[str, int]:
    """Write the files of `sender`'s archive, and return its list."""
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
                shutil.copyfileobj(content, file)
    raise tarfile.ReadError("unexpected end of data")


def _is_inside(path: str) -> bool:
    return not PurePosixPath(path).is_absolute() and ".." not in PurePosixPath(path).parts


def _is_running(pod: dict[str, Any]) -> bool:
    containers = pod["status"].get("containerStatuses") or ()
    is_up = any(each["name"] == names.ALLOCATOR and "running" in each["state"] for each in containers)
    return is_up and "deletionTimestamp" not in pod["metadata"]


def _obstacle(pod: dict[str, Any]) -> tuple[str, str]:
    """Reason and message why a pod does not run."""
    status = pod["status"]
    states = [state for each in status.get("containerStatuses") or () for state in each["state"].values()]
    conditions = [each for each in status.get("conditions") or () if each["status"] == "False"]
    found: dict[str, str] = next((each for each in (*states, *conditions, status) if each.get("reason")), {})
    return found.get("reason", status.get("phase", "Pending")), found.get("message", "")


def _cause(errors: str) -> str:
    """The last line that says more than that a command failed."""
    lines = [line for line in errors.splitlines() if line.strip()]
    telling = [line for line in lines if not line.startswith("command terminated with exit code")]
    return one_line((telling or lines or [""])[-1])


@contextmanager
def _exit_on_sigterm() -> Iterator[None]:
    """Python's default ends the process without leaving its `with` blocks, which would leave the reader running."""
    if threading.current_thread() is not threading.main_thread() or signal.getsignal(signal.SIGTERM) != signal.SIG_DFL:
        yield
        return

    def leave(number: int, _: object) -> None:
        raise SystemExit(128 + number)

    signal.signal(signal.SIGTERM, leave)
    try:
        yield
    finally:
        signal.signal(signal.SIGTERM, signal.SIG_DFL)
