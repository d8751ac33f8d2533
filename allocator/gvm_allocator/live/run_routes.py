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
from gvm_runs.display.series import policy_traits

_POLL_SECONDS = 2.0
"""As in client.js."""


async def await_last_poll(app: FastAPI) -> None:
    """Before the server stops, give an open page the time to learn how the run has ended."""
    if time.monotonic() - getattr(app.state, "page_polled_at", -math.inf) < 2 * _POLL_SECONDS:
        await asyncio.sleep(1.5 * _POLL_SECONDS)


def run_routes(jobs: Jobs, record: RunRecord | None, bearer: Bearer) -> APIRouter:
    """The live page's routes. Without a run directory, a job only has its progress."""
    router = APIRouter(prefix="/v1/jobs", dependencies=[Depends(bearer)])

    def record_of(job: str) -> RunRecord:
        if record is None or not record.belongs_to(job):
            jobs.progress(job)  # raises if the job is unknown
            raise NotFoundError(f"job {job!r} has its run directory elsewhere; ask the allocator that it runs with")
        return record

    @router.get("")
    def names() -> JobList:
        """List the jobs that the token gives access to."""
        recorded = None if record is None else record.job
        return JobList(jobs=tuple(sorted({*jobs.store.names(), *([recorded] if recorded else [])})))

    @router.get("/{job}/run", response_model=RunView)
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
        if record is not None and record.belongs_to(job):
            view = record.completed(_view(jobs, record, job), after=after, revision=revision)
        else:
            view = _view(jobs, None, job)
        return json_answer(request, view.model_dump_json().encode())

    @router.get("/{job}/run/plan", response_model=PlanView)
    def plan(job: str, request: Request) -> Response:
        """Read the newest plan. With many prompts, only a selection of them is returned."""
        missing = f"job {job!r} has no plan in its run directory yet; wait for its first iteration"
        return _answer(request, record_of(job).plan(), missing)

    @router.get("/{job}/run/samples", response_model=SamplesView)
    def samples(
        job: str,
        request: Request,
        iteration: Annotated[
            int | None, Query(ge=1, le=10**9, description="The iteration; the last one if unset.")
        ] = None,
    ) -> Response:
        """Read a selection of an iteration's samples."""
        missing = "samples in its run directory; wait for its first iteration, or set storage.saveSamples: true"
        if iteration is not None:
            missing = f"selection of samples for iteration {iteration}; try gvm samples"
        return _answer(request, record_of(job).samples(iteration), f"job {job!r} has no {missing}")

    @router.get("/{job}/run/evaluations", response_model=EvaluationsView)
    def evaluations(job: str, request: Request) -> Response:
        """Read the first and the last evaluation of each set that was evaluated at least twice."""
        missing = f"job {job!r} has not been evaluated; wait, or set evaluation.datasets"
        return _answer(request, record_of(job).evaluations(), missing)

    return router


def _answer(request: Request, versioned: tuple[str, bytes] | None, missing: str) -> Response:
    if versioned is None:
        raise NotFoundError(missing)
    return json_answer(request, versioned[1], version=versioned[0])


def _view(jobs: Jobs, record: RunRecord | None, job: str) -> RunView:
    """What the allocator knows about a job, with the settings in its record. Raises NotFoundError if it is unknown."""
    if record is not None and record.job == job and job not in jobs.store.names():
        progress, age = Progress(phase="Starting"), None
    else:
        progress, age = jobs.progress(job), jobs.progress_age_seconds(job)
    return RunView(
        job=job,
        facts=(record and record.facts()) or _registered_facts(jobs, job),
        progress=progress,
        progress_age_seconds=age,
        phase=run_phase(progress, age, None, iteration=0, checkpoint=None, run=job),
        server_seconds=time.time(),
    )


def _registered_facts(jobs: Jobs, job: str) -> RunFacts:
    if (allocation := jobs.store.load_allocation(job)) is None:
        return RunFacts()
    return RunFacts(
        policy=allocation.policy, traits=policy_traits(allocation), samples_per_prompt=allocation.samples_per_prompt
    )
