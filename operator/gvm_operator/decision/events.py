"""Events for every transition, as shown by `kubectl describe`. Pure."""

import hashlib
import textwrap
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import datetime
from typing import Any, Literal

from gvm_api.status import Condition, JobStatus
from gvm_operator.decision import conditions, source_models
from gvm_operator.decision.acceptance import VALID
from gvm_operator.decision.objects import stamp
from gvm_operator.decision.observed import Manifest

COMPONENT = "gvm-operator"
_NORMAL_REASONS = (
    *("Starting", "Stopping", "Suspending", "Suspended", "Finished", "Resumed"),
    *(source_models.WAITING, source_models.COPYING),
)
"""Reasons for a False condition that are normal stages."""
_WARNING_REASONS = ("Silent", "ProgressUnknown", conditions.LEARNER_WARNING)
"""Reasons for a True condition that need attention."""
_MAX_MESSAGE = 1024  # the API server's limit


@dataclass(frozen=True, kw_only=True, slots=True)
class Event:
    """A Kubernetes Event, one line of `kubectl describe`."""

    type: Literal["Normal", "Warning"]
    reason: str
    message: str


def transitions(before: JobStatus, after: JobStatus) -> Iterator[Event]:
    """One event for each change between two statuses."""
    if before.start_time is None and after.start_time is not None:
        yield Event(type="Normal", reason="Started", message="creating servers, allocator and learner")
    for condition in (condition for condition in after.conditions if condition.type not in conditions.HEALTH):
        old = conditions.find(before.conditions, condition.type)
        is_new_warning = condition.type == conditions.LEARNER_WARNING and old and old.message != condition.message
        if old is None or is_new_warning or (old.status, old.reason) != (condition.status, condition.reason):
            yield from _condition_events(condition)
        if _has_warnings(condition) and (old is None or old.message != condition.message):
            for part in textwrap.wrap(condition.message, _MAX_MESSAGE, break_on_hyphens=False):
                yield Event(type="Warning", reason="SpecWarning", message=part)
    if after.restarts > before.restarts:
        message = f"restart {after.restarts} of the learner, from its last checkpoint"
        yield Event(type="Normal", reason="GangRestarted", message=message)


def _has_warnings(condition: Condition) -> bool:
    return condition.type == conditions.ACCEPTED and condition.status == "True" and condition.message not in ("", VALID)


def _condition_events(condition: Condition) -> Iterator[Event]:
    kind, message = condition.type, condition.message
    if condition.status == "True":
        if kind == conditions.FAILED or condition.reason in _WARNING_REASONS:
            yield Event(type="Warning", reason=condition.reason, message=message)
        else:
            yield Event(type="Normal", reason=kind, message=VALID if _has_warnings(condition) else message or kind)
    elif condition.reason == "Resumed":
        yield Event(type="Normal", reason="Resumed", message=message)
    elif condition.reason not in _NORMAL_REASONS:
        yield Event(type="Warning", reason=condition.reason, message=message or condition.reason)


def manifest(event: Event, job: Manifest, now: datetime) -> dict[str, Any]:
    """The Kubernetes Event. Repeated events get the same name, and are counted instead."""
    metadata = job["metadata"]
    content = f"{metadata['uid']} {event.type} {event.reason} {event.message}"
    identity = {key: metadata[key] for key in ("name", "namespace", "uid")}
    digest = hashlib.sha256(content.encode()).hexdigest()[:16]
    return {
        "apiVersion": "v1",
        "kind": "Event",
        "metadata": {"name": f"{metadata['name']}.{digest}", "namespace": metadata["namespace"]},
        "involvedObject": {"apiVersion": job["apiVersion"], "kind": job["kind"], **identity},
        "type": event.type,
        "reason": event.reason,
        "message": event.message[:_MAX_MESSAGE],
        "source": {"component": COMPONENT},
        "firstTimestamp": stamp(now),
        "lastTimestamp": stamp(now),
        "count": 1,
    }
