"""What to try next if a job has a problem, by the reasons of its conditions. Pure."""

import re
from collections.abc import Iterator
from datetime import datetime, timedelta
from typing import Any

from gvm_api import names
from gvm_api.base import Manifest
from gvm_api.spec import OPERATOR
from gvm_api.status import TERMINAL, Condition, JobStatus
from gvm_operator.children.labels import JOB_LABEL, ROLE_LABEL
from gvm_operator.decision import conditions, events
from gvm_operator.decision.objects import time_of

_ROLES = {
    conditions.ROLLOUT_READY: names.ROLLOUT,
    conditions.ALLOCATOR_READY: names.ALLOCATOR,
    conditions.LEARNER_RUNNING: names.LEARNER,
}
_OOM_KILLED = "OOMKilled"
"""The kubelet's reason for a container that has used too much memory."""
_SLOW = timedelta(minutes=5)
_NEW = timedelta(seconds=30)

_LOGS = "kubectl logs -n {namespace} -l {selector} --tail=50"
_OTHERWISE = "see {reason} in docs/troubleshooting.md, and kubectl describe pods -n {namespace} -l {selector}"
_OUT_OF_MEMORY = "it used more memory than spec.{role}.resources.limits.memory: raise that limit{smaller}; {how}"
_HINTS = {
    "InvalidSpec": "correct the field and apply the file again; gvm validate FILE checks it first",
    **dict.fromkeys(
        ("ImagePullBackOff", "InvalidImageName", "ErrImageNeverPull"),
        "check spec.{role}.image, or the operator's default image, and imagePullPolicy. For a private registry, the "
        "Secret in imagePullSecrets must exist in namespace {namespace}; {how}",
    ),
    **dict.fromkeys(("Error", "Silent"), f"read its log: {_LOGS}"),
    **dict.fromkeys(("CrashLoopBackOff", "Restarting"), f"read its log: {_LOGS} --previous"),
    **dict.fromkeys(
        ("FailedMount", "CreateContainerConfigError"),
        "create the ConfigMap, Secret or claim that the message names; the pod then starts by itself",
    ),
    **dict.fromkeys(("InvalidInput", "ModelNotCopied"), "correct what the message names; {how}"),
    "FailedCreate": "change spec.{role} as the message says ({how}), or ask for more quota",
    "Unschedulable": "add or free nodes, lower spec.{role}.resources, or check nodeSelector, tolerations and affinity, "
    "also in the operator's jobDefaults. Pods that share a claim without ReadWriteMany must fit on one node; {how}",
    _OOM_KILLED: _OUT_OF_MEMORY,
    "Evicted": "its node ran out of memory or disk: raise spec.{role}.resources.requests",
    "StorageUnusable": "free space or enlarge the claim. If the pods' user may not write to it, as is usual on NFS, "
    "set securityContext.runAsUser of learner and allocator to its owner; {how}",
    "BackoffLimitExceeded": "see the last attempt: kubectl logs -n {namespace} job/{name}-learner-{restarts}",
    "DeadlineExceeded": "raise runPolicy.activeDeadlineSeconds; {how}",
    "StartupDeadlineExceeded": "raise runPolicy.startupDeadlineSeconds if nodes or a large model need more time, or "
    f"a role's resources.limits.memory if its pod was {_OOM_KILLED}",
}
"""For other reasons the message has the remedy, or the job goes on by itself."""
_WHILE_SUSPENDED = "suspend the job for such a change, and resume it"
_AFTER_THE_END = "to continue from the last checkpoint, use gvm resume JOB, with --set FIELD=VALUE for such a change"
_CLAIM = (
    "the volume claim is missing or not bound; see kubectl describe pvc -n {namespace}, and "
    "spec.storage.storageClassName and accessModes. gvm upload creates that of spec.code"
)


def next_steps(job: Manifest, status: JobStatus, now: datetime) -> Iterator[str]:
    """What to try next for a stored GVMTrainingJob, one step per line. Empty if there is no problem."""
    metadata = job["metadata"]
    age = now - (time_of(metadata.get("creationTimestamp")) or now)
    manager = (job.get("spec") or {}).get("managedBy") or OPERATOR
    if manager != OPERATOR:
        yield f"spec.managedBy assigns the job to {manager}, so the GVM operator ignores it"
    elif (status.observed_generation or -1) < 0 and age > _NEW:
        yield (
            f"no operator has picked up the job; is one running that serves namespace {metadata['namespace']}? "
            "kubectl get pods -A -l app.kubernetes.io/name=gvm-operator"
        )
    types_by_hint: dict[str, list[str]] = {}
    for condition in status.conditions:
        if hint := _hint(condition, status, now):
            types_by_hint.setdefault(hint.format(**_placeholders(condition, status, metadata)), []).append(
                condition.type
            )
    for hint, types in types_by_hint.items():
        yield f"{', '.join(types)}: {hint}"


def is_bad(condition: Condition) -> bool:
    """Whether a condition is a problem, and not a normal stage or a success."""
    alone = JobStatus(conditions=(condition,))
    return any(event.type == "Warning" for event in events.transitions(JobStatus(), alone))


def _hint(condition: Condition, status: JobStatus, now: datetime) -> str:
    if _ran_out_of_memory(condition, status):
        return _OUT_OF_MEMORY
    if is_bad(condition):
        if condition.reason == "Unschedulable" and re.search("persistent ?volume", condition.message, re.IGNORECASE):
            return _CLAIM
        return _HINTS.get(condition.reason, _OTHERWISE if condition.type in _ROLES else "")
    since = time_of(condition.last_transition_time) or now
    is_slow = condition.reason == "Starting" and now - since > _SLOW and status.phase not in TERMINAL
    if not is_slow or condition.type not in _ROLES:
        return ""
    if status.role(_ROLES[condition.type]).ready == 0:
        return f"no pod is ready yet; see kubectl get events -n {{namespace}} and {_LOGS}"
    return f"see what it waits for: {_LOGS}" if condition.type == conditions.LEARNER_RUNNING else ""


def _ran_out_of_memory(condition: Condition, status: JobStatus) -> bool:
    """Whether that lies behind another reason. The status records a learner's end, and quotes that of others."""
    failure = status.last_failure
    ended = (failure.attempt, failure.reason) if failure else None
    if condition.reason == "BackoffLimitExceeded":
        return ended == (status.restarts, _OOM_KILLED)
    if (condition.type, condition.reason) == (conditions.LEARNER_RUNNING, "Starting"):
        return ended == (status.restarts - 1, _OOM_KILLED)
    return condition.type in _ROLES and is_bad(condition) and _OOM_KILLED in condition.message


def _placeholders(condition: Condition, status: JobStatus, metadata: Manifest) -> dict[str, Any]:
    role = _ROLES.get(condition.type, "")
    if role == names.ROLLOUT and status.selector.endswith(f"={names.LEARNER}"):  # the servers share its pod
        role = names.LEARNER
    at_fault = role or names.LEARNER
    return {
        "name": metadata["name"],
        "namespace": metadata["namespace"],
        "role": at_fault,
        "reason": condition.reason,
        "restarts": status.restarts,
        "how": _AFTER_THE_END if status.phase in TERMINAL else _WHILE_SUSPENDED,
        "selector": f"{JOB_LABEL}={metadata['name']}" + (f",{ROLE_LABEL}={role}" if role else ""),
        "smaller": ", or lower learner.microBatchTokens" if at_fault == names.LEARNER else "",
    }
