"""Why a PersistentVolumeClaim gets no volume, and what to do about it. Pure.

Only the claim's Events have the cause. If its class binds at the first consumer, its pods show nothing for ten minutes.
"""

import re
from collections.abc import Sequence
from datetime import datetime, timedelta

from gvm_api.load import one_line
from gvm_operator.decision.objects import phase_of, time_of, with_condition
from gvm_operator.decision.observed import Manifest
from gvm_operator.decision.reasons import Trouble, scheduler_message

_EVENTS = ("ProvisioningFailed", "FailedBinding", "ExternalProvisioning")
"""Reasons of a claim's Events, the most informative first. The last only says that no provisioner has answered."""
UNSUPPORTED = "StorageUnsupported"
"""Reason of a claim for which waiting does not help: its class does not exist, or lacks its access mode."""
REASONS = (UNSUPPORTED, *_EVENTS)
_ACCESS_MODE = "access ?mode|ReadWriteOnce|ReadWriteMany|RWX|multi.?(node|writer|attach)|capabilit"
_NO_CLASS = r'storageclass\S* "[^"]*" not found|no storage class is set'
_NO_VOLUME = "didn't find available persistent volumes|did not have enough free storage"
"""The scheduler's words for a claim that never gets as far as a provisioner, and so has none of these Events."""

_PROVISIONING = timedelta(seconds=10)
"""How long a provisioner may take before the status mentions it."""


def claim_names(pod: Manifest) -> list[str]:
    """The claims that a pod mounts."""
    sources = [volume.get("persistentVolumeClaim") for volume in pod.get("spec", {}).get("volumes") or ()]
    return [source["claimName"] for source in sources if source]


def claim_trouble(claim: Manifest, events: Sequence[Manifest], pod: Manifest, now: datetime) -> Trouble | None:
    """Cause and remedy, given a claim's Events and a pod that mounts it. None if nothing is wrong yet."""
    latest = {event["reason"]: event for event in sorted(events, key=lambda event: event.get("lastTimestamp") or "")}
    if re.search(_NO_VOLUME, scheduler_message(pod)):
        latest["FailedBinding"] = {"message": scheduler_message(pod)}
    reason = next((reason for reason in _EVENTS if reason in latest), None)
    if reason is None or phase_of(claim) != "Pending":
        return None
    cause = one_line(latest[reason].get("message") or reason, 300).rstrip(".")
    if reason == "ExternalProvisioning":
        if now < (time_of(latest[reason].get("firstTimestamp")) or now) + _PROVISIONING:
            return None
        cause = cause.partition(". ")[0]
    name, modes = claim["metadata"]["name"], ", ".join(claim["spec"]["accessModes"])
    reason, remedy = _reason_and_remedy(claim, reason, cause)
    message = f"PersistentVolumeClaim {name} ({modes}) has no volume: {cause}; {remedy}"
    return Trouble(reason=reason, message=message)


def _reason_and_remedy(claim: Manifest, reason: str, cause: str) -> tuple[str, str]:
    retry_advice = "then delete this claim and any job that uses it, and try again"
    is_shared = "ReadWriteMany" in claim["spec"]["accessModes"]
    if reason == "ExternalProvisioning":
        return reason, "if this lasts, check that the provisioner of its storage class is running"
    if re.search(_NO_CLASS, cause):
        return UNSUPPORTED, f"set spec.storage.storageClassName to one from kubectl get storageclass, {retry_advice}"
    if is_shared and re.search(_ACCESS_MODE, cause, re.IGNORECASE):
        fix = "set spec.storage.accessModes: [ReadWriteOnce], or a storageClassName that has ReadWriteMany"
        return UNSUPPORTED, f"{fix}, {retry_advice}"
    modes = " (most classes need accessModes: [ReadWriteOnce])" if is_shared else ""
    return reason, f"remove that cause, or change spec.storage{modes}, {retry_advice}"


def waiting_for_claim(pod: Manifest, trouble: Trouble) -> Manifest:
    """A pod without a node, with its claim's trouble as the reason."""
    condition = {"type": "PodScheduled", "status": "False", "reason": trouble.reason, "message": trouble.message}
    return with_condition(pod, condition)
