"""Everything the operator sees of one job at one moment, and the only input of its decisions. Pure."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import datetime
from typing import NamedTuple

from pydantic import ValidationError

from gvm_api import env, names
from gvm_api.base import Manifest as Manifest
from gvm_api.progress import Progress
from gvm_api.spec import GVMTrainingJob
from gvm_api.status import JobStatus
from gvm_operator.children.labels import UID_LABEL
from gvm_operator.decision import objects

CLAIM = "PersistentVolumeClaim"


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
        return [child for child in self.of_kind(kind) if objects.role_of(child) == role]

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
        return {objects.attempt_of(job): job for job in self.of_kind("Job") if objects.role_of(job) != names.MODEL_COPY}

    @property
    def attempt(self) -> int:
        """Number of the learner's newest attempt, even if somebody deleted its Job."""
        return max([self.status.restarts, *self.learner_jobs])

    @property
    def has_ready_allocator(self) -> bool:
        """Whether the allocator can be asked for the learner's progress."""
        return any(map(objects.is_ready, self.pods_of(names.ALLOCATOR)))

    @property
    def pod_controllers(self) -> list[Manifest]:
        """The children that create the roles' pods: Deployments, and Jobs that have not ended."""
        return self.of_kind("Deployment") + [job for job in self.learner_jobs.values() if not objects.is_finished(job)]

    @property
    def active_role_pods(self) -> list[Manifest]:
        """The pods of servers, allocator and learner that have not ended."""
        return [pod for pod in self.own_pods if objects.role_of(pod) != names.MODEL_COPY and objects.is_active(pod)]

    @property
    def is_started(self) -> bool:
        """Whether the job has pods of its roles, or anything that creates them."""
        return bool(self.pod_controllers or self.active_role_pods)

    @property
    def unfilled_job(self) -> Manifest | None:
        """The learner's newest Job or the one that copies models, if it is unfinished and lacks pods."""
        for copying in self.copy_jobs:
            return None if objects.is_finished(copying) or self.pods_of(names.MODEL_COPY) else copying
        attempt, job = max(self.learner_jobs.items(), default=(0, None), key=lambda numbered_job: numbered_job[0])
        if job is None or objects.is_finished(job):
            return None
        return job if len(self.pods_of(names.LEARNER, attempt=attempt)) < job["spec"]["completions"] else None

    @property
    def own_pods(self) -> list[Manifest]:
        """Pods of this job, without those of an earlier one with the same name whose objects it did not adopt."""
        adopted = {objects.job_uid_in(child) for child in self.children}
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
            if objects.role_of(pod) == role
            and attempt in (None, objects.attempt_of(pod))
            and not objects.is_leaving(pod)
        ]

    def learners_of(self, attempt: int) -> list[Manifest]:
        """The learner's pods of an attempt, including those being deleted."""
        return [
            pod for pod in self.own_pods if objects.role_of(pod) == names.LEARNER and objects.attempt_of(pod) == attempt
        ]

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
    end = objects.end_of(pod, names.LEARNER) or {}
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
    message = str((objects.end_of(pod, names.LEARNER) or {}).get("message") or "")
    return message if message.startswith(env.STOPPED) else ""


def read_status(job: Manifest) -> JobStatus:
    """The current status, without fields that another version wrote in a different format."""
    written = job.get("status") or {}
    try:
        return JobStatus.model_validate(written, extra="ignore")
    except ValidationError as error:  # the other fields are used, so that a finished job does not start again
        foreign = {fault["loc"][0] for fault in error.errors()}
        return JobStatus.model_validate({key: written[key] for key in written.keys() - foreign}, extra="ignore")


def volume_name(job: GVMTrainingJob) -> str:
    """The volume with the run directory. `status.copiedModels` is compared with this name, so its form is fixed."""
    storage = job.spec.storage
    if storage.volume:
        kind, source = next(iter(storage.volume.items()))
        place = (source or {}).get("path") or (source or {}).get("server")
        return f"{kind} {place}" if place else kind
    return f"persistentvolumeclaim/{storage.existing_claim or names.run_claim(job.metadata.name)}"
