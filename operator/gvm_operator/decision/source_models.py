"""Waits for the jobs whose models a job names, and has those models copied before the job starts. Pure.

`status.copiedModels` is the only record of a copy, because the Job that made it is deleted: its pod would keep
the other jobs' claims from being deleted.
"""

from collections.abc import Callable
from dataclasses import dataclass, replace

from gvm_api import env, names
from gvm_api.errors import SpecError
from gvm_api.load import InvalidJobError, one_line, stored_job
from gvm_api.spec import GVMTrainingJob
from gvm_api.status import CopiedModels, JobStatus
from gvm_operator.children import model_copy, placement
from gvm_operator.children.model_copy import MODELS_LABEL, TEMPLATE_LABEL
from gvm_operator.children.site import Site
from gvm_operator.decision import chains, conditions, objects
from gvm_operator.decision.conditions import ConditionState, met, troubled, unmet
from gvm_operator.decision.observed import Manifest, Observed, read_status, volume_name
from gvm_operator.decision.reasons import failure, fatal_trouble, termination_message, trouble

WAITING, COPYING = "WaitingForJob", "Copying"
"""The reasons that are normal stages."""
SOURCE_FAILED, SOURCE_UNUSABLE = "SourceFailed", "SourceUnusable"
DEAD_ENDS = (SOURCE_FAILED, SOURCE_UNUSABLE)
"""The reasons that last until a user does something."""
NOT_COPIED = "ModelNotCopied"
"""Reason of a job that has failed, because its pod for the copy did."""


@dataclass(frozen=True, kw_only=True, slots=True)
class Step:
    """What to do next about the copies."""

    verdict: ConditionState
    create: Manifest | None = None
    delete: tuple[Manifest, ...] = ()
    copied: CopiedModels | None = None
    """What to record, once the copy has succeeded."""
    has_failed: bool = False
    """Whether the job ends, with the verdict's reason and message."""


def without_stale_copies(status: JobStatus, job: GVMTrainingJob) -> JobStatus:
    """Forget about other jobs' models if the job has been edited to name none, or is suspended without its copies.

    A suspended job does not follow its sources, so the reason for which it last waited would go out of date.
    """
    has_copies = conditions.is_true(status.conditions, conditions.MODELS_COPIED)
    if model_copy.models_of(job) and (has_copies or not job.spec.suspend):
        return status
    kept = tuple(condition for condition in status.conditions if condition.type != conditions.MODELS_COPIED)
    return status.model_copy(update={"conditions": kept, "copied_models": None})


def next_step(observed: Observed, job: GVMTrainingJob, site: Site) -> Step | None:
    """None once the job can start. `job` has the operator's defaults."""
    existing = next(iter(observed.copy_jobs), None)
    if not model_copy.models_of(job) or _are_copied(observed, job):
        return None
    pods = [pod for pod in observed.own_pods if objects.role_of(pod) == names.MODEL_COPY]
    current = [pod for pod in pods if pod["metadata"]["labels"].get(MODELS_LABEL) == model_copy.models_label(job)]
    if existing is None or not _has_volume(observed, job):
        current = []
    if success := _success(job, current):
        return success
    is_copying = any(objects.is_running(pod) and not objects.is_leaving(pod) for pod in current)
    if is_copying and not _is_over(existing, current):
        return Step(verdict=_progress(observed, job, current))
    wanted, obstacle = _wanted(observed, job, site)
    verdict = obstacle or _progress(observed, job, [])
    if existing is None:  # the pod of a deleted Job may still write
        return Step(verdict=verdict, create=None if any(map(objects.is_active, pods)) else wanted)
    if wanted is None or _template(existing) != _template(wanted):  # e.g. the path was edited
        return Step(verdict=verdict, delete=(existing,))
    if obstacle is not None:  # the Job only looks for earlier copies
        return Step(verdict=obstacle)
    return _failure(observed, job, existing, current) or Step(verdict=_progress(observed, job, current))


def _success(job: GVMTrainingJob, pods: list[Manifest]) -> Step | None:
    for pod in pods:
        result = str((objects.end_of(pod, names.LEARNER) or {}).get("message") or "")
        if result.startswith(env.SUCCEEDED):
            copied = _copies(job)
            message = f"copied {' and '.join(copied.paths)} to {copied.volume}: {result.removeprefix(env.SUCCEEDED)}"
            return Step(verdict=_verdict("Copied", message, met), copied=copied)
    return None


def _copies(job: GVMTrainingJob) -> CopiedModels:
    """The copies that the job needs. Until it has started, its models and its volume may change."""
    paths = dict.fromkeys(model.uri for model in model_copy.models_of(job).values())
    return CopiedModels(paths=tuple(paths), volume=volume_name(job))


def _are_copied(observed: Observed, job: GVMTrainingJob) -> bool:
    status = observed.status
    has_copies = conditions.is_true(status.conditions, conditions.MODELS_COPIED)
    return has_copies and status.copied_models == _copies(job) and _has_volume(observed, job)


def _has_volume(observed: Observed, job: GVMTrainingJob) -> bool:
    """False if the operator has yet to create the job's claim, or to create it again."""
    storage = job.spec.storage
    return bool(storage.existing_claim or storage.volume or observed.claim(names.run_claim(job.metadata.name)))


def _wanted(observed: Observed, job: GVMTrainingJob, site: Site) -> tuple[Manifest | None, ConditionState | None]:
    """The Job that should exist, and why the models cannot be copied now, if they cannot."""
    sources: dict[str, GVMTrainingJob] = {}
    obstacles = []
    for field, model in model_copy.models_of(job).items():
        source = _source(observed, field, model.job)
        if isinstance(source, ConditionState):
            obstacles.append(source)
        else:
            sources[model.job] = source
    if obstacles:
        worst = max(obstacles, key=lambda verdict: verdict.is_trouble)
        message = "; ".join(verdict.message for verdict in obstacles)
        obstacle = replace(worst, message=one_line(message, 1000))
    else:
        try:
            return model_copy.copy_job(job, site, sources), None
        except SpecError as error:
            obstacle = _verdict(SOURCE_UNUSABLE, str(error), troubled)
    # A job that is created again, as by gvm resume, has its copies even if the other jobs are gone.
    claim = placement.claim_in(placement.run_volume(job))
    may_have_copies = not claim or objects.phase_of(observed.claim(claim) or {}) == "Bound"
    return model_copy.copy_job(job, site, {}) if may_have_copies else None, obstacle


def _source(observed: Observed, field: str, name: str) -> GVMTrainingJob | ConditionState:
    """The named job if its model can be copied, and otherwise the reason."""
    manifest = observed.jobs.get(name)
    if manifest is None or objects.is_leaving(manifest):
        namespace = observed.job["metadata"]["namespace"]
        return _verdict(WAITING, f"{field}: waiting for job {name}, which does not exist in namespace {namespace}")
    for reason, find in ((SOURCE_FAILED, chains.ended_source), (SOURCE_UNUSABLE, chains.refused_source)):
        if (found := find(observed, name)) is not None:
            other, fault = found
            subject = f"job {name}" if other == name else f"job {name} cannot start, because job {other}"
            return _verdict(reason, f"{field}: {subject} {fault}", troubled)
    if cycle := chains.cycle(observed, name):
        message = f"{field}: the jobs {' → '.join(cycle)} wait for each other, so none can start; change one path"
        return _verdict(SOURCE_UNUSABLE, message, troubled)
    status = read_status(manifest)
    if not status.has_finished:
        is_stalled = conditions.is_true(status.conditions, conditions.STALLED)
        state = f"{status.phase}: {status.message}" if is_stalled else status.phase
        return _verdict(WAITING, f"{field}: waiting for job {name} to succeed; it is {state}")
    try:
        return stored_job(manifest)
    except InvalidJobError as error:
        return _verdict(SOURCE_UNUSABLE, f"{field}: job {name} cannot be read: {error.problems[0]}", troubled)


def _is_over(existing: Manifest | None, pods: list[Manifest]) -> bool:
    """Whether the Job has ended, or the copy has been refused while a sidecar keeps its pod running."""
    is_refused = termination_message(pods, env.INVALID_INPUT) is not None
    return is_refused or (existing is not None and objects.is_finished(existing))


def _failure(observed: Observed, job: GVMTrainingJob, existing: Manifest, pods: list[Manifest]) -> Step | None:
    if fatal := fatal_trouble(pods):
        return Step(verdict=_verdict(fatal.reason, fatal.message), has_failed=True)
    if (failed := objects.condition_of(existing, "Failed")) is None:
        # If the pod of a Job that is complete was deleted, its result is lost.
        is_lost = objects.is_finished(existing) and not pods
        return Step(verdict=_progress(observed, job, []), delete=(existing,)) if is_lost else None
    if failed.get("reason") == "DeadlineExceeded":
        limit = f"runPolicy.startupDeadlineSeconds ({job.spec.run_policy.startup_deadline_seconds})"
        message = f"the model was not copied within {limit}: {observed.status.message}"
        return Step(verdict=_verdict("StartupDeadlineExceeded", message), has_failed=True)
    cause = problem.message if (problem := failure(pods)) else failed.get("message")
    return Step(verdict=_verdict(NOT_COPIED, f"the model cannot be copied: {cause}"), has_failed=True)


def _progress(observed: Observed, job: GVMTrainingJob, pods: list[Manifest]) -> ConditionState:
    if problem := trouble([pod for pod in pods if not objects.is_leaving(pod)], observed.now):
        return _verdict(problem.reason, problem.message, troubled)
    if observed.uncreated:
        return _verdict("FailedCreate", observed.uncreated, troubled)
    before = conditions.find(observed.status.conditions, conditions.MODELS_COPIED)
    if not pods and observed.copy_jobs and before is not None and before.reason not in (WAITING, *DEAD_ENDS, "Copied"):
        return _verdict(before.reason, before.message)  # at its deadline, the Job deletes the pod with the cause
    return _verdict(COPYING, f"copying {' and '.join(_copies(job).paths)}")


def _template(job: Manifest) -> str:
    return str(job["metadata"]["labels"].get(TEMPLATE_LABEL))


def _verdict(reason: str, message: str, state: Callable[[str, str, str], ConditionState] = unmet) -> ConditionState:
    return state(conditions.MODELS_COPIED, reason, one_line(message, 1000))
