"""The allocator's HTTP routes. Each parses the request, calls `Jobs` and updates the metrics."""

import sqlite3
import time
from collections.abc import AsyncIterator, Callable, Coroutine
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Annotated, Any

from anyio import to_thread
from fastapi import APIRouter, FastAPI, Query, Request, Response
from fastapi.exceptions import RequestValidationError
from fastapi.responses import JSONResponse, PlainTextResponse
from fastapi.routing import APIRoute
from prometheus_client import CONTENT_TYPE_LATEST
from pydantic import BaseModel

from gvm_allocator.live.page import page_routes
from gvm_allocator.live.run_record import RunRecord
from gvm_allocator.live.run_routes import run_routes
from gvm_allocator.service.bearer import Bearer
from gvm_allocator.service.body_limit import BodyLimit, LimitedRequest
from gvm_allocator.service.challenges import CHALLENGE_HEADER, Challenges
from gvm_allocator.service.jobs import Jobs, NotFoundError, UnknownJobError
from gvm_allocator.service.ledger import ConflictError
from gvm_allocator.service.metrics import Metrics, RequestTimes
from gvm_allocator.service.store import FullError, Store
from gvm_api import wire
from gvm_api.base import Contract
from gvm_api.load import spec_error
from gvm_api.progress import NOT_REGISTERED, REASON_HEADER, Progress
from gvm_runs import hub_commits

_MOST_REQUESTS = 1000
"""Number of requests that are served at the same time. Further ones wait."""

_STATUSES = {NotFoundError: 404, ConflictError: 409, ValueError: 422, sqlite3.Error: 503, FullError: 507}

_SNAPSHOT = 32
"""A snapshot contains every prompt that was ever sampled, and a run whose snapshot is rejected cannot be resumed. With
the usual limit of 64 MiB, 32 times as much is enough for ten million prompts."""


def create_app(
    store: Store,
    token: str,
    *,
    page_token: str | None = None,
    run_dir: Path | None = None,
    namespace: str = "default",
    max_body_bytes: int = 64 * 2**20,
) -> FastAPI:
    """The application.

    Args:
        store: the database of jobs; the caller closes it.
        token: the bearer token of the run.
        page_token: a further token that only reads.
        run_dir: the run directory shown on the live page. Without one, the page only shows progress.
        namespace: value of the metrics' namespace label.
        max_body_bytes: larger request bodies are rejected with 413. Snapshots may be `_SNAPSHOT` times as large.

    Raises:
        ValueError: the token is empty.
    """
    challenges = Challenges()
    bearer = Bearer(token, challenges, page_token)
    # A body without a content type is accepted as JSON. Forms on other sites cannot send the token.
    app = FastAPI(
        title="GVM allocator", version="1", redirect_slashes=False, strict_content_type=False, lifespan=_many_threads
    )
    jobs, metrics = Jobs(store), Metrics(namespace)
    for job in store.names():  # from before a restart: their learners do not register again
        metrics.register_job(job)
        metrics.set_known_prompts(job, jobs.num_known(job))
    app.add_middleware(
        BodyLimit, max_bytes=lambda path: max_body_bytes * (_SNAPSHOT if path.endswith("/snapshot") else 1)
    )
    app.add_middleware(RequestTimes, metrics=metrics)  # outermost, to measure rejected requests too
    app.include_router(_job_routes(jobs, metrics, bearer))
    app.include_router(run_routes(jobs, None if run_dir is None else RunRecord(run_dir), bearer))
    app.include_router(_for_servers(run_dir, bearer))
    app.include_router(_probes(store, metrics, challenges))
    app.include_router(page_routes())
    app.add_exception_handler(RequestValidationError, _invalid)
    for error, status in _STATUSES.items():
        app.add_exception_handler(error, _refusal(status))
    return app


@asynccontextmanager
async def _many_threads(app: FastAPI) -> AsyncIterator[None]:  # noqa: ARG001 (the interface)
    """Raise the thread limit, so that changes waiting for the lock leave enough threads for the page and the probes."""
    to_thread.current_default_thread_limiter().total_tokens = _MOST_REQUESTS
    yield


def _guarded_route_class(bearer: Bearer) -> type[APIRoute]:
    """Routes that check the token before they read the body. A dependency would check it afterwards."""

    class GuardedRoute(APIRoute):
        def get_route_handler(self) -> Callable[[Request], Coroutine[Any, Any, Response]]:
            handle = super().get_route_handler()

            async def check_first(request: Request) -> Response:
                bearer(request)
                return await handle(LimitedRequest(request.scope, request.receive))

            return check_first

    return GuardedRoute


def _job_routes(jobs: Jobs, metrics: Metrics, bearer: Bearer) -> APIRouter:
    router = APIRouter(prefix="/v1/jobs/{job}", route_class=_guarded_route_class(bearer))

    @router.put("")
    def register(job: str, body: wire.RegisterJob) -> wire.RegisterJob:
        """Register a job, or change its settings. Earlier results are kept."""
        jobs.register(job, body.allocation, body.family)
        metrics.register_job(job)
        return body

    @router.delete("", status_code=204)
    def forget(job: str) -> None:
        """Delete a job with all its results. This succeeds even if the job does not exist."""
        jobs.forget(job)

    @router.post("/observations", response_model=wire.ObserveResponse)
    def observe(job: str, body: wire.ObserveRequest) -> Response:
        """Report the results of samples, from which the allocator updates its estimates."""
        answer = jobs.observe(job, body)
        if not answer.is_repeat:
            metrics.count_observation(job, body)
            metrics.set_known_prompts(job, jobs.num_known(job))
        return _json(answer)

    @router.post("/plans", response_model=wire.Plan)
    def plan(job: str, body: wire.PlanRequest) -> Response:
        """Divide a budget of samples among prompts, for the second of two stages."""
        started = time.perf_counter()
        new_plan, is_repeat = jobs.plan(job, body)
        if not is_repeat:
            metrics.count_plan(job, new_plan, time.perf_counter() - started)
        return _json(new_plan)

    @router.post("/rules", response_model=wire.Rules)
    def rules(job: str, body: wire.RulesRequest) -> Response:
        """Get the number of samples for each of an iteration's prompts, before sampling them."""
        started = time.perf_counter()
        new_rules, is_repeat = jobs.rules(job, body)
        if not is_repeat:
            metrics.count_rules(job, new_rules, time.perf_counter() - started)
        return _json(new_rules)

    @router.get("/plans/{iteration}/{block}", response_model=wire.Plan)
    def read_plan(job: str, iteration: int, block: int) -> Response:
        """Read the newest plan for a block of prompts again."""
        return _json(jobs.read_plan(job, iteration, block))

    @router.get("/posterior")
    def posterior(
        job: str,
        ids: Annotated[list[str] | None, Query(description="A prompt's ID; repeat it for each prompt.")] = None,
        limit: Annotated[int, Query(ge=1, description="The largest number of prompts to return.")] = 1000,
    ) -> list[wire.PromptPosterior]:
        """Read the estimates for the given prompts, or for all prompts up to the limit."""
        return jobs.posterior(job, ids, limit)

    @router.post("/posterior", response_model=wire.PosteriorResponse)
    def known(job: str, body: wire.PosteriorRequest) -> Response:
        """Read the estimates for those of the given prompts that have been visited."""
        return _json(wire.PosteriorResponse(prompts=tuple(jobs.known(job, body.prompt_ids))))

    @router.get("/ledger")
    def ledger(job: str) -> wire.LedgerTotals:
        """Read the job's totals of samples, tokens and budget."""
        return jobs.totals(job)

    @router.get("/snapshot", response_model=wire.Snapshot)
    def snapshot(job: str) -> Response:
        """Read the job's complete state, to store it in a checkpoint."""
        return _json(jobs.snapshot(job))

    @router.put("/snapshot", status_code=204)
    def restore(job: str, body: wire.Snapshot) -> None:
        """Replace the job's state by a snapshot. Requests made since the snapshot may then be repeated."""
        jobs.restore(job, body)
        metrics.set_known_prompts(job, jobs.num_known(job))

    @router.get("/progress")
    def progress(job: str) -> Progress:
        """Read the learner's latest report of its progress."""
        return jobs.progress(job)

    @router.put("/progress")
    def report_progress(job: str, body: Progress) -> Progress:
        """Report the learner's progress."""
        jobs.report_progress(job, body)
        return body

    return router


def _for_servers(run_dir: Path | None, bearer: Bearer) -> APIRouter:
    router = APIRouter()

    @router.get(hub_commits.ROUTE)
    def commits(request: Request) -> hub_commits.HubCommits:
        """Read the commits at which the run took its model from the hub. A server asks before it downloads that."""
        bearer(request)
        return hub_commits.HubCommits(commits=hub_commits.recorded_commits(run_dir) if run_dir else {})

    return router


def _probes(store: Store, metrics: Metrics, challenges: Challenges) -> APIRouter:
    router = APIRouter()

    @router.get("/healthz")
    async def healthz() -> PlainTextResponse:
        """Check that the process responds."""
        return PlainTextResponse("ok", headers={CHALLENGE_HEADER: challenges.current()})

    @router.get("/readyz")
    def readyz() -> PlainTextResponse:
        """Check that the database responds."""
        store.ping()
        return PlainTextResponse("ok")

    @router.get("/metrics")
    def exposition() -> Response:
        """Read the metrics in Prometheus' text format."""
        return Response(metrics.render(), media_type=CONTENT_TYPE_LATEST)

    return router


def _json(answer: Contract) -> Response:
    # Serialised by the model, because a variance can be infinite, which the framework's JSON rejects.
    return Response(answer.model_dump_json(), media_type="application/json")


def _refusal(status: int) -> Callable[[Request, Exception], JSONResponse]:
    def respond(request: Request, error: Exception) -> JSONResponse:  # noqa: ARG001 (the interface)
        headers = {REASON_HEADER: NOT_REGISTERED} if isinstance(error, UnknownJobError) else None
        return JSONResponse({"detail": str(error)}, status_code=status, headers=headers)

    return respond


def _invalid(request: Request, error: Exception) -> JSONResponse:
    """The first validation error as one line, with the field, its value and how to fix it."""
    assert isinstance(error, RequestValidationError)
    first = dict(error.errors()[0])
    if first["type"] == "json_invalid":
        return JSONResponse({"detail": f"body: is not JSON ({first['ctx']['error']}); send an object"}, 422)
    if first["loc"][0] == "body":
        first["loc"] = first["loc"][1:] or ("body",)
    kinds = request.scope["endpoint"].__annotations__.values()
    model = next((k for k in kinds if isinstance(k, type) and issubclass(k, Contract)), BaseModel)
    return JSONResponse({"detail": str(spec_error(model, first))}, 422)
