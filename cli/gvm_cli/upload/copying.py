"""Copies the folder of `spec.code` to the claim that the job names, through a temporary pod.

Like rsync, it skips files whose size and time are unchanged, so an upload that was interrupted continues.
"""

import json
import math
from collections.abc import Callable, Iterable
from contextlib import ExitStack
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

from gvm_api import names
from gvm_api.errors import SpecError
from gvm_api.spec import GVMTrainingJob
from gvm_api.wording import counted
from gvm_cli.records import pod_program, reader_pod
from gvm_cli.records.cluster_session import ANSWER_SECONDS, ClusterFilesError, ClusterSession
from gvm_cli.upload import receiver
from gvm_cli.upload.folder import files_in, stream
from gvm_cli.upload.waiting_job import suspended_during_upload
from gvm_host.model_folder import ambiguous_model
from gvm_operator.children.manifests import unowned_claim
from gvm_operator.children.site import RUN_DIR

_SILENCE_SECONDS = 10 * ANSWER_SECONDS
"""How long the pod may accept nothing, e.g. while it flushes a large file."""


@dataclass(frozen=True, kw_only=True, slots=True)
class UploadResult:
    """What an upload has done."""

    claim: str
    num_files: int
    num_bytes: int
    num_unchanged: int
    deleted: tuple[str, ...]
    extra: tuple[str, ...]
    """Files that stay on the claim, although the folder does not have them."""


def upload_code(
    job: GVMTrainingJob,
    namespace: str | None,
    *,
    size: str | None,
    deletes: bool,
    on_progress: Callable[[int, int], None],
) -> UploadResult:
    """Upload the folder, and create the claim if it does not exist. The job need not exist either.

    The arguments are those of `gvm_client.upload`. `on_progress` gets the bytes that were sent, and their total.

    Raises:
        ValueError: the job names no claim, or the folder cannot be read.
        ClusterFilesError: the cluster refuses something, or the transfer fails.
    """
    folder, name = _folder_and_claim(job)
    if error := ambiguous_model(job.spec):
        raise error
    if not (files := files_in(folder)):
        raise SpecError(
            "spec.code.path", f"{str(folder)!r} has no files, or only hidden ones", "give the folder with yours"
        )
    own_namespace = job.metadata.namespace if "namespace" in job.metadata.model_fields_set else None
    with ClusterSession(namespace or own_namespace) as session, ExitStack() as stack:
        job, images = reader_pod.as_operator_would_run(job, session)
        claim = session.get("PersistentVolumeClaim", name)
        stack.enter_context(suspended_during_upload(session, job.metadata.name, claim=name, is_new=claim is None))
        if claim is None:
            gibibytes = max(1, math.ceil(2 * sum(file.size for file in files) / 2**30))
            claim = session.create(unowned_claim(job, name, size or f"{gibibytes}Gi"))
        pod = session.start(partial(reader_pod.uploader, job, images, claim=claim), f"writes to claim {name}")
        listing = _run(session, pod, "list", ())
        on_claim: dict[str, list[int]] = listing["files"]
        changed = [file for file in files if on_claim.get(file.path) != [file.size, file.mtime_ns]]
        extra = sorted(on_claim.keys() - {file.path for file in files})
        deleted, num_bytes = extra if deletes else [], sum(file.size for file in changed)
        freed = sum(on_claim[path][0] for path in (*deleted, *(file.path for file in changed)) if path in on_claim)
        if num_bytes - freed > listing["free"]:
            raise ClusterFilesError(
                f"claim {name} has {listing['free'] / 1e6:,.0f} MB free, but the upload needs "
                f"{(num_bytes - freed) / 1e6:,.0f} MB; enlarge it, or name another claim"
            )
        if changed or deleted:
            _run(session, pod, "receive", stream(changed, deleted, on_progress))
    return UploadResult(
        claim=name,
        num_files=len(changed),
        num_bytes=num_bytes,
        num_unchanged=len(files) - len(changed),
        deleted=tuple(deleted),
        extra=() if deletes else tuple(extra),
    )


def extra_warning(uploaded: UploadResult, option: str) -> str:
    """What to say about files that only the claim has. `option` is how the caller would delete them."""
    return (
        f"claim {uploaded.claim} also has {counted(len(uploaded.extra), 'file')} that the folder does not, such as "
        f"{uploaded.extra[0]}; {option} removes them"
    )


def _folder_and_claim(job: GVMTrainingJob) -> tuple[Path, str]:
    code, storage = job.spec.code, job.spec.storage
    name = code.volume.get("persistentVolumeClaim", {}).get("claimName") if code else None
    if code is None or not isinstance(name, str) or not name:
        raise SpecError(
            "spec.code.volume",
            "names no claim to upload to",
            f"write code: {{path: FOLDER, volume: {{persistentVolumeClaim: {{claimName: {job.metadata.name}-code}}}}}}",
        )
    if name == (storage.existing_claim or names.run_claim(job.metadata.name)):
        raise SpecError("spec.code.volume", f"claim {name} holds the run directory", "name another one to upload to")
    folder = Path(code.path).expanduser()
    if not folder.is_dir():
        raise SpecError(
            "spec.code.path", f"{code.path!r} is not a folder in {Path.cwd()}", "give the one with your files"
        )
    return folder, name


def _run(session: ClusterSession, pod: str, action: str, blocks: Iterable[bytes]) -> dict[str, Any]:
    """Run `receiver` on this input, and return its answer."""
    with pod_program.running(session, pod, receiver, action, RUN_DIR, silence_seconds=_SILENCE_SECONDS) as program:
        line = bytearray()
        try:
            program.send(blocks)
            while not line.endswith(b"\n"):
                if not (block := program.read()):
                    raise EOFError("the pod's answer is incomplete")
                line += block
            answer: dict[str, Any] = json.loads(line.decode(errors="replace"))
        except (TimeoutError, EOFError, json.JSONDecodeError) as error:
            why = program.failure(error)
            raise ClusterFilesError(f"the upload failed ({why}); repeating it skips the files that arrived") from error
    return answer
