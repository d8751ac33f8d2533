"""What the operator would refuse or ignore when it puts a job into one of Kueue's queues."""

from collections.abc import Iterator

from gvm_api.base import Manifest
from gvm_api.errors import InvalidJobError, SpecError, SpecProblem
from gvm_api.spec import GVMTrainingJob
from gvm_operator.children import manifests, queue_labels, topology
from gvm_operator.children.site import Images, cluster_site
from gvm_operator.children.workload import pod_sets, workload


def workload_of(job: GVMTrainingJob, children: list[Manifest]) -> Manifest | None:
    """The job's Workload. None if it names no queue.

    Raises:
        InvalidJobError: Kueue would refuse its annotations.
    """
    stored = _stored(job)
    queue = queue_labels.queue_of(stored)
    if not queue:
        return None
    try:
        requested = topology.with_requests(pod_sets(children))
    except SpecError as error:
        raise InvalidJobError([error.problem]) from error
    return workload(job, requested, queue=queue, time_limit=queue_labels.time_limit(stored))


def workload_warnings(job: GVMTrainingJob, queued: Manifest) -> Iterator[SpecProblem]:
    """The job's settings for Kueue that its Workload does not honour."""
    yield from topology.warnings(queued["spec"]["podSets"])
    yield from queue_labels.warnings(_stored(job))


def queue_warnings(job: GVMTrainingJob) -> Iterator[SpecProblem]:
    """The `workload_warnings` of a job for a cluster. Raises like `workload_of`."""
    if not queue_labels.queue_of(_stored(job)):
        return
    children = manifests.children(job, cluster_site(job, Images()), token="")
    if queued := workload_of(job, children):
        yield from workload_warnings(job, queued)


def _stored(job: GVMTrainingJob) -> Manifest:
    return {"metadata": job.metadata.model_dump()}
