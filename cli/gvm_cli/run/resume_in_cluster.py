"""The part of `gvm resume` that continues a job that has ended in a cluster.

As for a Kubernetes Job, Succeeded and Failed are final. So the job is created again, on the volume that it has left.
"""

import tempfile
import time
from collections.abc import Callable

import typer

from gvm_api import env, names, yaml_format
from gvm_api.errors import SpecError, SpecProblem
from gvm_api.grace_period import stop_seconds
from gvm_api.job_file.changes import Change
from gvm_api.job_file.overrides import with_larger_micro_batch
from gvm_api.job_file.resolution import check_server_length
from gvm_api.job_models import SCHEME
from gvm_api.load import InvalidJobError, stored_job, validate_job, with_overrides
from gvm_api.migrations.jobs import upgraded_manifest
from gvm_api.spec import KIND, GVMTrainingJob
from gvm_api.status import COLLAPSED, TERMINAL, JobStatus
from gvm_cli.cluster_job import connection, create_job, no_such_job
from gvm_cli.records.cluster_session import ClusterFilesError
from gvm_cli.records.job_files import JobFiles
from gvm_cli.records.local_runs import changes
from gvm_cli.run.going_back import after_asking, deleting_later
from gvm_cli.run.resuming import is_path_of_input, schedule_warnings
from gvm_cli.status.view import read_status
from gvm_cli.terminal import exit_on_problems, fail, invalid_job, warn
from gvm_operator.children.labels import JOB_LABEL, ROLE_LABEL
from gvm_operator.children.unknown_keys import refuse_unknown_keys
from gvm_operator.clients.cluster import Cluster, ClusterError, Manifest
from gvm_operator.decision import lost_fields
from gvm_operator.decision.objects import is_active
from gvm_operator.decision.observed import CLAIM
from gvm_runs.adjustments import changes_scores, is_adjustable, limit_warnings, requests_for
from gvm_runs.continuation import STOP_AGAIN, collapse_obstacle, length_obstacle
from gvm_runs.rewind import ANNOTATION, Rewind, is_untaken

_WAIT_SECONDS = 60.0
_VOLUME_FIELDS = ("existing_claim", "volume", "size", "storage_class_name", "access_modes")
_REFUSED = env.INVALID_INPUT.removesuffix(": ")


@exit_on_problems()
def resume(
    name: str,
    overrides: list[str] | None,
    namespace: str | None,
    rewind: Rewind | None = None,
    *,
    deletes_abandoned: bool = False,
) -> None:
    """Keep the volume of a job that has ended, and create the job again with the changes of `--set`."""
    names.check_job_name(name)
    try:
        with connection(namespace) as (cluster, namespace):
            if (old := cluster.find(KIND, namespace, name)) is None:
                raise ClusterError(404, "NotFound", no_such_job(cluster, name, namespace))
            has_volume = _has_volume(cluster, old)
            accepted = _without_refused_request(old)
            may_stop = rewind is not None or deletes_abandoned
            new, job = _successor(accepted, overrides or [], has_volume=has_volume, rewind=rewind, may_stop=may_stop)
            _check_admission(cluster, new)
            if rewind is not None:
                new = _with_request(new, _confirmed(rewind, job))
            elif deletes_abandoned:
                new = _with_request(new, deleting_later(job))
            if read_status(old).phase not in TERMINAL:
                _stop(cluster, job)
            if has_volume and _has_own_claim(job):
                _retain_claim(cluster, job)
            _replace(cluster, old, new)
    except (ClusterError, TimeoutError) as error:
        fail(str(error))
    most, place = job.spec.algorithm.max_iterations, f"{name} -n {job.metadata.namespace}"
    ended = read_status(old)
    # A lower count may be old, if the operator could not read the learner's final report.
    is_known = ended.has_finished and ended.progress.iteration == ended.progress.max_iterations
    start = f", after iteration {ended.progress.iteration}" if is_known else ", from its last checkpoint if it has one"
    if rewind is not None:
        start = f", after going back to iteration {rewind.iteration}"
    if not has_volume:
        typer.echo(f"{name} had no claim, so it was created again; see gvm status {place}")
        return
    typer.echo(f"{name} continues to iteration {most}{start}; see gvm status {place}")
    if _has_own_claim(job):
        typer.echo(f"its claim {names.run_claim(name)} now stays until you delete it")


def _has_volume(cluster: Cluster, job: Manifest) -> bool:
    """False if the job's own claim does not exist, as when a quota has refused it.

    Raises:
        ValueError: the claim is gone, and with it the only copy of the run.
    """
    name, storage = job["metadata"]["name"], job["spec"].get("storage") or {}
    if storage.get("existingClaim") or storage.get("volume"):
        return True
    exists = cluster.find(CLAIM, job["metadata"]["namespace"], names.run_claim(name)) is not None
    if not exists and read_status(job).progress.iteration and not storage.get("mirror"):
        problem = f"{name}: its claim {names.run_claim(name)} was deleted, so the run cannot continue"
        raise ValueError(f"{problem}; delete the job, and create it again to start anew")
    return exists


def _check_admission(cluster: Cluster, successor: Manifest) -> None:
    """The API server reports a name that is taken only after authorisation, validation and admission have passed."""
    try:
        create_job(cluster, successor, dry_run=True)
    except ClusterError as error:
        if error.reason != "AlreadyExists":
            raise ClusterError(error.code, error.reason, f"the job was left as it is: {error}") from error


def _successor(
    old: Manifest, overrides: list[str], *, has_volume: bool, rewind: Rewind | None, may_stop: bool
) -> tuple[Manifest, GVMTrainingJob]:
    """The manifest to create, and the job in it.

    Raises:
        InvalidJobError: it would not continue the run.
    """
    if lost := sorted(lost_fields.hidden_in(old)):  # the successor would have no record of them
        raise invalid_job(", ".join(lost), "lost in a rollback of the operator", "upgrade it again")
    kept = ("name", "namespace", "labels", "annotations", "ownerReferences")
    metadata = {key: value for key, value in old["metadata"].items() if key in kept}
    same = upgraded_manifest({"apiVersion": old["apiVersion"], "kind": KIND, "metadata": metadata, "spec": old["spec"]})
    before, status = validate_job(same, is_recorded=True), read_status(old)
    retained = ["storage.claimRetentionPolicy=Retain"] if has_volume and _has_own_claim(before) else []
    unsuspended = ["suspend=false"] if before.spec.suspend and status.phase not in TERMINAL else []
    new, raised = with_larger_micro_batch(with_overrides(same, [*unsuspended, *overrides, *retained]), overrides)
    job = validate_job(new)
    refuse_unknown_keys(job)
    adjusted = [change.field for change in changes(job, before) if is_adjustable(change.field)]
    # The old job may have had the value already, and have been refused for it.
    named = (f"spec.{override.partition('=')[0].removeprefix('spec.')}" for override in overrides)
    if requests := requests_for(job, [*adjusted, *named]):
        new["metadata"] = new["metadata"] | {"annotations": (metadata.get("annotations") or {}) | requests}
    if status.phase not in TERMINAL and not (may_stop or adjusted):
        fix = "set spec.suspend: false" if status.phase == "Suspended" else "wait until it has ended"
        raise invalid_job(before.metadata.name, f"is {status.phase}", fix)
    _check_changes(job, before, status, has_volume=has_volume)
    check_server_length(job.spec, before.spec)
    if error := _obstacle(job, before, status, rewind):
        raise InvalidJobError([error.problem])
    iteration = status.progress.iteration if rewind is None else rewind.iteration
    warn([*raised, *schedule_warnings(job.spec, before.spec, iteration=iteration)])
    warn(limit_warnings(job.spec, before.spec))
    return new, job


def _check_changes(job: GVMTrainingJob, before: GVMTrainingJob, status: JobStatus, *, has_volume: bool) -> None:
    name = before.metadata.name
    is_same_run = (job.metadata.name, job.metadata.namespace) == (name, before.metadata.namespace) and all(
        getattr(job.spec.storage, field) == getattr(before.spec.storage, field)
        for field in _VOLUME_FIELDS
        if has_volume
    )
    changed = [
        change.field for change in changes(job, before) if not (is_adjustable(change.field) or _may_have_moved(change))
    ]
    if status.phase == "Failed" and not status.progress.iteration:  # e.g. with a wrong path, which has to change
        changed = []
    changed += [] if is_same_run else ["the name or the volume"]
    if changed:
        fix = f"create a new job, and set its model.path to {SCHEME}{name} or to the result of gvm export"
        raise InvalidJobError(
            [SpecProblem("--set", f"{setting} cannot change while a run continues", fix) for setting in changed]
        )


def _obstacle(
    job: GVMTrainingJob, before: GVMTrainingJob, status: JobStatus, rewind: Rewind | None
) -> SpecError | None:
    """Why the successor would train nothing, as far as the status shows."""
    name, last = before.metadata.name, status.progress
    if rewind is not None:
        if 0 < last.iteration < rewind.iteration:
            return SpecError("--iteration", f"is {rewind.iteration}, but {name} has done {last.iteration}", "lower it")
        return length_obstacle(job.spec, iteration=rewind.iteration, name="that checkpoint")
    if not status.has_finished:
        return None
    if error := length_obstacle(job.spec, iteration=last.iteration, name=name):
        return error
    if any(condition.reason == COLLAPSED for condition in status.conditions):
        return collapse_obstacle(name) if job.spec.learner.stop_on_collapse else None
    is_scored = last.accuracy is not None or last.eval_reward is not None  # not if the learner's last report was lost
    has_stopped = before.spec.evaluation.stop and is_scored and last.iteration < before.spec.algorithm.max_iterations
    stops_alike = job.spec.evaluation.stop == before.spec.evaluation.stop
    if has_stopped and stops_alike and not changes_scores(job.spec, before.spec):
        return SpecError("spec.evaluation.stop", f"has ended {name}, and would again", STOP_AGAIN)
    return None


def _may_have_moved(change: Change) -> bool:
    """Another job's model is never the same input in a new place: the run keeps its copy of the first one."""
    return is_path_of_input(change) and not str(change.now).startswith(SCHEME)


def _has_own_claim(job: GVMTrainingJob) -> bool:
    return not (job.spec.storage.existing_claim or job.spec.storage.volume)


def _stop(cluster: Cluster, job: GVMTrainingJob) -> None:
    """Return once the learner is gone, so that it has saved its last checkpoint before its successor starts."""
    name, namespace = job.metadata.name, job.metadata.namespace
    learner = {JOB_LABEL: name, ROLE_LABEL: names.LEARNER}

    def has_stopped() -> bool:
        if read_status(cluster.get(KIND, namespace, name)).phase not in ("Suspended", *TERMINAL):
            return False
        pods = [pod for pod in cluster.list("Pod").items if learner.items() <= pod["metadata"]["labels"].items()]
        return not any(map(is_active, pods))

    typer.echo(f"stopping {name}", err=True)
    cluster.patch(KIND, namespace, name, {"spec": {"suspend": True}})
    seconds = _WAIT_SECONDS + stop_seconds(job.spec.learner)
    _wait(has_stopped, f"{name} is suspended, but its learner has not stopped; repeat the command", seconds)


def _retain_claim(cluster: Cluster, job: GVMTrainingJob) -> None:
    """Return once the operator has released the claim. Deleting the job before that would delete the checkpoints."""
    name, namespace = job.metadata.name, job.metadata.namespace

    def is_released() -> bool:
        claim = cluster.get(CLAIM, namespace, names.run_claim(name))["metadata"]
        if "deletionTimestamp" in claim:
            raise ValueError(f"{name}: its claim {claim['name']} is being deleted, so the run cannot continue")
        return not claim.get("ownerReferences")

    if not is_released():
        cluster.patch(KIND, namespace, name, {"spec": {"storage": {"claimRetentionPolicy": "Retain"}}})
        _wait(
            is_released,
            f"the claim of {name} still has an owner, so the job was left as it is; is the operator running?",
        )


def _replace(cluster: Cluster, old: Manifest, new: Manifest) -> None:
    name, namespace = old["metadata"]["name"], old["metadata"]["namespace"]

    def is_created() -> bool:
        try:
            cluster.create(new)
        except ClusterError as error:
            if error.code != 409:  # the old one still has a finalizer
                raise
            return False
        return True

    cluster.delete(KIND, namespace, name, uid=old["metadata"]["uid"])
    try:
        _wait(is_created, f"job {name} is still being deleted")
    except BaseException:  # the cluster may have had the only copy of the job
        with tempfile.NamedTemporaryFile(
            "w", prefix=f"{name}-", suffix=".yaml", delete=False, encoding="utf-8"
        ) as file:
            file.write(yaml_format.dump(new))
        typer.echo(
            f"gvm: {name} was deleted, but not its volume; continue with kubectl create -f {file.name}", err=True
        )
        raise


def _wait(is_done: Callable[[], bool], otherwise: str, seconds: float | None = None) -> None:
    deadline = time.monotonic() + (seconds or _WAIT_SECONDS)
    while not is_done():
        if time.monotonic() > deadline:
            raise TimeoutError(otherwise)
        time.sleep(0.5)


def _confirmed(rewind: Rewind, job: GVMTrainingJob) -> Rewind:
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


def _with_request(manifest: Manifest, rewind: Rewind | None) -> Manifest:
    """The job with this request instead of any earlier one."""
    others = {key: text for key, text in (manifest["metadata"].get("annotations") or {}).items() if key != ANNOTATION}
    request = {} if rewind is None else {ANNOTATION: rewind.model_dump_json()}
    return manifest | {"metadata": manifest["metadata"] | {"annotations": others | request}}


def _without_refused_request(manifest: Manifest) -> Manifest:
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
    return _with_request(manifest | {"spec": spec}, None if recorded is None else Rewind.of(recorded))
