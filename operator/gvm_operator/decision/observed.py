"""Everything the operator sees of one job at one moment, and the only input of its decisions. Pure."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from datetime import datetime
from typing import NamedTuple

from pydantic import ValidationError

from gvm_api import env, names
from gvm_api.base import Manifest as Manifest
from gvm_api.progress import Progress
from gvm_api.spec import GVMTrainingJob
from gvm_api.status import JobStatus
from gvm_operator.children.labels import ATTEMPT_LABEL, ROLE_LABEL, UID_LABEL
from gvm_operator.children.merge import nested

CLAIM = "PersistentVolumeClaim"
NODE_LOST = "gvm.rlhflow.dev/NodeLost"
"""A condition that the operator adds to its own copy of a pod that was not ready when its node stopped responding."""


class Reference(NamedTuple):
    """An object that a job depends on, in the job's namespace if its kind has namespaces."""

    kind: str
    name: str


@dataclass(frozen=True, kw_only=True, slots=True)
class Observed:
    """The known state of one job at one moment."""

    job: Manifest
    """The GVMTrainingJob as stored by the API server."""
    status: JobStatus = field(default_factory=JobStatus)
    """Its current status."""
    now: datetime
    """Timezone-aware, in UTC."""
    children: tuple[Manifest, ...] = ()
    """The objects that it owns or is about to adopt, except Secrets, which the operator cannot read."""
    pods: tuple[Manifest, ...] = ()
    """All pods with the job's name. Pods being deleted still hold resources and may still write."""
    progress: Progress | None = None
    """The latest report of a learner, or None if the allocator could not be asked. `report_of` checks that it is
    current."""
    progress_error: str = ""
    """Why the allocator cannot be asked any more, so that `progress` may be old."""
    stopped_learner: Manifest | None = None
    """A deleted pod with a `stop_message`, unless another learner has started since."""
    uncreated: str = ""
    """Why Kubernetes cannot create the learner's pods. A Job only reports this in its Events."""
    shared: Mapping[Reference, Manifest] = field(default_factory=dict)
    """The existing objects among those that `references` names."""
    jobs: Mapping[str, Manifest] = field(default_factory=dict)
    """All jobs of the namespace, by name."""
    missing_claims: tuple[str, ...] = ()
    """The referenced claims that do not exist. Without their access modes, the job's pods cannot be placed."""

    @property
    def name(self) -> str:
        """The job's name."""
        return str(self.job["metadata"]["name"])

    @property
    def job_file(self) -> Manifest | None:
        """The ConfigMap from which the job's pods read it."""
        return self.child("ConfigMap", names.config(self.name))

    def child(self, kind: str, name: str) -> Manifest | None:
        """An object by kind and name, or None."""
        return next((c for c in self.children if c["kind"] == kind and c["metadata"]["name"] == name), None)

    def of_kind(self, *kinds: str) -> list[Manifest]:
        """Children of these kinds."""
        return [child for child in self.children if child["kind"] in kinds]

    def of_role(self, kind: str, role: str) -> list[Manifest]:
        """Children of a kind and a role."""
        return [child for child in self.of_kind(kind) if role_of(child) == role]

    def claim(self, name: str) -> Manifest | None:
        """The job's own claim, or one that it mounts."""
        return self.child(CLAIM, name) or self.shared.get(Reference(CLAIM, name))

    @property
    def access_modes(self) -> dict[str, list[str]]:
        """The access modes of those claims, by name."""
        claims = [*(claim for (kind, _), claim in self.shared.items() if kind == CLAIM), *self.of_kind(CLAIM)]
        modes = {claim["metadata"]["name"]: claim.get("spec", {}).get("accessModes") for claim in claims}
        return {name: claim_modes for name, claim_modes in modes.items() if claim_modes}

    @property
    def copy_jobs(self) -> list[Manifest]:
        """The Job that copies the models of other jobs, if there is one."""
        return self.of_role("Job", names.MODEL_COPY)

    @property
    def learner_jobs(self) -> dict[int, Manifest]:
        """The learner's Jobs by the number of their attempt."""
        return {attempt_of(job): job for job in self.of_kind("Job") if role_of(job) != names.MODEL_COPY}

    @property
    def attempt(self) -> int:
        """Number of the learner's newest attempt, even if somebody deleted its Job."""
        return max([self.status.restarts, *self.learner_jobs])

    @property
    def has_ready_allocator(self) -> bool:
        """Whether the allocator can be asked for the learner's progress."""
        return any(map(is_ready, self.pods_of(names.ALLOCATOR)))

    @property
    def pod_controllers(self) -> list[Manifest]:
        """The children that create the roles' pods: Deployments, and Jobs that have not ended."""
        return self.of_kind("Deployment") + [job for job in self.learner_jobs.values() if not is_finished(job)]

    @property
    def active_role_pods(self) -> list[Manifest]:
        """The pods of servers, allocator and learner that have not ended."""
        return [pod for pod in self.own_pods if role_of(pod) != names.MODEL_COPY and is_active(pod)]

    @property
    def is_started(self) -> bool:
        """Whether the job has pods of its roles, or anything that creates them."""
        return bool(self.pod_controllers or self.active_role_pods)

    @property
    def unfilled_job(self) -> Manifest | None:
        """The learner's newest Job or the one that copies models, if it is unfinished and lacks pods."""
        for copying in self.copy_jobs:
            return None if is_finished(copying) or self.pods_of(names.MODEL_COPY) else copying
        attempt, job = max(self.learner_jobs.items(), default=(0, None), key=lambda numbered_job: numbered_job[0])
        if job is None or is_finished(job):
            return None
        return job if len(self.pods_of(names.LEARNER, attempt=attempt)) < job["spec"]["completions"] else None

    @property
    def own_pods(self) -> list[Manifest]:
        """Pods of this job, without those of an earlier one with the same name whose objects it did not adopt."""
        adopted = {job_uid_in(child) for child in self.children}
        return [
            pod for pod in self.pods if not self.is_inherited(pod) or pod["metadata"]["labels"][UID_LABEL] in adopted
        ]

    def is_inherited(self, pod: Manifest) -> bool:
        """Whether a pod's template was made for an earlier job with the same name."""
        uid = self.job["metadata"].get("uid")
        return bool(pod["metadata"]["labels"].get(UID_LABEL, uid) != uid)

    def pods_of(self, role: str, *, attempt: int | None = None) -> list[Manifest]:
        """Pods of a role, optionally of one attempt, without those being deleted."""
        return [
            pod
            for pod in self.own_pods
            if role_of(pod) == role and attempt in (None, attempt_of(pod)) and not is_leaving(pod)
        ]

    def learners_of(self, attempt: int) -> list[Manifest]:
        """The learner's pods of an attempt, including those being deleted."""
        return [pod for pod in self.own_pods if role_of(pod) == names.LEARNER and attempt_of(pod) == attempt]

    def report_of(self, attempt: int) -> Progress | None:
        """The latest report of this attempt's learner, which may be its final message. Others count as Starting."""
        for pod in self.learners_of(attempt):
            if (last := _last_report(pod)) is not None:
                return last
        uids = [pod["metadata"]["uid"] for pod in self.pods_of(names.LEARNER, attempt=attempt)]
        is_current = self.progress is None or self.progress.is_of(*uids) or self.has_succeeded_unseen
        return self.progress if is_current else Progress(phase="Starting")

    @property
    def has_succeeded_unseen(self) -> bool:
        """Whether the learner has finished while no operator was there, so that Kubernetes has removed its Job."""
        has_succeeded = self.progress is not None and self.progress.phase == "Succeeded"
        return has_succeeded and self.status.phase == "Running" and self.attempt not in self.learner_jobs


def _last_report(pod: Manifest) -> Progress | None:
    end = end_of(pod, names.LEARNER) or {}
    message = str(end.get("message") or "")
    if end.get("exitCode") or not message.startswith(env.SUCCEEDED):
        return None
    return _progress_in(message.removeprefix(env.SUCCEEDED))


def saved_report_in(message: str) -> Progress | None:
    """The figures of the checkpoint that a stopped learner has left, from its termination message."""
    return _progress_in(message.partition(env.SAVED_PROGRESS)[2])


def _progress_in(text: str) -> Progress | None:
    try:
        return Progress.model_validate_json(text, extra="ignore")
    except ValidationError:  # the kubelet has cut it off
        return None


def stop_message(pod: Manifest) -> str:
    """The final message of a learner that has stopped on request. Empty for any other pod."""
    message = str((end_of(pod, names.LEARNER) or {}).get("message") or "")
    return message if message.startswith(env.STOPPED) else ""


def read_status(job: Manifest) -> JobStatus:
    """The current status, without fields that another version wrote in a different format."""
    written = job.get("status") or {}
    try:
        return JobStatus.model_validate(written, extra="ignore")
    except ValidationError as error:  # the other fields are used, so that a finished job does not start again
        foreign = {fault["loc"][0] for fault in error.errors()}
        return JobStatus.model_validate({key: written[key] for key in written.keys() - foreign}, extra="ignore")


def role_of(child: Manifest) -> str:
    """The role that an object or a pod belongs to."""
    return str(child["metadata"].get("labels", {}).get(ROLE_LABEL, ""))


def job_uid_in(child: Manifest) -> str | None:
    """The UID of the job in the pod template of a Deployment or a Job."""
    uid: str | None = nested(child, "spec", "template", "metadata", "labels", UID_LABEL)
    return uid


def node_of(pod: Manifest) -> str:
    """The name of a pod's node. Empty if it has none."""
    return str(pod.get("spec", {}).get("nodeName") or "")


def attempt_of(child: Manifest) -> int:
    """Number of the attempt that a learner's Job or pod belongs to."""
    text = child["metadata"].get("labels", {}).get(ATTEMPT_LABEL, "0")
    return int(text) if text.isdecimal() else 0


def any_condition(child: Manifest, kind: str) -> Manifest:
    """A condition of a Kubernetes object, whatever its status. Empty if there is none."""
    conditions: Iterable[Manifest] = (child.get("status") or {}).get("conditions") or ()
    return next((condition for condition in conditions if condition["type"] == kind), {})


def condition_of(child: Manifest, kind: str) -> Manifest | None:
    """That condition, if its status is True."""
    return condition if (condition := any_condition(child, kind)).get("status") == "True" else None


def with_condition(pod: Manifest, condition: Manifest) -> Manifest:
    """A copy of a pod with this condition in place of any other of its type."""
    others = [existing for existing in pod["status"].get("conditions") or () if existing["type"] != condition["type"]]
    return {**pod, "status": {**pod["status"], "conditions": [*others, condition]}}


def is_finished(job: Manifest) -> bool:
    """Whether a Kubernetes Job has ended."""
    return condition_of(job, "Complete") is not None or condition_of(job, "Failed") is not None


def is_active(pod: Manifest) -> bool:
    """Whether a pod holds resources or will: it has not ended."""
    return phase_of(pod) not in ("Succeeded", "Failed")


def is_ready(pod: Manifest) -> bool:
    """Whether a pod is ready and not being deleted."""
    return condition_of(pod, "Ready") is not None and not is_leaving(pod)


def is_out_of_reach(pod: Manifest) -> bool:
    """Whether a pod's node does not respond. Kubernetes then declares the pod not ready, but not its containers."""
    if condition_of(pod, NODE_LOST) is not None:
        return True
    if condition_of(pod, "ContainersReady") is None or condition_of(pod, "Ready") is not None:
        return False
    return all(condition.get("reason") != "ReadinessGatesNotReady" for condition in pod["status"]["conditions"])


def runs(pod: Manifest, container: str) -> bool:
    """Whether a container of a pod is running."""
    return "running" in _states(pod).get(container, {})


def end_of(pod: Manifest, container: str) -> Manifest | None:
    """How a container ended. None if it has not."""
    return _states(pod).get(container, {}).get("terminated")


def is_running(pod: Manifest) -> bool:
    """Whether any container of a pod is running."""
    return any("running" in state for state in _states(pod).values())


def was_rejected(pod: Manifest) -> bool:
    """Whether a pod failed before any container had started, e.g. because its node's GPUs were not ready."""
    if phase_of(pod) != "Failed" or pod["status"].get("reason") == "Evicted":
        return False
    states = [container.get("state") or {} for container in pod["status"].get("initContainerStatuses") or ()]
    return not any("running" in state or "terminated" in state for state in (*states, *_states(pod).values()))


def state_of(container: Manifest, kind: str, *, last: bool = False) -> Manifest:
    """The details of a container that is waiting or terminated, or that was so in its `last` run. Otherwise empty."""
    return (container.get("lastState" if last else "state") or {}).get(kind) or {}


def _states(pod: Manifest) -> dict[str, Manifest]:
    containers = (pod.get("status") or {}).get("containerStatuses") or ()
    return {container["name"]: container.get("state") or {} for container in containers}


def is_leaving(child: Manifest) -> bool:
    """Whether a pod is being deleted."""
    return "deletionTimestamp" in child["metadata"]


def is_placed(pod: Manifest) -> bool:
    """Whether a pod has been assigned to a node."""
    return phase_of(pod) != "Pending" or condition_of(pod, "PodScheduled") is not None


def phase_of(pod: Manifest) -> str:
    """A pod's phase."""
    return (pod.get("status") or {}).get("phase") or "Pending"


def time_of(text: str | None) -> datetime | None:
    """Parse a Kubernetes timestamp."""
    return datetime.fromisoformat(text) if text else None


def stamp(moment: datetime) -> str:
    """Format a Kubernetes timestamp."""
    return moment.isoformat(timespec="seconds").replace("+00:00", "Z")


def volume_name(job: GVMTrainingJob) -> str:
    """The volume with the run directory. `status.copiedModels` is compared with this name, so its form is fixed."""
    storage = job.spec.storage
    if storage.volume:
        kind, source = next(iter(storage.volume.items()))
        place = (source or {}).get("path") or (source or {}).get("server")
        return f"{kind} {place}" if place else kind
    return f"persistentvolumeclaim/{storage.existing_claim or names.run_claim(job.metadata.name)}"
