"""What the operator would refuse or ignore when it puts a job into one of Kueue's queues."""

from collections.abc import Iterator

from gvm_api.errors import InvalidJobError, SpecError
from gvm_api.spec import GVMTrainingJob
from gvm_operator.children import manifests, topology
from gvm_operator.children.site import Images, cluster_site
from gvm_operator.children.workload import Manifest, workload
from gvm_operator.decision.queueing import queue_of


def workload_of(job: GVMTrainingJob, children: list[Manifest]) -> Manifest | None:
    """The job's Workload. None if it names no queue.

    Raises:
        InvalidJobError: Kueue would refuse its annotations, or could not honour them.
    """
    queue = _queue(job)
    try:
        return workload(job, children, queue=queue) if queue else None
    except SpecError as error:
        raise InvalidJobError([error]) from error


def queue_warnings(job: GVMTrainingJob, *, runs_here: bool) -> Iterator[str]:
    """The warnings of `topology.misspelt_annotations`. Raises like `workload_of`."""
    if runs_here or not _queue(job):
        return
    children = manifests.children(job, cluster_site(job, Images()), token="")
    if queued := workload_of(job, children):
        yield from topology.misspelt_annotations(queued["spec"]["podSets"])


def _queue(job: GVMTrainingJob) -> str:
    return queue_of({"metadata": job.metadata.model_dump()})
