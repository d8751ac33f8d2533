"""One job in a cluster, with the caller's kubeconfig and permissions: creating it, reading it, and ending it."""

import logging
import re
from collections.abc import Iterator, Sequence
from contextlib import AbstractContextManager, closing, contextmanager
from dataclasses import dataclass, field, replace
from typing import Self

from gvm_api import names
from gvm_api.errors import NO_OPERATOR
from gvm_api.spec import KIND, GVMTrainingJob
from gvm_cli.cluster_choice import ClusterChoice
from gvm_operator.children.labels import ATTEMPT_LABEL, JOB_LABEL, ROLE_LABEL
from gvm_operator.clients.cluster import Cluster, ClusterError, Manifest

_RANK_ANNOTATION = "batch.kubernetes.io/job-completion-index"
_UNKNOWN = re.compile(r'unknown field "(spec\.[^"]+)"|(spec\.\S+): Unsupported value: "([^"]*)"')


@dataclass(frozen=True, slots=True)
class ClusterJob:
    """A GVMTrainingJob by its name.

    All methods raise ValueError without a kubeconfig, and ClusterError if the cluster rejects or ignores a request.
    """

    name: str
    namespace: str
    created_version: str = field(default="", compare=False)
    """The resource version with which `create` made the job. A watch from there on misses nothing."""
    choice: ClusterChoice = field(default_factory=ClusterChoice.current, compare=False, repr=False)

    @classmethod
    def named(cls, name: str, namespace: str | None = None) -> Self:
        """The job in `namespace`, by default that of the kubeconfig's context."""
        names.check_job_name(name)
        choice = ClusterChoice.current()
        with connection(namespace, choice) as (_, chosen):
            return cls(name, chosen, choice=choice)

    @classmethod
    def create(cls, job: GVMTrainingJob, namespace: str | None = None) -> Self:
        """Create the job like kubectl: in `namespace`, or else in its own, or else in that of the context."""
        manifest = job.model_dump(mode="json", exclude_unset=True, exclude_none=True, exclude={"status"})
        target = cls.named(job.metadata.name, namespace or manifest["metadata"].get("namespace"))
        manifest["metadata"]["namespace"] = target.namespace
        if job.metadata.is_generated:
            del manifest["metadata"]["name"]
        with target._connection() as (cluster, _):
            created = create_job(cluster, manifest)
        return replace(target, name=created["metadata"]["name"], created_version=created["metadata"]["resourceVersion"])

    def read(self) -> Manifest:
        """The job with its status."""
        with self._connection() as (cluster, _):
            return cluster.get(KIND, self.namespace, self.name)

    def poll(self) -> Manifest | None:
        """The job with its status, or None if the API server or a plug-in is down, which a long wait must survive."""
        try:
            return self.read()
        except ClusterError as error:
            if error.is_refusal:
                raise
            return None

    def watch(self, version: str, seconds: int) -> Iterator[Manifest]:
        """See `Cluster.watch`."""
        with self._connection() as (cluster, _):
            yield from cluster.watch(KIND, self.namespace, self.name, version=version, seconds=seconds)

    def has_claim(self) -> bool:
        """Whether the claim with its run directory exists, as a retained one does after the job was deleted."""
        with self._connection() as (cluster, _):
            return _has_claim(cluster, self.name, self.namespace)

    def suspend(self) -> None:
        """Stop the job's pods, and keep its checkpoints."""
        with self._connection() as (cluster, _):
            cluster.patch(KIND, self.namespace, self.name, {"spec": {"suspend": True}})

    def delete(self) -> None:
        """Delete the job and its pods."""
        with self._connection() as (cluster, _):
            cluster.delete(KIND, self.namespace, self.name)

    def learner_log(self) -> str:
        """The output of the pods of the learner's last attempt, rank 0 first, as far as they have started and remain.

        When one pod fails, Kubernetes deletes those that still run, so the cause may not be in the log of rank 0.
        """
        learners = f"{JOB_LABEL}={self.name},{ROLE_LABEL}={names.LEARNER}"
        with self._connection() as (cluster, _):
            pods = _last_attempt(cluster.list("Pod", learners).items)
            return "\n".join(filter(None, (_log_of(cluster, self.namespace, pod) for pod in pods)))

    def _connection(self) -> AbstractContextManager[tuple[Cluster, str]]:
        return connection(self.namespace, self.choice)


def _last_attempt(pods: Sequence[Manifest]) -> list[Manifest]:
    """The pods of the learner's last attempt, in the order of their ranks."""
    attempts = [int(pod["metadata"]["labels"][ATTEMPT_LABEL]) for pod in pods]
    newest = [pod for pod, attempt in zip(pods, attempts, strict=True) if attempt == max(attempts)]
    return sorted(newest, key=lambda pod: int(pod["metadata"]["annotations"][_RANK_ANNOTATION]))


def _log_of(cluster: Cluster, namespace: str, pod: Manifest) -> str:
    """The learner's output in a pod. Empty if it has not started, or the pod is gone."""
    try:
        return cluster.log(namespace, pod["metadata"]["name"], names.LEARNER)
    except ClusterError as error:
        if error.code not in (400, 404):
            raise
        return ""


def create_job(cluster: Cluster, manifest: Manifest, *, dry_run: bool = False) -> Manifest:
    """Create a job that is valid in this release.

    Raises:
        ClusterError: it is refused. The message says so if the operator is missing, or too old for the job.
    """
    try:
        return cluster.create(manifest, dry_run=dry_run)
    except ClusterError as error:
        if error.is_unknown_kind:
            message = NO_OPERATOR
        elif unknown := _UNKNOWN.findall(str(error)):
            settings = ", ".join(field or f"{choice}: {value}" for field, choice, value in unknown)
            message = (
                "the cluster's operator is older than this gvm, and does not know "
                f"{settings}; upgrade the operator and its CustomResourceDefinition (docs/install.md)"
            )
        else:
            raise
        raise ClusterError(error.code, error.reason, message) from error


def jobs_with_labels(cluster: Cluster, selector: str | None) -> list[Manifest]:
    """The jobs that match a label selector, or all. Raises ValueError if the API server cannot parse it."""
    try:
        return cluster.list(KIND, selector or "").items
    except ClusterError as error:
        if error.code != 400:
            raise
        raise ValueError(f"--selector: {selector!r} is not valid ({error}); write it like sweep=lr") from error


def no_such_job(cluster: Cluster, name: str, namespace: str) -> str:
    """What to tell a user who names a job that does not exist."""
    step = "gvm status -A lists all jobs"
    if _has_claim(cluster, name, namespace):
        step = (
            f"its claim {names.run_claim(name)} remains, so apply the job's file again to continue it, or read it with "
            "gvm report or gvm download"
        )
    return f"there is no job {name!r} in namespace {namespace}; {step}"


def _has_claim(cluster: Cluster, name: str, namespace: str) -> bool:
    try:
        claim = cluster.get("PersistentVolumeClaim", namespace, names.run_claim(name))
    except ClusterError as error:
        if error.code not in (403, 404):
            raise
        return False
    return "deletionTimestamp" not in claim["metadata"]


@contextmanager
def connection(
    namespace: str | None, choice: ClusterChoice | None = None, *, everywhere: bool = False
) -> Iterator[tuple[Cluster, str]]:
    """The cluster, and the namespace whose objects it lists: by default that of the kubeconfig's context.

    Without a `choice`, it is that of the current command. With `everywhere`, the namespace is empty.
    """
    logging.getLogger("urllib3").setLevel(logging.ERROR)  # it would log each attempt
    api = (choice or ClusterChoice.current()).connection
    chosen = "" if everywhere else namespace or api.context.namespace
    with closing(api):
        yield Cluster(api, namespaces=[chosen]), chosen
