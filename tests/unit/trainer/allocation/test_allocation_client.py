"""The learner's side of the allocator: retries against a small app that fails, every call against the real one.

Pure parts besides: sizes of pilots, what is left for the second stage, what an iteration observes.
"""

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import replace
from pathlib import Path
from typing import Any

import httpx2
import pytest
from drawn_samples import rollout_of
from fastapi import FastAPI, Request, Response

from gvm_allocator.app import create_app
from gvm_allocator.service.store import Store
from gvm_api import wire
from gvm_api.progress import Progress
from gvm_api.spec import AllocationSpec
from gvm_runs.disk.storage import StorageError
from gvm_tasks.datatypes.samples import Group, Outcome, Prompt, Rollout, SequenceScore, Stage
from gvm_trainer.allocation.client import AllocatorClient, AllocatorError
from gvm_trainer.method.schedules.base import outcomes
from gvm_trainer.method.schedules.sequential import groups_with_rules
from gvm_trainer.method.schedules.two_stage.pilot import main_budget, pilot_sizes
from gvm_trainer.method.schedules.two_stage.schedule import groups_with_plan

PROMPTS = [Prompt(id=name, text="", token_ids=(1,), answer="") for name in ("a", "b", "c")]
OBSERVATION = wire.ObserveRequest(
    iteration=1,
    key="pilot",
    stage="pilot",
    policy_version=0,
    outcomes=(wire.PromptOutcome(id="a", num_samples=4, num_accepted=2, num_tokens=40, grad_norms=(3.0, 5.0)),),
)


class FlakyAllocator:
    """Counts observations by (iteration, block, key) as the allocator does, and fails as it is told to.

    `failures` are taken one per request: a status to answer, "refuse", "silence" and "cut" for no answer, the last
    after the request was counted.
    """

    def __init__(self, *failures: int | str) -> None:
        self.failures = list(failures)
        self.counted: set[tuple[int, int, str]] = set()
        self.requests: list[tuple[str, str, str]] = []
        self.bodies: list[bytes] = []
        self.app = FastAPI()
        self.app.add_api_route("/{path:path}", self.answer, methods=["GET", "PUT", "POST", "DELETE"])

    async def answer(self, request: Request) -> Response:
        self.requests.append((request.method, request.url.path, request.headers["authorization"]))
        self.bodies.append(await request.body())
        failure = self.failures.pop(0) if self.failures else None
        if isinstance(failure, int):
            return Response(f"told to answer {failure}", status_code=failure)
        if failure == "silence":
            raise httpx2.ReadTimeout("")
        if failure == "page":
            return Response("<html>please log in</html>", media_type="text/html")
        if failure == "refuse":
            raise httpx2.ConnectError("connection refused")
        body = wire.ObserveRequest.model_validate_json(await request.body())
        identity = (body.iteration, body.block, body.key)
        is_repeat = identity in self.counted
        self.counted.add(identity)
        if failure == "cut":
            raise httpx2.ReadError("connection reset")
        content = wire.ObserveResponse(is_repeat=is_repeat, num_samples=4 * len(self.counted)).model_dump_json()
        return Response(content, media_type="application/json")


def with_client[T](app: FastAPI, use: Callable[[AllocatorClient], Awaitable[T]], **settings: Any) -> T:
    async def run() -> T:
        client = AllocatorClient(
            "http://allocator:8001",
            job="job-1",
            token="secret",
            timeout_seconds=5.0,
            first_wait_seconds=0.001,
            transport=httpx2.ASGITransport(app),
            **settings,
        )
        async with client:
            return await use(client)

    return asyncio.run(run())


def observe(client: AllocatorClient) -> Awaitable[wire.ObserveResponse]:
    return client.observe(OBSERVATION)


@pytest.mark.parametrize("failures", [(500,), (503, 502, 504), (429,), ("refuse",), ("refuse", 503, 429, "refuse")])
def test_a_request_is_sent_again_until_it_is_answered(failures: tuple[int | str, ...]) -> None:
    allocator = FlakyAllocator(*failures)
    answer = with_client(allocator.app, observe, attempts=len(failures) + 1)
    assert answer == wire.ObserveResponse(is_repeat=False, num_samples=4)
    expected = ("POST", "/v1/jobs/job-1/observations", "Bearer secret")
    assert allocator.requests == [expected] * (len(failures) + 1)


def test_unset_fields_are_omitted_for_older_allocators() -> None:
    allocator = FlakyAllocator()
    with_client(allocator.app, lambda client: client.observe(OBSERVATION))
    (body,) = allocator.bodies
    assert OBSERVATION.outcomes[0].predicted_rate is None
    assert b"predictedRate" not in body


def test_an_observation_whose_answer_was_lost_counts_once() -> None:
    allocator = FlakyAllocator("cut", "cut")
    answer = with_client(allocator.app, observe)
    assert answer == wire.ObserveResponse(is_repeat=True, num_samples=4)
    assert len(allocator.requests) == 3


@pytest.mark.parametrize(
    ("failure", "cause"),
    [
        (503, "status 503: told to answer 503"),
        ("refuse", "ConnectError connection refused"),
        ("silence", r"no answer within 5 s \(ReadTimeout\)"),
        ("page", "the answer is not JSON: <html>please log in"),
    ],
)
def test_client_gives_up_after_its_attempts_and_reports_the_cause(failure: int | str, cause: str) -> None:
    allocator = FlakyAllocator(*[failure] * 9)
    message = rf"POST http://allocator:8001/v1/jobs/job-1/observations failed 3 times; last: {cause}"
    with pytest.raises(AllocatorError, match=message):
        with_client(allocator.app, observe, attempts=3)
    assert len(allocator.requests) == 3


def test_an_allocator_that_starts_late_is_waited_for_and_named_if_it_never_does() -> None:
    codes = [503, 503, 200]
    app = FastAPI()

    @app.get("/readyz")
    def readyz() -> Response:
        return Response(status_code=codes.pop(0) if codes else 503)

    with_client(app, lambda client: client.wait_until_ready(60))
    assert codes == []
    with pytest.raises(AllocatorError, match=r"not ready after 0\.3 s: allocator http://allocator:8001: .*503"):
        with_client(app, lambda client: client.wait_until_ready(0.3))


def test_snapshot_requests_get_ten_times_the_timeout() -> None:
    limits = {}

    def answer(request: httpx2.Request) -> httpx2.Response:
        limits[request.method, request.url.path.rpartition("/")[2]] = request.extensions["timeout"]["read"]
        return httpx2.Response(200, json={"allocation": {}, "state": {}})

    async def run() -> None:
        transport = httpx2.MockTransport(answer)
        url, job = "http://allocator:8001", "job-1"
        async with AllocatorClient(url, job=job, token="t", timeout_seconds=5.0, transport=transport) as client:
            await client.restore(await client.snapshot())
            await client.forget()

    asyncio.run(run())
    assert limits == {("GET", "snapshot"): 50.0, ("PUT", "snapshot"): 50.0, ("DELETE", "job-1"): 5.0}


@pytest.mark.parametrize("status", [307, 400, 401, 404, 409, 413, 422])
def test_a_refusal_is_final_and_names_address_status_and_detail(status: int) -> None:
    allocator = FlakyAllocator(status)
    message = rf"^POST http://allocator:8001/v1/jobs/job-1/observations was refused, {status}: told to answer {status}$"
    with pytest.raises(AllocatorError, match=message):
        with_client(allocator.app, observe)
    assert len(allocator.requests) == 1


def test_by_default_a_restart_of_some_minutes_is_waited_for(monkeypatch: pytest.MonkeyPatch) -> None:
    waits = []

    async def note_wait(seconds: float) -> None:
        waits.append(seconds)

    async def run() -> None:
        down = httpx2.MockTransport(lambda _: httpx2.Response(503))
        async with AllocatorClient("http://allocator", job="j", token="t", timeout_seconds=5, transport=down) as client:
            await observe(client)

    monkeypatch.setattr(asyncio, "sleep", note_wait)
    with pytest.raises(AllocatorError, match=r"failed \d+ times"):
        asyncio.run(run())
    assert 300 < sum(waits) < 600, "Kubernetes takes five minutes to replace the pod of a lost node"
    assert (waits[:3], max(waits)) == ([0.25, 0.5, 1.0], 15.0)


@pytest.fixture
def real_app(tmp_path: Path) -> Any:
    store = Store(tmp_path / "allocator.db")
    yield create_app(store, "secret")
    store.close()


def plan_request(**changes: Any) -> wire.PlanRequest:
    content = {"iteration": 1, "key": "plan", "policy_version": 0, "prompt_ids": ("a", "b"), "budget": 12}
    return wire.PlanRequest.model_validate(content | changes)


PAPER = AllocationSpec(policy="gvm_paper")


def test_a_whole_iteration_with_the_real_allocator(real_app: FastAPI) -> None:
    async def iteration(client: AllocatorClient) -> None:
        await client.forget()  # nothing there yet, which is no error
        await client.register(PAPER, "raft")
        assert await client.posterior(["a", "b"]) == {}
        assert await client.observe(OBSERVATION) == wire.ObserveResponse(is_repeat=False, num_samples=4)
        assert await client.observe(OBSERVATION) == wire.ObserveResponse(is_repeat=True, num_samples=4)
        plan = await client.plan(plan_request())
        assert plan.prompt_ids == ("a", "b")
        assert sum(plan.sample_sizes) == 12
        assert await client.plan(plan_request()) == plan
        known = await client.posterior(["b", "a", "never-seen"])
        assert list(known) == ["a"]
        assert (known["a"].accepted, known["a"].rejected, known["a"].num_visits) == (2.0, 2.0, 1)
        await client.progress(Progress(phase="Running", iteration=1, max_iterations=9))

    with_client(real_app, iteration)


def test_a_restored_snapshot_forgets_what_came_after_it(real_app: FastAPI) -> None:
    async def resume(client: AllocatorClient) -> None:
        await client.register(PAPER, "raft")
        before = await client.snapshot()
        await client.observe(OBSERVATION)
        after = await client.snapshot()
        assert after != before
        await client.restore(wire.Snapshot.model_validate_json(before.model_dump_json()))
        assert await client.snapshot() == before
        assert await client.observe(OBSERVATION) == wire.ObserveResponse(is_repeat=False, num_samples=4)
        assert await client.snapshot() == after

    with_client(real_app, resume)


def test_a_forgotten_job_can_be_registered_and_counted_anew(real_app: FastAPI) -> None:
    async def again(client: AllocatorClient) -> None:
        for _ in range(2):
            await client.forget()
            await client.register(PAPER, "raft")
            assert await client.observe(OBSERVATION) == wire.ObserveResponse(is_repeat=False, num_samples=4)
        await client.forget()
        with pytest.raises(AllocatorError, match=r"snapshot was refused, 404: .*job 'job-1' is not registered"):
            await client.snapshot()

    with_client(real_app, again)


def test_rules_from_the_real_allocator(real_app: FastAPI) -> None:
    async def ask(client: AllocatorClient) -> None:
        await client.register(AllocationSpec(policy="gvm_auto", samples_per_prompt=1.0, max_samples=8), "raft")
        request = wire.RulesRequest(
            iteration=1, key="rules", policy_version=0, prompt_ids=tuple("abcdefgh"), budget=8.0, seed=1
        )
        rules = await client.rules(request)
        assert rules.prompt_ids == tuple("abcdefgh")
        assert await client.rules(request) == rules
        groups = groups_with_rules([replace(PROMPTS[0], id=name) for name in "abcdefgh"], rules)
        assert [(g.accept_rate, g.chance) for g in groups] == list(zip(rules.accept_rates, rules.chances, strict=True))
        with pytest.raises(AllocatorError, match="ask for rules"):
            await client.plan(plan_request())

    with_client(real_app, ask)


def test_a_plan_that_cannot_be_made_says_why(real_app: FastAPI) -> None:
    async def plan_too_little(client: AllocatorClient) -> None:
        await client.register(PAPER, "raft")
        await client.plan(plan_request(budget=1))

    with pytest.raises(AllocatorError, match=r"/plans was refused, 422: .*budget"):
        with_client(real_app, plan_too_little)


def test_a_wrong_token_is_refused_at_once(tmp_path: Path) -> None:
    store = Store(tmp_path / "allocator.db")
    with pytest.raises(AllocatorError, match=r"refused, 401: .*bearer token"):
        with_client(
            create_app(store, "another"), lambda client: client.register(AllocationSpec(policy="gvm_auto"), "raft")
        )
    store.close()


def test_a_full_disk_of_the_allocator_ends_the_run_at_once(tmp_path: Path) -> None:
    store = Store(tmp_path / "allocator.db")
    store._db.execute("PRAGMA max_page_count = 1")  # to SQLite, this is a full disk
    many = tuple(OBSERVATION.outcomes[0].model_copy(update={"id": f"prompt {n}"}) for n in range(1000))

    async def observe_many(client: AllocatorClient) -> None:
        await client.register(PAPER, "raft")
        await client.observe(OBSERVATION.model_copy(update={"outcomes": many}))

    with pytest.raises(
        StorageError, match=r"allocator\.db cannot be written: the disk is full\. Free some space"
    ) as full:
        with_client(create_app(store, "secret"), observe_many)
    assert full.value.is_lasting
    store.close()


def posterior(prompt_id: str) -> wire.PromptPosterior:
    return wire.PromptPosterior(
        id=prompt_id,
        accepted=1.0,
        rejected=1.0,
        grad_norm=2.0,
        mean_tokens=30.0,
        num_visits=1,
        last_policy_version=0,
    )


@pytest.mark.parametrize(
    ("settings", "pilots", "left"),
    [
        ({"policy": "gvm_paper"}, [4, 0, 4], 3 * 8 - 8),
        ({"policy": "gvm_paper", "revisit_pilot_samples": 2}, [4, 2, 4], 3 * 8 - 10),
        ({"policy": "gvm_paper", "pilot_samples": 0}, [0, 0, 0], 3 * 8),
        ({"policy": "gvm_paper", "parity": "reference"}, [4, 4, 4], 3 * 8),
    ],
)
def test_pilot_sizes_and_the_remaining_main_budget(settings: dict[str, Any], pilots: list[int], left: int) -> None:
    spec = AllocationSpec.model_validate(settings)
    sizes = pilot_sizes([p.id for p in PROMPTS], {"b": posterior("b"), "elsewhere": posterior("elsewhere")}, spec)
    assert sizes == pilots
    assert main_budget(sizes, spec) == left


def test_plan_is_matched_to_prompts_by_id() -> None:
    plan = wire.Plan(
        policy="gvm_auto",
        prompt_ids=("c", "a", "b"),
        sample_sizes=(3, 1, 2),
        accept_rates=(0.3, 0.1, 0.2),
        grad_norms=(30.0, 10.0, 20.0),
        num_observed=(0, 0, 0),
        predicted_variance=1.0,
        predicted_variance_uniform=1.0,
        num_at_floor=0,
        num_at_cap=0,
    )
    planned_groups = groups_with_plan([Group(prompt=p) for p in PROMPTS], plan)
    assert [(g.prompt.id, g.accept_rate, g.grad_norm, g.planned_size) for g in planned_groups] == [
        ("a", 0.1, 10.0, 1),
        ("b", 0.2, 20.0, 2),
        ("c", 0.3, 30.0, 3),
    ]


def sample(
    prompt_id: str, stage: Stage, index: int, outcome: Outcome, num_tokens: int, norm: float | None = None
) -> Rollout:
    rollout = rollout_of(outcome, prompt_id, index, token_ids=(5,) * num_tokens, stage=stage)
    return rollout if norm is None else replace(rollout, score=SequenceScore(rollout.logprobs, grad_norm=norm))


SAMPLES = {
    "a": [
        sample("a", "pilot", 0, "accepted", 3, norm=2.0),
        sample("a", "pilot", 1, "accepted", 4, norm=3.0),
        sample("a", "pilot", 2, "rejected", 5, norm=99.0),
        sample("a", "pilot", 3, "timeout", 6),
        sample("a", "main", 0, "accepted", 7, norm=4.0),
    ],
    "b": [sample("b", "main", 0, "error", 8, norm=99.0)],
    "c": [],
}
GROUPS = [Group(prompt=p, rollouts=tuple(SAMPLES[p.id])) for p in PROMPTS]


def test_group_counts_its_samples_by_outcome_and_stage() -> None:
    counts = [(len(g.rollouts), g.num_judged, g.num_accepted, g.size("pilot"), g.size("main")) for g in GROUPS]
    assert counts == [(5, 4, 3, 4, 1), (1, 0, 0, 0, 1), (0, 0, 0, 0, 0)]


def test_a_stages_outcomes_count_every_sample_once() -> None:
    assert outcomes(GROUPS, "pilot") == (
        wire.PromptOutcome(id="a", num_samples=4, num_accepted=2, num_unjudged=1, num_tokens=18, grad_norms=(2.0, 3.0)),
    )
    assert outcomes(GROUPS, "main") == (
        wire.PromptOutcome(id="a", num_samples=1, num_accepted=1, num_tokens=7, grad_norms=(4.0,)),
        wire.PromptOutcome(id="b", num_samples=1, num_accepted=0, num_unjudged=1, num_tokens=8),
    )


def test_outcomes_include_the_predicted_rate() -> None:
    predicted = [replace(group, predicted_rate=rate) for group, rate in zip(GROUPS, (0.25, 0.5, 0.75), strict=True)]
    assert [(o.id, o.predicted_rate) for o in outcomes(predicted, "main")] == [("a", 0.25), ("b", 0.5)]


def test_samples_without_a_norm_are_still_counted() -> None:
    unscored = SequenceScore(logprobs=(-1.0,), grad_norm=None)  # logprobs only
    samples = tuple(replace(s, score=score) for s, score in zip(SAMPLES["a"][:2], (unscored, None), strict=True))
    (prompt_outcome,) = outcomes([Group(prompt=PROMPTS[0], rollouts=(*samples, SAMPLES["a"][1]))], "pilot")
    assert (prompt_outcome.num_accepted, prompt_outcome.grad_norms) == (3, (3.0,))
