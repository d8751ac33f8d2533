"""The live page's routes: jobs, iterations, last plan, samples and evaluations. GET only."""

import json
import time
from typing import Annotated

from fastapi import APIRouter, Depends, Query, Request, Response

from gvm_allocator.live.answers import json_answer
from gvm_allocator.live.run_record import Excerpt, RunRecord
from gvm_allocator.live.views import EvaluationsView, JobList, PlanView, RunFacts, RunView, SamplesView
from gvm_allocator.service.bearer import Bearer
from gvm_allocator.service.jobs import Jobs, NotFoundError
from gvm_api.progress import Progress
from gvm_runs.display.traits import policy_traits

_NOTHING = Excerpt(
    lines=(),
    is_whole=True,
    revision="",
    num_recorded=0,
    num_unreadable=0,
    plan_version=None,
    samples_version=None,
)


def run_routes(jobs: Jobs, record: RunRecord | None, bearer: Bearer) -> APIRouter:
    """The live page's routes. Without a run directory, a job only has its progress."""
    reader = _Reader(jobs, record)
    router = APIRouter()

    @router.get("/v1/jobs")
    def names(request: Request) -> JobList:
        """List the jobs that the token gives access to."""
        return JobList(jobs=tuple(bearer.accessible_jobs(reader.names(), request)))

    job_router = APIRouter(prefix="/v1/jobs/{job}/run", dependencies=[Depends(bearer)])

    @job_router.get("", response_model=RunView)
    def run(
        job: str,
        request: Request,
        after: Annotated[int, Query(ge=-1, description="Return only the lines after this iteration.")] = -1,
        revision: Annotated[
            str,
            Query(
                max_length=64,
                description="The `revision` of the previous response. If it is outdated, `after` is ignored.",
            ),
        ] = "",
    ) -> Response:
        """Read the run's state and its lines of `metrics.jsonl`, thinned out if there are many."""
        return json_answer(request, reader.view(job, after, revision).model_dump_json().encode())

    @job_router.get("/plan", response_model=PlanView)
    def plan(job: str, request: Request) -> Response:
        """Read the newest plan. With many prompts, only a selection of them is returned."""
        versioned = reader.record_of(job).plan()
        if versioned is None:
            raise NotFoundError(f"job {job!r} has no plan in its run directory yet; wait for its first iteration")
        return json_answer(request, versioned[1], version=versioned[0])

    @job_router.get("/samples", response_model=SamplesView)
    def samples(
        job: str,
        request: Request,
        iteration: Annotated[
            int | None, Query(ge=1, le=10**9, description="The iteration; the last one if unset.")
        ] = None,
    ) -> Response:
        """Read a selection of an iteration's samples."""
        versioned = reader.record_of(job).samples(iteration)
        if versioned is None and iteration is not None:
            raise NotFoundError(f"job {job!r} has no selection of samples for iteration {iteration}; try gvm samples")
        if versioned is None:
            raise NotFoundError(
                f"job {job!r} has no samples in its run directory; wait for its first iteration, or set "
                "storage.saveSamples: true"
            )
        return json_answer(request, versioned[1], version=versioned[0])

    @job_router.get("/evaluations", response_model=EvaluationsView)
    def evaluations(job: str, request: Request) -> Response:
        """Read the first and the last evaluation of each set that was evaluated at least twice."""
        versioned = reader.record_of(job).evaluations()
        if versioned is None:
            raise NotFoundError(f"job {job!r} has not been evaluated; wait, or set evaluation.datasets")
        return json_answer(request, versioned[1], version=versioned[0])

    router.include_router(job_router)
    return router


class _Reader:
    """Combines what the allocator knows about a job with its run directory."""

    def __init__(self, jobs: Jobs, record: RunRecord | None) -> None:
        self._jobs = jobs
        self._record = record

    def names(self) -> list[str]:
        """Registered jobs, and the one named in the run directory."""
        recorded = None if self._record is None else self._record.job
        return sorted({*self._jobs.names(), *([recorded] if recorded else [])})

    def record_of(self, job: str) -> RunRecord:
        """The job's record.

        Raises:
            NotFoundError: its run directory is elsewhere, or the job is unknown.
        """
        if self._record is None or not self._record.belongs_to(job):
            self._jobs.progress(job)
            raise NotFoundError(f"job {job!r} has its run directory elsewhere; ask the allocator that it runs with")
        return self._record

    def view(self, job: str, after: int, revision: str) -> RunView:
        """The run's state and records.

        Raises:
            NotFoundError: the job is unknown.
        """
        is_here = self._record is not None and self._record.belongs_to(job)
        if self._record is not None and self._record.job == job and job not in self._jobs.names():
            progress, age = Progress(phase="Starting"), None
        else:
            progress, age = self._jobs.progress(job), self._jobs.progress_age_seconds(job)
        excerpt = self._record.excerpt(after=after, revision=revision) if self._record and is_here else _NOTHING
        return RunView(
            job=job,
            facts=self._facts(job, is_here=is_here),
            progress=progress,
            progress_age_seconds=age,
            server_seconds=time.time(),
            revision=excerpt.revision,
            is_whole=excerpt.is_whole,
            num_recorded=excerpt.num_recorded,
            num_unreadable=excerpt.num_unreadable,
            lines=tuple(json.loads(line.text) for line in excerpt.lines),
            derived=tuple(line.derived for line in excerpt.lines),
            variance_text=excerpt.variance_text,
            decision_texts=excerpt.decision_texts,
            finding_texts=excerpt.finding_texts,
            evaluations_version=excerpt.evaluations_version,
            plan_version=excerpt.plan_version,
            samples_version=excerpt.samples_version,
        )

    def _facts(self, job: str, *, is_here: bool) -> RunFacts:
        """The job's settings, from the job file, or from the learner's registration if there is no job file."""
        facts = self._record.facts() if self._record is not None and is_here else RunFacts()
        allocation = self._jobs.allocation(job)
        if facts.policy is not None or allocation is None:
            return facts
        return RunFacts(
            policy=allocation.policy, traits=policy_traits(allocation), samples_per_prompt=allocation.samples_per_prompt
        )
