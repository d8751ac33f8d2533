"""Suspends a job that was applied before its first upload, until that upload is complete.

Its pods would otherwise start as soon as the claim exists, and could train on a part of the files.
"""

import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager

from gvm_api.spec import KIND
from gvm_api.status import TERMINAL
from gvm_cli.records.cluster_session import ClusterFilesError, ClusterSession
from gvm_operator.decision.observed import read_status

_ANNOTATION = "gvm.rlhflow.dev/waits-for-upload"
"""Names the claim, so that repeating an interrupted upload starts the job."""
_STOP_SECONDS = 300.0


@contextmanager
def suspended_during_upload(session: ClusterSession, name: str, *, claim: str, is_new: bool) -> Iterator[None]:
    """The job stays suspended if the block fails. A job that its user has suspended is left as it is."""
    if not _waits_for(session, name, claim, is_new=is_new):
        yield
        return
    _patch(session, name, waits_for=claim)
    sys.stderr.write(f"gvm: job {name} is suspended until an upload to claim {claim} is complete\n")
    deadline = time.monotonic() + _STOP_SECONDS
    while (job := session.get(KIND, name)) and read_status(job).phase not in ("Suspended", *TERMINAL):
        if time.monotonic() > deadline:
            raise ClusterFilesError(f"job {name} did not stop in {_STOP_SECONDS:g} s; see gvm status, and upload again")
        time.sleep(1)
    yield
    if session.get(KIND, name):
        _patch(session, name, waits_for=None)


def _waits_for(session: ClusterSession, name: str, claim: str, *, is_new: bool) -> bool:
    try:
        job = session.get(KIND, name)
    except ClusterFilesError as error:  # an upload with its own image needs neither the operator nor access to jobs
        sys.stderr.write(f"gvm: cannot check whether job {name} waits for this upload: {error}\n")
        return False
    if job is None or read_status(job).phase in TERMINAL:
        return False
    if job["metadata"].get("annotations", {}).get(_ANNOTATION) == claim:
        return True
    mounted = job["spec"].get("code", {}).get("volume", {}).get("persistentVolumeClaim", {}).get("claimName")
    return is_new and mounted == claim and not job["spec"].get("suspend")


def _patch(session: ClusterSession, name: str, *, waits_for: str | None) -> None:
    patch = {"metadata": {"annotations": {_ANNOTATION: waits_for}}, "spec": {"suspend": waits_for is not None}}
    session.patch(KIND, name, patch)
