"""Checks a request to go back against the files of a job in a cluster, before the job is stopped or replaced."""

from gvm_api import env
from gvm_api.errors import SpecProblem
from gvm_api.load import stored_job, with_overrides
from gvm_api.spec import GVMTrainingJob
from gvm_cli.records.cluster_session import ClusterFilesError
from gvm_cli.records.job_files import JobFiles
from gvm_cli.run.going_back import after_asking
from gvm_cli.status.view import read_status
from gvm_cli.terminal import warn
from gvm_operator.clients.cluster import Manifest
from gvm_runs.rewind import ANNOTATION, Rewind, is_untaken

_REFUSED = env.INVALID_INPUT.removesuffix(": ")


def checked(rewind: Rewind, job: GVMTrainingJob) -> Rewind:
    """The request as the user has confirmed it.

    Raises:
        SpecError: the run has no such checkpoint.
    """
    sizes, free_bytes, fix = {}, 0, "the learner refuses the request if the checkpoint is missing"
    try:
        with JobFiles(job.metadata.name, job.metadata.namespace) as files, files.models() as models:
            checkpoints = {} if models is None else models.run.find_checkpoints()
            if models is not None and job.spec.storage.mirror is None:
                rewind.check(checkpoints)
            elif rewind.iteration not in (0, *checkpoints):  # the mirror may have it, or the volume cannot be read yet
                warn([SpecProblem("--iteration", f"iteration {rewind.iteration} was not found on the volume", fix)])
            if checkpoints:
                sizes, free_bytes = files.find(["checkpoints", "abandoned"]), files.free_bytes()
    except ClusterFilesError as error:  # e.g. the user may edit jobs, but not run commands in pods
        warn([SpecProblem("--iteration", f"the checkpoint and the free space cannot be checked ({error})", fix)])
    return after_asking(rewind, job.spec, sizes, free_bytes)


def with_request(manifest: Manifest, rewind: Rewind | None) -> Manifest:
    """The job with this request instead of any earlier one."""
    others = {key: text for key, text in (manifest["metadata"].get("annotations") or {}).items() if key != ANNOTATION}
    request = {} if rewind is None else {ANNOTATION: rewind.model_dump_json()}
    return manifest | {"metadata": manifest["metadata"] | {"annotations": others | request}}


def without_refused_request(manifest: Manifest) -> Manifest:
    """The job as it was before a request that its learner has refused, with the learning rate that it had then."""
    status = read_status(manifest)
    is_refused = status.phase == "Failed" and any(condition.reason == _REFUSED for condition in status.conditions)
    if not is_refused or status.progress.iteration or ANNOTATION not in (manifest["metadata"].get("annotations") or {}):
        return manifest
    job, recorded = stored_job(manifest), None
    dropped = "the learner has refused to go back, so that request is dropped"
    try:
        with JobFiles(job.metadata.name, job.metadata.namespace) as files, files.models() as models:
            recorded = None if models is None else models.run.read_job()
    except ClusterFilesError as error:
        dropped += f"; the run's earlier learning rate cannot be read ({error})"
    if recorded is not None and not is_untaken(job, recorded):
        return manifest
    rate = (recorded or job).spec.learner.learning_rate
    warn([f"{dropped}; unless you set another, learner.learningRate is {rate:g}"])
    spec = with_overrides(manifest, [f"learner.learningRate={rate:.17e}"])["spec"]
    return with_request(manifest | {"spec": spec}, None if recorded is None else Rewind.of(recorded))
