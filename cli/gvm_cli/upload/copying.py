"""Copies the folder of `spec.code` to the claim that the job names, through a temporary pod.

Like rsync, it skips files whose size and time are unchanged, so an upload that was interrupted continues.
"""

import json
import math
from collections.abc import Iterable
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import Any

from gvm_api import names
from gvm_api.errors import SpecError
from gvm_api.spec import GVMTrainingJob
from gvm_api.wording import counted
from gvm_cli.records import pod_program, reader_pod
from gvm_cli.records.cluster_session import ANSWER_SECONDS, ClusterFilesError, ClusterSession
from gvm_cli.terminal import progress
from gvm_cli.upload import receiver
from gvm_cli.upload.folder import files_in, stream
from gvm_cli.upload.waiting_job import suspended_during_upload
from gvm_host.model_folder import ambiguous_model
from gvm_operator.children.manifests import unowned_claim
from gvm_operator.children.site import RUN_DIR

_SILENCE_SECONDS = 10 * ANSWER_SECONDS
"""How long the pod may accept nothing, e.g. while it flushes a large file."""


def upload_code(job: GVMTrainingJob, namespace: str | None, *, size: str | None, deletes: bool) -> tuple[str, str]:
    """Upload the folder with a progress bar, and create the claim if it does not exist. The job need not exist either.

    The arguments are those of `gvm_client.upload`. Returns a summary, and a remark if the claim keeps other files.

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
        on_progress = stack.enter_context(progress("uploading"))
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
    summary = f"uploaded {counted(len(changed), 'file')} ({num_bytes / 1e6:,.1f} MB) to claim {name}; "
    summary += f"{len(files) - len(changed)} unchanged" + (f", {len(deleted)} deleted" if deleted else "")
    if deletes or not extra:
        return summary, ""
    return summary, f"claim {name} also has {counted(len(extra), 'file')} that the folder does not, such as {extra[0]}"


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
