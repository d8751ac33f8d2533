"""Follows job:// paths from job to job: to what keeps a job from starting, and to the jobs that wait for it. Pure."""

from collections.abc import Iterator

from gvm_api.job_models import JobModel
from gvm_api.status import TERMINAL, JobStatus
from gvm_operator.decision import conditions
from gvm_operator.decision.acceptance import INVALID_SPEC, LOST_FIELDS, OPERATOR_NAMESPACE, is_managed
from gvm_operator.decision.objects import is_leaving
from gvm_operator.decision.observed import Manifest, Observed, read_status

Way = tuple[str, ...]
"""The names of jobs from the observed one to one of its sources, each of which waits for the next."""


def sources_of(job: Manifest) -> list[str]:
    """The jobs that a stored job names, whether it is valid or not."""
    return [model.job for model in _models_of(job)]


def _models_of(job: Manifest) -> list[JobModel]:
    spec = job.get("spec") or {}
    sections = (spec.get("model"), (spec.get("algorithm") or {}).get("teacher"))
    models = [JobModel.named_by(str(section.get("path"))) for section in sections if isinstance(section, dict)]
    return [model for model in models if model is not None]


def ended_source(observed: Observed, source: str) -> tuple[str, str] | None:
    """The job for which `source` waits in vain, through any number of others, or `source` itself, and how it ended.

    The final model and the iterations of a job without a good model can still be named.
    """
    for way, _, status in _existing_upstream(observed, source):
        if status.phase == "Failed" and not status.has_finished:
            return way[-1], "has failed; this job goes on if that one is resumed and succeeds"
        waiter = observed.job if len(way) == 2 else observed.jobs[way[-2]]
        wants_best = any(model.job == way[-1] and model.checkpoint in (None, "best") for model in _models_of(waiter))
        if status.has_ended_without_model and wants_best:
            return way[-1], "has no good model; this job goes on if that one goes back and succeeds"
    return None


def refused_source(observed: Observed, source: str) -> tuple[str, str] | None:
    """Like `ended_source`, for a job that only starts once its author has corrected it."""
    for way, job, status in _existing_upstream(observed, source):
        accepted = conditions.find(status.conditions, conditions.ACCEPTED)
        if accepted is None or accepted.reason not in (INVALID_SPEC, LOST_FIELDS, OPERATOR_NAMESPACE):
            continue
        was_edited_since = accepted.observed_generation not in (None, job["metadata"].get("generation"))
        goes_on = status.phase != "Pending" or any(role.desired for role in status.roles)  # with its earlier spec
        if not (was_edited_since or goes_on):
            return way[-1], f"is not accepted: {accepted.message}"
    return None


def cycle(observed: Observed, source: str) -> Way:
    """Jobs that wait for each other and so keep `source` from starting, such as (a, b, c, a). Empty if none do."""
    for way in _upstream(observed, source):
        if way[-1] in way[:-1]:
            return way[way.index(way[-1]) :]
    return ()


def waiting_for(observed: Observed) -> list[str]:
    """The jobs that have yet to copy this job's model."""
    name = observed.name
    return [other for other, job in observed.jobs.items() if name in sources_of(job) and _awaits_copies(job)]


def watched(observed: Observed) -> set[str]:
    """The jobs whose changes can alter a decision about this job. They need not exist."""
    if observed.status.phase in TERMINAL:
        return set(waiting_for(observed))
    return {way[-1] for source in sources_of(observed.job) for way in _upstream(observed, source)}


def _upstream(observed: Observed, source: str) -> Iterator[Way]:
    """`source` and the jobs that it waits for, depth first. A job that is reached again is not followed again."""
    own = observed.name
    pending: list[Way] = [(own, source)]
    followed = {own}
    while pending:
        yield (way := pending.pop())
        job = observed.jobs.get(way[-1])
        if way[-1] not in followed and job is not None and _awaits_copies(job):
            pending += [(*way, name) for name in reversed(sources_of(job))]
        followed.add(way[-1])


def _existing_upstream(observed: Observed, source: str) -> Iterator[tuple[Way, Manifest, JobStatus]]:
    for way in _upstream(observed, source):
        if (job := observed.jobs.get(way[-1])) is not None and not is_leaving(job):
            yield way, job, read_status(job)


def _awaits_copies(job: Manifest) -> bool:
    status = read_status(job)
    has_copies = conditions.is_true(status.conditions, conditions.MODELS_COPIED)
    return is_managed(job) and not (has_copies or status.phase in TERMINAL or is_leaving(job))
