"""Kueue's labels on a GVMTrainingJob. Pure."""

import re
from collections.abc import Iterator

from gvm_api.base import Manifest
from gvm_api.errors import SpecProblem
from gvm_api.load import one_line

QUEUE_LABEL = "kueue.x-k8s.io/queue-name"
"""The LocalQueue in which the job waits."""
PRIORITY_LABEL = "kueue.x-k8s.io/priority-class"
"""The WorkloadPriorityClass that decides its position in the queue."""
TIME_LIMIT_LABEL = "kueue.x-k8s.io/max-exec-time-seconds"
"""For how long it may be admitted in total."""
_HONOURED = {"labels": (QUEUE_LABEL, PRIORITY_LABEL, TIME_LIMIT_LABEL), "annotations": ()}
_MAX_SECONDS = 2**31 - 1


def label_of(manifest: Manifest, label: str) -> str:
    """The value of an object's label, or an empty string."""
    return str((manifest["metadata"].get("labels") or {}).get(label) or "")


def queue_of(job: Manifest) -> str:
    """Name of the job's queue, or an empty string if it has none."""
    return label_of(job, QUEUE_LABEL)


def time_limit(manifest: Manifest) -> int | None:
    """The maximum execution time in seconds. None without a valid label."""
    text = label_of(manifest, TIME_LIMIT_LABEL)
    return int(text) if re.fullmatch("[0-9]{1,63}", text) and 1 <= int(text) <= _MAX_SECONDS else None


def warnings(job: Manifest) -> Iterator[SpecProblem]:
    """A warning for each of Kueue's labels and annotations that has no effect on a job."""
    text = label_of(job, TIME_LIMIT_LABEL)
    if text and time_limit(job) is None:
        reason = one_line(f"{TIME_LIMIT_LABEL}: {text!r} has no effect")
        yield SpecProblem("metadata.labels", reason, f"use a number of seconds from 1 to {_MAX_SECONDS}")
    for part, honoured in _HONOURED.items():
        for key in job["metadata"].get(part) or ():
            if "kueue.x-k8s.io/" in key and key not in honoured:
                fix = "move it to a role's podTemplate" if "/podset-" in key else "remove it"
                yield SpecProblem(f"metadata.{part}", one_line(f"{key} has no effect on a GVMTrainingJob"), fix)
