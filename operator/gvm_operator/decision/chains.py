"""Follows job:// paths from job to job: to what keeps a job from starting, and to the jobs that wait for it. Pure."""

from collections.abc import Iterator
from dataclasses import dataclass

from gvm_api.job_models import JobModel
from gvm_api.status import TERMINAL
from gvm_operator.decision import conditions
from gvm_operator.decision.acceptance import INVALID_SPEC, LOST_FIELDS, OPERATOR_NAMESPACE, is_managed
from gvm_operator.decision.observed import Manifest, Observed, is_leaving, read_status


@dataclass(frozen=True, slots=True)
class Link:
    """A job on the way from the observed job to its sources, and the job that waits for it."""

    name: str
    waiter: "Link | None" = None

    @property
    def names(self) -> list[str]:
        """All jobs on that way, from the observed job to this one."""
        names = [self.name]
        link = self.waiter
        while link is not None:
            names.append(link.name)
            link = link.waiter
        return names[::-1]


def sources_of(job: Manifest) -> list[str]:
    """The jobs that a stored job names, whether it is valid or not."""
    return [model.job for model in _models_of(job)]


def _models_of(job: Manifest) -> list[JobModel]:
    spec = job.get("spec") or {}
    sections = (spec.get("model"), (spec.get("algorithm") or {}).get("teacher"))
    models = [JobModel.named_by(str(section.get("path"))) for section in sections if isinstance(section, dict)]
    return [model for model in models if model is not None]


def failed_source(observed: Observed, source: str) -> str | None:
    """The failed job for which `source` waits, through any number of others, or `source` itself if it has failed."""
    for link in _upstream(observed, source):
        job = observed.jobs.get(link.name)
        if job is not None and not is_leaving(job) and read_status(job).phase == "Failed":
            return link.name
    return None


def collapsed_source(observed: Observed, source: str) -> str | None:
    """Like `failed_source`, for a job that has left no good model. Its final one and its iterations can be named."""
    for link in _upstream(observed, source):
        job = observed.jobs.get(link.name)
        if job is None or is_leaving(job) or not read_status(job).has_ended_without_model:
            continue
        waiter = observed.job if len(link.names) == 2 else observed.jobs[link.names[-2]]
        if any(model.job == link.name and model.checkpoint in (None, "best") for model in _models_of(waiter)):
            return link.name
    return None


def refused_source(observed: Observed, source: str) -> tuple[str, str] | None:
    """Like `failed_source`, for a job that only starts once its author has corrected it: its name, and the cause."""
    for link in _upstream(observed, source):
        job = observed.jobs.get(link.name)
        if job is None or is_leaving(job):
            continue
        status = read_status(job)
        accepted = conditions.find(status.conditions, conditions.ACCEPTED)
        if accepted is None or accepted.reason not in (INVALID_SPEC, LOST_FIELDS, OPERATOR_NAMESPACE):
            continue
        was_edited_since = accepted.observed_generation not in (None, job["metadata"].get("generation"))
        goes_on = status.phase != "Pending" or any(role.desired for role in status.roles)  # with its earlier spec
        if not (was_edited_since or goes_on):
            return link.name, accepted.message
    return None


def cycle(observed: Observed, source: str) -> list[str]:
    """Jobs that wait for each other and so keep `source` from starting, such as [a, b, c, a]. Empty if none do."""
    for link in _upstream(observed, source):
        names = link.names
        if link.name in names[:-1]:
            return names[names.index(link.name) :]
    return []


def waiting_for(observed: Observed) -> list[str]:
    """The jobs that have yet to copy this job's model."""
    name = observed.job["metadata"]["name"]
    return [other for other, job in observed.jobs.items() if name in sources_of(job) and _awaits_copies(job)]


def watched(observed: Observed) -> set[str]:
    """The jobs whose changes can alter a decision about this job. They need not exist."""
    if observed.status.phase in TERMINAL:
        return set(waiting_for(observed))
    return {link.name for source in sources_of(observed.job) for link in _upstream(observed, source)}


def _upstream(observed: Observed, source: str) -> Iterator[Link]:
    """`source` and the jobs that it waits for, depth first. A job that is reached again is not followed again."""
    own = Link(observed.job["metadata"]["name"])
    pending, followed = [Link(source, own)], {own.name}
    while pending:
        link = pending.pop()
        yield link
        job = observed.jobs.get(link.name)
        if link.name not in followed and job is not None and _awaits_copies(job):
            pending += [Link(name, link) for name in reversed(sources_of(job))]
        followed.add(link.name)


def _awaits_copies(job: Manifest) -> bool:
    status = read_status(job)
    has_copies = conditions.is_true(status.conditions, conditions.MODELS_COPIED)
    return is_managed(job) and not (has_copies or status.phase in TERMINAL or is_leaving(job))
