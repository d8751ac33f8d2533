"""The live page's routes: jobs, iterations, last plan, samples and evaluations. GET only."""

import asyncio
import math
import time
from typing import Annotated

from fastapi import APIRouter, Depends, FastAPI, Query, Request, Response

from gvm_allocator.live.answers import json_answer
from gvm_allocator.live.run_phase import run_phase
from gvm_allocator.live.run_record import RunRecord
from gvm_allocator.live.views import EvaluationsView, JobList, PlanView, RunFacts, RunView, SamplesView
from gvm_allocator.service.bearer import Bearer
from gvm_allocator.service.jobs import Jobs, NotFoundError
from gvm_api.progress import Progress
from gvm_runs.display.traits import policy_traits

_POLL_SECONDS = 2.0
"""As in client.js."""


async def await_last_poll(app: FastAPI) -> None:
    """Before the server stops, give an open page the time to learn how the run has ended."""
    if time.monotonic() - getattr(app.state, "page_polled_at", -math.inf) < 2 * _POLL_SECONDS:
        await asyncio.sleep(1.5 * _POLL_SECONDS)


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
        request.app.state.page_polled_at = time.monotonic()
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
        view = RunView(
            job=job,
            facts=self._facts(job, is_here=is_here),
            progress=progress,
            progress_age_seconds=age,
            phase=run_phase(progress, age, None, iteration=0, checkpoint=None, run=job),
            server_seconds=time.time(),
        )
        return self._record.completed(view, after=after, revision=revision) if self._record and is_here else view

    def _facts(self, job: str, *, is_here: bool) -> RunFacts:
        """The job's settings, from the job file, or from the learner's registration if there is no job file."""
        facts = self._record.facts() if self._record is not None and is_here else RunFacts()
        allocation = self._jobs.allocation(job)
        if facts.policy is not None or allocation is None:
            return facts
        return RunFacts(
            policy=allocation.policy, traits=policy_traits(allocation), samples_per_prompt=allocation.samples_per_prompt
        )
