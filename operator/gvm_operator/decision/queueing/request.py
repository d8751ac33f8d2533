"""What a job asks of its queue. Pure."""

from dataclasses import dataclass

from gvm_api import names
from gvm_api.errors import SpecError, SpecProblem
from gvm_api.spec import GVMTrainingJob
from gvm_api.status import QueueStatus
from gvm_operator.children import manifests, queue_labels, topology, workload
from gvm_operator.children.queue_labels import label_of, queue_of
from gvm_operator.decision import adoption
from gvm_operator.decision.configuration import Operator
from gvm_operator.decision.observed import Manifest, Observed
from gvm_operator.decision.queueing import priority


@dataclass(frozen=True, kw_only=True, slots=True)
class Request:
    """A job's request, whether or not its Workload is up to date."""

    manifest: Manifest
    """The Workload, without its priority."""
    priority: Manifest | None
    """See `priority.fields`."""
    pinned_roles: frozenset[str]
    """The roles that go to the nodes which Kueue assigns, if it does."""
    missing: tuple[str, ...]
    """Objects without which the pods cannot start. Until they exist, the job does not enter the queue."""
    warnings: tuple[SpecProblem, ...]
    """The settings that the request leaves out."""

    def label(self, name: str) -> str:
        """A label of the Workload, or an empty string."""
        return label_of(self.manifest, name)


def request_of(observed: Observed, job: GVMTrainingJob, operator: Operator) -> Request:
    """The request for the pods of the first attempt, so that a restart does not change it.

    Raises:
        SpecError: Kueue would refuse the topology annotations.
    """
    record = observed.status.queue or QueueStatus()
    children = manifests.children(job, operator.site(job, observed), token="", defaults=operator.job_defaults)
    pod_sets = workload.pod_sets(children, excluded_nodes=record.excluded_nodes)
    pod_sets, warnings = _with_topology(observed, pod_sets)
    warnings += queue_labels.warnings(observed.job)
    time_limit = queue_labels.time_limit(observed.job)
    pod_classes = priority.pod_classes(pod_sets)
    priority_class = priority.labelled_class(observed.job) or next(iter(pod_classes), None)
    if priority_class is not None and priority_class not in observed.shared:
        warnings.append(priority.problem(priority_class))
    missing = [f"PersistentVolumeClaim {name!r}" for name in observed.missing_claims]
    missing += [f"{named.kind} {named.name!r}" for named in pod_classes if named not in observed.shared]
    pinned_roles = topology.pinned_roles(pod_sets)
    if record.learner_follows_volume:
        pinned_roles -= {names.LEARNER}
    manifest = workload.workload(
        job, pod_sets, queue=queue_of(observed.job), time_limit=time_limit, spent_seconds=record.spent_seconds
    )
    return Request(
        manifest=adoption.with_owner(manifest, observed.job, job),
        priority=priority.fields(observed, priority_class),
        pinned_roles=pinned_roles,
        missing=tuple(missing),
        warnings=tuple(warnings),
    )


def _with_topology(observed: Observed, pod_sets: list[Manifest]) -> tuple[list[Manifest], list[SpecProblem]]:
    """The pod sets with the topologies that apply, and warnings of the others."""
    try:
        return topology.with_requests(pod_sets), list(topology.warnings(pod_sets))
    except SpecError as error:
        if observed.is_started:  # e.g. its servers were scaled
            return pod_sets, [SpecError.wrapping(error, context="the job could not be admitted again: ").problem]
        raise
