"""What to try next if a job has a problem, by the reasons of its conditions. Pure."""

import re
from collections.abc import Iterator
from datetime import datetime, timedelta
from typing import Any

from gvm_api import names
from gvm_api.spec import OPERATOR
from gvm_api.status import TERMINAL, Condition, JobStatus
from gvm_operator.children.labels import JOB_LABEL, ROLE_LABEL
from gvm_operator.decision import claims, conditions, events
from gvm_operator.decision.observed import time_of

Manifest = dict[str, Any]

_ROLES = {
    conditions.ROLLOUT_READY: names.ROLLOUT,
    conditions.ALLOCATOR_READY: names.ALLOCATOR,
    conditions.LEARNER_RUNNING: names.LEARNER,
}
_SLOW = timedelta(minutes=5)
_NEW = timedelta(seconds=30)

_IMAGE = (
    "check the name and tag of spec.{role}.image (or of the operator's default image). For a private registry, the "
    "Secret in imagePullSecrets must exist in namespace {namespace}. To use another image, suspend the job, change it "
    "and resume"
)
_LOGS = "kubectl logs -n {namespace} -l {selector} --tail=50{previous}"
_DESCRIBE = "kubectl describe pods -n {namespace} -l {selector}"
_OUT_OF_MEMORY = "it used more memory than spec.{role}.resources.limits.memory: raise that limit{smaller}; {how}"
# Reasons whose message has the remedy need no entry.
_HINTS = {
    "InvalidSpec": "correct the field and apply the file again; gvm validate FILE checks it first",
    "ModelNotCopied": "remove the cause; {how}",
    "FailedCreate": "scale back, or change spec.{role} as the message says ({how}), or ask for more quota: "
    "kubectl describe quota -n {namespace}",
    "ImagePullBackOff": _IMAGE,
    "InvalidImageName": _IMAGE,
    "ErrImageNeverPull": f"the image is not on the node, and imagePullPolicy is Never; {_IMAGE}",
    "Unschedulable": "add or free nodes, lower spec.{role}.resources, or check nodeSelector, tolerations and affinity, "
    "also in the operator's jobDefaults (suspend and resume the job to apply a change): " + _DESCRIBE,
    "CrashLoopBackOff": f"see why it fails: {_LOGS}",
    "Restarting": f"see why it failed: {_LOGS}",
    "JobSuspended": "a queue has taken the learner's Job for a job of its own; see docs/scheduling.md",
    "ProgressUnknown": "training is not affected; if the message gives no remedy, check that NetworkPolicies let the "
    "operator reach the allocator",
    "UploadFailed": "training goes on and uploads are repeated, but the job only succeeds after the last one",
    "TrackerFailing": "training goes on, and the tracker is tried again after each iteration",
    "FailedMount": "create the ConfigMap, Secret or claim that the message names; the pod then starts by itself",
    "FailedAttachVolume": "a ReadWriteOnce volume is attached to one node at a time; if another job uses it, wait for "
    "its end or suspend it. Otherwise see " + _DESCRIBE,
    "Error": f"see why it failed: {_LOGS}",
    "OOMKilled": _OUT_OF_MEMORY,
    "Evicted": "its node ran out of memory or disk: raise spec.{role}.resources.requests",
    "NodeNotReady": "if the node does not return, the job goes on elsewhere, by default after 5 minutes",
    "ServersCrashing": "the learner restarts by itself, and takes its servers to another node if there is one",
    "Deleted": "the learner restarts by itself",
    "DisruptionTarget": "the learner restarts when its old pods have stopped. If their node is off and the "
    "operator does not remove them (settings.lostNodeSeconds): kubectl delete pods -n {namespace} -l "
    + JOB_LABEL
    + "={name} --field-selector spec.nodeName=NODE --force",
    "CreateContainerConfigError": "create the Secret or ConfigMap that env or envFrom refers to in "
    "namespace {namespace}; the pod then starts by itself",
    "InvalidInput": "correct what the message names; {how}",
    "StorageUnusable": "free space on the volume, or enlarge the claim; {how}",
    "NoVerdicts": "see the message for what went wrong, and try the reward on a response: gvm score --help",
    "BackoffLimitExceeded": "see the last attempt: kubectl logs -n {namespace} job/{name}-learner-{restarts}",
    "DeadlineExceeded": "raise runPolicy.activeDeadlineSeconds; {how}",
    "ServersUnreachable": "the learner continues when a server answers; check whether one is starting: " + _DESCRIBE,
    "Silent": f"see whether it hangs: {_LOGS}; runPolicy.restartAfterSilenceSeconds restarts a silent learner",
    "StartupDeadlineExceeded": "see the message for what did not start; raise runPolicy.startupDeadlineSeconds if "
    "nodes or a large model need more time",
}
_OWNER = (
    "the pods' user may not write to the volume, as is usual on NFS, which ignores fsGroup: make the volume writable "
    "for that user, or set securityContext.runAsUser of learner and allocator to its owner; {how}"
)
_ONE_NODE = (
    "pods that share a claim without ReadWriteMany must fit on one node: request less, or create the job again on a "
    "claim with accessModes: [ReadWriteMany]. Otherwise check spec.{role}.affinity: " + _DESCRIBE
)
_WHILE_SUSPENDED = "suspend the job for such a change, and resume it"
_AFTER_THE_END = "to continue from the last checkpoint, use gvm resume JOB, with --set FIELD=VALUE for such a change"
_CLAIM = (
    "the volume claim is missing or not bound; see kubectl describe pvc -n {namespace}, and "
    "spec.storage.storageClassName and accessModes. gvm upload creates that of spec.code"
)


def next_steps(job: Manifest, status: JobStatus, now: datetime) -> Iterator[str]:
    """What to try next, one step per line. Empty if there is no problem.

    Args:
        job: the GVMTrainingJob.
        status: its status.
        now: aware, UTC.
    """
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
            types_by_hint.setdefault(hint.format(**_words(condition, status, metadata)), []).append(condition.type)
    for hint, types in types_by_hint.items():
        yield f"{', '.join(types)}: {hint}"


def is_bad(condition: Condition) -> bool:
    """Whether a condition is a problem, and not a normal stage or a success."""
    alone = JobStatus(conditions=(condition,))
    return any(event.type == "Warning" for event in events.transitions(JobStatus(), alone))


def _hint(condition: Condition, status: JobStatus, now: datetime) -> str:
    if is_bad(condition):
        if condition.reason in claims.REASONS:
            return "do as the message says; kubectl describe pvc -n {namespace} shows all Events of the claim"
        if re.search("persistent ?volume", condition.message, re.IGNORECASE) and condition.type != conditions.CREATED:
            return _CLAIM
        if condition.reason == "Unschedulable" and "pod affinity rules" in condition.message:
            return _ONE_NODE
        if "OOMKilled" in condition.message:  # as the cause of a CrashLoopBackOff, or of a waiting gang
            return _OUT_OF_MEMORY
        if condition.reason == "StorageUnusable" and re.search("Permission denied|not permitted", condition.message):
            return _OWNER
        return _HINTS.get(condition.reason, f"see {_DESCRIBE}" if condition.type in _ROLES else "")
    if condition.reason == "Starting" and "OOMKilled" in condition.message:  # of the attempt before
        return _OUT_OF_MEMORY
    since = time_of(condition.last_transition_time) or now
    is_slow = condition.reason == "Starting" and now - since > _SLOW and status.phase not in TERMINAL
    if not is_slow or condition.type not in _ROLES:
        return ""
    if status.role(_ROLES[condition.type]).ready == 0:
        return f"no pod is ready yet; see kubectl get events -n {{namespace}} and {_LOGS}"
    return f"see what it waits for: {_LOGS}" if condition.type == conditions.LEARNER_RUNNING else ""


def _words(condition: Condition, status: JobStatus, metadata: Manifest) -> dict[str, Any]:
    role = _ROLES.get(condition.type, "")
    if role == names.ROLLOUT and status.selector.endswith(f"={names.LEARNER}"):  # the servers share its pod
        role = names.LEARNER
    # The conditions of the whole job name the pod. A job's own name may contain that of a role.
    pod = re.search(rf"\bpod {re.escape(metadata['name'])}-({'|'.join(names.ROLES)})-", condition.message)
    at_fault = role or (pod[1] if pod else names.LEARNER)
    return {
        "name": metadata["name"],
        "namespace": metadata["namespace"],
        "role": at_fault,
        "restarts": status.restarts,
        "how": _AFTER_THE_END if status.phase in TERMINAL else _WHILE_SUSPENDED,
        "selector": f"{JOB_LABEL}={metadata['name']}" + (f",{ROLE_LABEL}={role}" if role else ""),
        # The learner's pods are not restarted in place; each attempt has new pods.
        "previous": " --previous" if condition.reason in ("CrashLoopBackOff", "Restarting") else "",
        "smaller": ", or lower learner.microBatchTokens" if at_fault == names.LEARNER else "",
    }
