"""Both schedules with hand-written servers, verifier, allocator and engine: what each is asked, and the result."""

import asyncio
import math
from collections.abc import AsyncIterator, Callable, Sequence
from concurrent.futures import Future
from contextlib import asynccontextmanager, nullcontext
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast

import numpy as np
import pytest
from drawn_samples import Names, completion_of, named, plain, single_turn

from gvm_api import wire
from gvm_api.cost import GPU_LIKE
from gvm_api.spec import JobSpec
from gvm_tasks.datatypes.completion import Completion, SampleRequest
from gvm_tasks.datatypes.samples import Group, PlanFigures, SampledBatch, SequenceScore, TokenSequence
from gvm_tasks.rewards import Verdict
from gvm_tasks.rollout_logs import key_of
from gvm_trainer.allocation.client import AllocatorClient
from gvm_trainer.allocation.known_rates import KnownRates
from gvm_trainer.engine.collective import Collective
from gvm_trainer.factory.training import build_estimator, build_schedule
from gvm_trainer.method.schedules.base import Schedule
from gvm_trainer.records.reporter import Reporter
from gvm_trainer.rollouts.client import RolloutClient
from gvm_trainer.rollouts.messages import SamplingParams

PROMPTS = [named(name) for name in ("a", "b", "c")]


class Servers:
    """Sample i has i + 1 tokens. Stands for client and stream."""

    training = SamplingParams(max_tokens=8)

    @asynccontextmanager
    async def stream(self, params: SamplingParams | None = None) -> AsyncIterator[Servers]:
        assert params is None
        self.names = Names()
        yield self

    async def draw(self, request: SampleRequest, *, is_urgent: bool) -> Completion:
        _, index = self.names.of(request)
        return completion_of(request, (index,) * (index + 1), policy_version=4)


class EvenVerifier:
    """Accepts samples 0 and 2 of a and b, and nothing of c."""

    def submit(self, text: str, answer: str) -> Future[Verdict]:
        is_accepted = text[0] != "c" and int(text[1:]) % 2 == 0
        future: Future[Verdict] = Future()
        future.set_result(Verdict(reward=float(is_accepted), outcome="accepted" if is_accepted else "rejected"))
        return future


class Allocator:
    """Knows prompt b from earlier, and gives 1, 3 and 2 second-stage samples; by rules, three, none and five."""

    def __init__(self) -> None:
        self.ruled: list[wire.RulesRequest] = []
        self.observed: list[wire.ObserveRequest] = []
        self.asked: list[wire.PlanRequest] = []

    async def posterior(self, ids: Sequence[str]) -> dict[str, wire.PromptPosterior]:
        known = wire.PromptPosterior(
            id="b",
            accepted=1.0,
            rejected=1.0,
            grad_norm=None,
            mean_tokens=None,
            num_visits=1,
            last_policy_version=3,
        )
        return {"b": known}

    async def observe(self, request: wire.ObserveRequest) -> None:
        self.observed.append(request)

    async def plan(self, request: wire.PlanRequest) -> wire.Plan:
        self.asked.append(request)
        return wire.Plan(
            policy="gvm_auto",
            prompt_ids=request.prompt_ids,
            sample_sizes=(1, 3, 2),
            accept_rates=(0.5, 0.6, 0.1),
            grad_norms=(1.0, 2.0, 3.0),
            num_observed=(2, 2, 2),
            predicted_variance=1.0,
            predicted_variance_uniform=1.0,
            num_at_floor=1,
            num_at_cap=0,
        )

    async def rules(self, request: wire.RulesRequest) -> wire.Rules:
        self.ruled.append(request)
        return wire.Rules(
            policy="gvm_auto",
            prompt_ids=request.prompt_ids,
            first_rounds=(3, 0, 5),
            accept_rates=(0.5, 0.6, 0.1),
            num_observed=(2, 2, 2),
            num_explored=1,
        )


class Engine:
    """A response's norm is its length, every logprob −2."""

    def __init__(self) -> None:
        self.num_scored: list[int] = []
        self.num_seen: list[int] = []

    def prompt_features(self, prompts: Sequence[tuple[int, ...]]) -> np.ndarray:
        self.num_seen.append(len(prompts))
        return np.array([[float(number), 1.0] for number in range(len(prompts))])

    def score(
        self, sequences: Sequence[TokenSequence], coefficients: np.ndarray | None, with_norms: bool
    ) -> tuple[list[SequenceScore], list[float]]:
        self.num_scored.append(len(sequences))
        lengths = [len(s.response_token_ids) for s in sequences]
        scores = [
            SequenceScore(logprobs=(-2.0,) * length, grad_norm=float(length) if with_norms else None)
            for length in lengths
        ]
        return scores, [1.0, 2.0, 3.0, 4.0] if coefficients is not None else []


class Listener:
    """Stands for the reporter."""

    def __init__(self) -> None:
        self.planned_groups: list[Group] = []

    def timed(self, stage: str, *, shown_as: str = "") -> nullcontext[None]:
        return nullcontext()

    def fraction(self, stage: str, fraction: float) -> None: ...

    async def record_plan(self, iteration: int, plan: PlanFigures, groups: list[Group]) -> None:
        self.planned_groups = groups


TWO_STAGES = {"policy": "gvm_paper", "samplesPerPrompt": 4, "pilotSamples": 3}


def run(allocation: dict[str, Any] = TWO_STAGES, **algorithm: Any) -> tuple[SampledBatch, Allocator, Engine, Listener]:
    schedule, allocator, engine, listener = schedule_of(allocation, **algorithm)
    return iterate(schedule, 5), allocator, engine, listener


def iterate(schedule: Schedule, iteration: int) -> SampledBatch:
    async def steps() -> SampledBatch:
        plan = await schedule.plan(PROMPTS, iteration=iteration, policy_version=iteration - 1)
        with schedule.reporter.timed("main"):
            batch = await schedule.sample(plan)
        return await schedule.finish(batch)

    return asyncio.run(steps())


def schedule_of(allocation: dict[str, Any], **algorithm: Any) -> tuple[Schedule, Allocator, Engine, Listener]:
    spec = JobSpec.model_validate(
        {
            "model": {"path": "policy"},
            "dataset": {"path": "train.jsonl"},
            "algorithm": {"name": "raftpp", "promptsPerIteration": 3, "updatesPerIteration": 1, **algorithm},
            "allocation": {"policy": "gvm_auto"} | allocation,
        }
    )
    allocator, engine, listener = Allocator(), Engine(), Listener()

    async def call(function: Callable[..., Any], *arguments: Any) -> Any:
        return function(*arguments)

    schedule, _ = build_schedule(
        spec,
        build_estimator(spec),
        GPU_LIKE,
        client=cast(RolloutClient, Servers()),
        environment=single_turn(EvenVerifier()),
        allocator=cast(AllocatorClient, allocator),
        collective=cast(Collective, SimpleNamespace(engine=engine, call=call)),
        reporter=cast(Reporter, listener),
    )
    return schedule, allocator, engine, listener


def test_groups_contain_both_stages_the_plan_and_all_scores() -> None:
    batch, allocator, engine, listener = run()
    assert [[s.key[1:] for s in group.rollouts] for group in batch.groups] == [
        [("pilot", 0), ("pilot", 1), ("pilot", 2), ("main", 0)],
        [("main", 0), ("main", 1), ("main", 2)],  # known, so no pilot
        [("pilot", 0), ("pilot", 1), ("pilot", 2), ("main", 0), ("main", 1)],
    ]
    assert [(g.accept_rate, g.grad_norm, g.planned_size) for g in batch.groups] == [
        (0.5, 1.0, 1),
        (0.6, 2.0, 3),
        (0.1, 3.0, 2),
    ]
    assert [g.size("pilot") for g in listener.planned_groups] == [3, 0, 3]
    for sample in batch.rollouts:
        expected = SequenceScore(logprobs=(-2.0,) * len(sample.token_ids), grad_norm=float(len(sample.token_ids)))
        assert plain(sample.score) == plain(expected if sample.is_accepted else None)
    assert engine.num_scored == [2, 5], "the pilot's accepted samples, then all accepted ones"
    (asked,) = allocator.asked
    assert (asked.budget, asked.pooled_sizes) == (3 * 4 - 6, (3, 0, 3))
    assert batch.realised is not None
    assert (batch.realised.plan, batch.realised.uniform) == (1.0 + 3.0, 2.0 + 4.0)


def test_each_stage_is_reported_to_the_allocator_with_its_norms() -> None:
    _, allocator, _, _ = run()
    told = [
        (request.stage, [(o.id, o.num_samples, o.num_accepted, o.grad_norms) for o in request.outcomes])
        for request in allocator.observed
    ]
    assert told == [
        ("pilot", [("a", 3, 2, (1.0, 3.0)), ("c", 3, 0, ())]),
        ("main", [("a", 1, 1, (1.0,)), ("b", 3, 2, (1.0, 3.0)), ("c", 2, 0, ())]),
    ]


def test_rejected_samples_are_not_measured_even_if_they_are_trained_on() -> None:
    for name in ("grpo", "dr_grpo", "rloo", "maxrl"):
        batch, _, engine, _ = run(name=name)
        assert engine.num_scored == [2, 5]
        assert all((sample.score is not None) == sample.is_accepted for sample in batch.rollouts)


SEQUENTIAL = {"samplesPerPrompt": 4}


def test_under_rules_each_prompt_gets_its_number_of_samples() -> None:
    batch, allocator, _, listener = run(SEQUENTIAL)
    assert [[(s.key[1:], s.is_accepted) for s in group.rollouts] for group in batch.groups] == [
        [(("main", 0), True), (("main", 1), False), (("main", 2), True)],
        [],
        [(("main", index), False) for index in range(5)],
    ]
    assert [g.planned_size for g in batch.groups] == [3, 0, 5]
    assert [g.accept_rate for g in batch.groups] == [0.5, 0.6, 0.1]
    assert all(math.isnan(group.grad_norm) for group in batch.groups)
    (asked,) = allocator.ruled
    assert (asked.prompt_ids, asked.budget, asked.iteration, asked.policy_version) == (("a", "b", "c"), 12, 5, 4)
    assert batch.plan.num_explored == 1
    assert [len(g.rollouts) for g in listener.planned_groups] == [3, 0, 5]


def test_under_rules_all_outcomes_are_reported_in_one_observation() -> None:
    _, allocator, _, _ = run(SEQUENTIAL)
    (request,) = allocator.observed
    assert (request.stage, request.iteration, request.policy_version) == ("main", 5, 4)
    assert [(o.id, o.num_samples, o.num_accepted) for o in request.outcomes] == [("a", 3, 2), ("c", 5, 0)]


def test_rates_are_predicted_from_the_iterations_before_and_travel_with_the_outcomes() -> None:
    schedule, allocator, _, _ = schedule_of(SEQUENTIAL)
    for iteration in (5, 6):
        iterate(schedule, iteration)
    first, second = allocator.ruled
    assert first.predicted_rates == (), "nothing was learnt yet"
    assert len(second.predicted_rates) == 3
    a, _, c = second.predicted_rates
    assert a > c, "a was accepted, and c was not"
    told = [[(o.id, o.predicted_rate) for o in request.outcomes] for request in allocator.observed]
    assert told == [[("a", None), ("c", None)], [("a", a), ("c", c)]]


def test_a_resumed_run_asks_for_the_same_rules(tmp_path: Path) -> None:
    through, asked, _, _ = schedule_of(SEQUENTIAL)
    for iteration in (5, 6):
        iterate(through, iteration)
    before, _, _, _ = schedule_of(SEQUENTIAL)
    iterate(before, 5)
    for part in (before.predictor.predictor, before.focus, before.tuner):
        part.save(tmp_path)
    resumed, asked_again, _, _ = schedule_of(SEQUENTIAL)
    for part in (resumed.predictor.predictor, resumed.focus, resumed.tuner):
        part.load(tmp_path)
    iterate(resumed, 6)
    assert asked_again.ruled == asked.ruled[1:]
    assert asked_again.observed == asked.observed[1:]


@pytest.mark.parametrize(
    "allocation",
    [
        TWO_STAGES,
        {"policy": "uniform", "samplesPerPrompt": 4},
        SEQUENTIAL | {"prior": {"source": "population"}},
        SEQUENTIAL | {"prior": {"source": "fixed"}},
    ],
)
def test_predictor_does_not_run_if_the_allocation_does_not_use_it(allocation: dict[str, Any]) -> None:
    schedule, allocator, engine, _ = schedule_of(allocation)
    for iteration in (5, 6):
        iterate(schedule, iteration)
    assert engine.num_seen == []
    assert all(request.predicted_rates == () for request in allocator.ruled)
    assert all(o.predicted_rate is None for request in allocator.observed for o in request.outcomes)


def test_known_rates_go_to_the_allocator_with_the_request_and_with_the_results() -> None:
    schedule, allocator, engine, _ = schedule_of({"policy": "gvm_auto"})
    keys, results = zip(*sorted({key_of("a"): (7.0, 8.0), key_of("b"): (0.5, 2.0)}.items()), strict=True)
    schedule.known_rates = KnownRates(
        keys=np.array(keys, np.uint64), results=np.array(results), summary="", warnings=()
    )
    iterate(schedule, 1)
    assert (allocator.ruled[0].known_accepted, allocator.ruled[0].known_samples) == ((7, 0.5, 0), (8, 2, 0))
    told = {each.id: (each.known_accepted, each.known_samples) for each in allocator.observed[0].outcomes}
    assert (told, engine.num_seen) == ({"a": (7, 8), "c": (0, 0)}, [])
