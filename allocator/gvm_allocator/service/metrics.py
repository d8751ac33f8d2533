"""The allocator's Prometheus metrics, with the names in `gvm_metrics.catalogue`.

The routes make sure that a repeated request is not counted again. The learner exports the metrics of the run, including
how samples were divided between stages.
"""

import time
from typing import get_args

from starlette.types import ASGIApp, Message, Receive, Scope, Send

from gvm_api.wire import ObserveRequest, Plan, Rules
from gvm_metrics.allocator import ALLOCATOR
from gvm_metrics.registry import Registry

_METHODS = frozenset({"GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS"})


class Metrics:
    """The metrics of all jobs that this process serves."""

    def __init__(self, namespace: str) -> None:
        self._namespace = namespace
        self._registry = Registry(ALLOCATOR)

    def render(self) -> bytes:
        """The exposition text."""
        return self._registry.render()

    def register_job(self, job: str) -> None:
        """Create all counters at 0, because a rate over a counter that first appears at 512 would miss the 512."""
        for stage in get_args(ObserveRequest.model_fields["stage"].annotation):
            self._registry.add("gvm_ledger_samples_total", 0, self._namespace, job, stage)
        for counter in ("budget_samples", "floor_hits", "cap_hits"):
            self._registry.add(f"gvm_allocation_{counter}_total", 0, self._namespace, job)
        self._registry.observe("gvm_plan_seconds", [], self._namespace, job)

    def count_observation(self, job: str, request: ObserveRequest) -> None:
        """Count a new observation."""
        num_samples = sum(outcome.num_samples for outcome in request.outcomes)
        self._registry.add("gvm_ledger_samples_total", num_samples, self._namespace, job, request.stage)

    def set_known_prompts(self, job: str, num_prompts: int) -> None:
        """Set the number of prompts with estimates."""
        self._registry.set("gvm_allocation_known_prompts", num_prompts, self._namespace, job)

    def count_plan(self, job: str, plan: Plan, seconds: float) -> None:
        """Count a new plan that took `seconds`."""
        registry, labels = self._registry, (self._namespace, job)
        registry.add("gvm_allocation_budget_samples_total", sum(plan.sample_sizes), *labels)
        registry.add("gvm_allocation_floor_hits_total", plan.num_at_floor, *labels)
        registry.add("gvm_allocation_cap_hits_total", plan.num_at_cap, *labels)
        registry.observe("gvm_plan_seconds", [seconds], *labels)

    def count_rules(self, job: str, rules: Rules, seconds: float) -> None:
        """Count an iteration's rules, which took `seconds`."""
        registry, labels = self._registry, (self._namespace, job)
        registry.add("gvm_allocation_budget_samples_total", sum(rules.first_rounds), *labels)
        registry.observe("gvm_plan_seconds", [seconds], *labels)

    def count_request(self, method: str, route: str, code: int, seconds: float) -> None:
        """Count a request that was answered with `code` after `seconds`."""
        self._registry.observe("gvm_allocator_request_seconds", [seconds], self._namespace, method, route, str(code))


class RequestTimes:
    """ASGI middleware that counts a request when its response is complete, or when it has failed.

    Labels are bounded: unknown routes and unusual methods are `other`.
    """

    def __init__(self, app: ASGIApp, metrics: Metrics) -> None:
        self._app = app
        self._metrics = metrics

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Serve one connection."""
        if scope["type"] != "http":
            await self._app(scope, receive, send)
            return
        started, code = time.perf_counter(), 500  # if the request fails before the response starts

        async def note(message: Message) -> None:
            nonlocal code
            if message["type"] == "http.response.start":
                code = message["status"]
            await send(message)

        try:
            await self._app(scope, receive, note)
        finally:
            method = scope["method"] if scope["method"] in _METHODS else "other"
            route = getattr(scope.get("route"), "path", "other")  # as declared, such as /v1/jobs/{job}/plans
            self._metrics.count_request(method, route, code, time.perf_counter() - started)
