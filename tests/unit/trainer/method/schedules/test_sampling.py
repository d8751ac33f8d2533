"""Sampling with a hand-written stream and verifier that answer in any order."""

import asyncio
import random
from collections.abc import AsyncIterator, Mapping, Sequence
from concurrent.futures import Future
from contextlib import asynccontextmanager
from itertools import pairwise
from typing import cast

import pytest
from drawn_samples import Names, completion_of, named, plain, single_turn

from gvm_tasks.datatypes.completion import Completion, SampleRequest
from gvm_tasks.datatypes.samples import Group, Rollout, Stage
from gvm_tasks.rewards import Verdict
from gvm_trainer.method.schedules.sampling import sample_groups, sample_seed
from gvm_trainer.rollouts.client import RolloutClient
from gvm_trainer.rollouts.messages import SamplingParams
from gvm_trainer.rollouts.servers import RolloutError

GROUPS = [Group(prompt=named(name, answer=f"answer {name}")) for name in "abc"]
ACCEPTED, REJECTED = Verdict(reward=1.0, outcome="accepted"), Verdict(reward=0.0, outcome="rejected")
TIMED_OUT = Verdict(reward=None, outcome="timeout", message="no verdict within 5 s")


class Servers:
    """Draws what is asked for in an order of its own; stands for client and stream."""

    training = SamplingParams(max_tokens=8)

    def __init__(self, order: random.Random | None = None, *, fails_at: str = "") -> None:
        self.order, self.fails_at = order, fails_at
        self.requests: list[SampleRequest] = []
        self.params: list[SamplingParams | None] = []
        self.num_open = 0
        self.names = Names()

    @asynccontextmanager
    async def stream(self, params: SamplingParams | None = None) -> AsyncIterator[Servers]:
        self.params.append(params)
        yield self

    async def draw(self, request: SampleRequest, *, is_urgent: bool) -> Completion:
        self.requests.append(request)
        prompt_id, index = self.names.of(request)
        name = f"{prompt_id}{index}"
        self.num_open += 1
        try:
            for _ in range(self.order.randrange(20) if self.order else 1):
                await asyncio.sleep(0)
            if name == self.fails_at:
                raise RolloutError("rollout server http://a: gone")
            if self.fails_at:
                await asyncio.sleep(3600)
        finally:
            self.num_open -= 1
        return completion_of(request, (index,), policy_version=1)

    def seeds(self) -> dict[str, list[int]]:
        return {g.prompt.id: [r.seed for r in self.requests if r.token_ids == g.prompt.token_ids] for g in GROUPS}


class RuleVerifier:
    """Its verdicts are given by completion text; others are accepted. They take their time."""

    def __init__(self, verdicts: Mapping[str, Verdict] = {}, *, order: random.Random | None = None) -> None:
        self.verdicts, self.order = verdicts, order
        self.asked: list[tuple[str, str]] = []

    def submit(self, completion: str, answer: str) -> Future[Verdict]:
        self.asked.append((completion, answer))
        future: Future[Verdict] = Future()
        self._give(future, completion, self.order.randrange(20) if self.order else 0)
        return future

    def _give(self, future: Future[Verdict], completion: str, num_steps: int) -> None:
        if num_steps:
            asyncio.get_running_loop().call_soon(self._give, future, completion, num_steps - 1)
        else:
            future.set_result(self.verdicts.get(completion, ACCEPTED))


def draw(
    servers: Servers,
    sizes: Sequence[int],
    verifier: RuleVerifier | None = None,
    *,
    groups: Sequence[Group] = GROUPS,
    stage: Stage = "main",
    seed: int = 5,
    progress: list[float] | None = None,
    sampling: SamplingParams | None = None,
) -> list[Group]:
    async def run() -> list[Group]:
        sampled_groups = await sample_groups(
            cast(RolloutClient, servers),
            single_turn(verifier or RuleVerifier()),
            groups,
            sizes,
            stage=stage,
            seed=seed,
            on_progress=([] if progress is None else progress).append,
            sampling=sampling,
        )
        assert asyncio.all_tasks() == {asyncio.current_task()}
        return sampled_groups

    sampled_groups = asyncio.run(run())
    assert [group.prompt for group in sampled_groups] == [group.prompt for group in groups]
    return sampled_groups


def drawn(groups: Sequence[Group]) -> list[list[str]]:
    return [[sample.text for sample in group.rollouts] for group in groups]


def test_every_sample_is_asked_for_once_and_comes_back_in_the_order_of_its_index() -> None:
    servers = Servers(random.Random(0))
    groups = draw(servers, [3, 0, 2], stage="pilot")
    asked = [("a", 0), ("a", 1), ("a", 2), ("c", 0), ("c", 1)]
    assert list(map(servers.names.of, servers.requests)) == asked
    assert [r.key for group in groups for r in group.rollouts] == [(name, "pilot", index) for name, index in asked]
    assert drawn(groups) == [["a0", "a1", "a2"], [], ["c0", "c1"]]
    assert servers.params == [None], "the training distribution"


def test_sampling_params_reach_the_stream() -> None:
    servers, greedy = Servers(), SamplingParams(max_tokens=9, temperature=0.0)
    draw(servers, [1, 1, 1], sampling=greedy)
    assert servers.params == [greedy]


def test_main_stage_samples_follow_the_pilot_samples() -> None:
    pilot = draw(Servers(), [2, 0, 1], stage="pilot")
    groups = draw(Servers(), [1, 2, 0], groups=pilot)
    keys = [[s.key[1:] for s in group.rollouts] for group in groups]
    assert keys == [[("pilot", 0), ("pilot", 1), ("main", 0)], [("main", 0), ("main", 1)], [("pilot", 0)]]
    assert [group.size("main") for group in groups] == [1, 2, 0]


def test_what_is_drawn_does_not_depend_on_the_order_in_which_servers_and_verifiers_answer() -> None:
    chance = random.Random(1)
    verdicts = {
        f"{name}{i}": chance.choice([ACCEPTED, REJECTED, REJECTED, TIMED_OUT]) for name in "abc" for i in range(40)
    }
    sizes = [12, 5, 20]
    expected_servers = Servers()
    expected = draw(expected_servers, sizes, RuleVerifier(verdicts))

    orders = set()
    for number in range(20):
        order = random.Random(number)
        servers = Servers(order)
        verifier = RuleVerifier(verdicts, order=order)
        assert plain(draw(servers, sizes, verifier)) == plain(expected)
        assert servers.seeds() == expected_servers.seeds()
        orders.add(tuple(verifier.asked))
    assert len(orders) == 20


def test_slow_prompt_does_not_block_other_prompts() -> None:
    class Stuck(Servers):
        async def draw(self, request: SampleRequest, *, is_urgent: bool) -> Completion:
            prompt_id, index = self.names.of(request)
            if prompt_id == "a":
                await done.wait()
            elif index == 7:
                done.set()
            return await super().draw(request, is_urgent=is_urgent)

    done = asyncio.Event()
    rejected = {f"{name}{i}": REJECTED for name in "abc" for i in range(8)}
    groups = draw(Stuck(), [8, 8, 8], RuleVerifier(rejected))
    assert [len(group.rollouts) for group in groups] == [8, 8, 8]


def test_each_completion_is_judged_against_its_own_prompts_answer() -> None:
    verifier = RuleVerifier()
    draw(Servers(), [1, 2, 0], verifier)
    assert sorted(verifier.asked) == [("a0", "answer a"), ("b0", "answer b"), ("b1", "answer b")]


def test_every_kind_of_verdict_reaches_its_sample_with_its_message() -> None:
    verdicts = {
        "a0": REJECTED,
        "a1": TIMED_OUT,
        "b0": Verdict(reward=None, outcome="error", message="the worker died"),
        "b1": Verdict(reward=0.5, outcome="rejected"),
    }
    a, b, _ = draw(Servers(), [3, 2, 0], RuleVerifier(verdicts))

    def said(samples: Sequence[Rollout]) -> list[tuple[float | None, str, str]]:
        return [(s.reward, s.outcome, s.message) for s in samples]

    assert said(a.rollouts) == [
        (0.0, "rejected", ""),
        (None, "timeout", "no verdict within 5 s"),
        (1.0, "accepted", ""),
    ]
    assert said(b.rollouts) == [(None, "error", "the worker died"), (0.5, "rejected", "")]


def test_progress_is_the_fraction_of_prompts_that_are_done() -> None:
    progress: list[float] = []
    draw(Servers(random.Random(0)), [3, 0, 4], progress=progress)
    assert progress == [0.5, 1.0]


def test_sizes_of_0_send_no_request_and_report_no_progress() -> None:
    servers, progress = Servers(), list[float]()
    groups = draw(servers, [0, 0, 0], progress=progress)
    assert (groups, servers.requests, progress) == (GROUPS, [], [])


@pytest.mark.parametrize("fails_at", ["a0", "b2"])
def test_stream_error_propagates_and_cancels_all_tasks(fails_at: str) -> None:
    servers = Servers(fails_at=fails_at)

    async def run() -> None:
        with pytest.raises(RolloutError, match="http://a: gone"):
            await sample_groups(
                cast(RolloutClient, servers),
                single_turn(RuleVerifier()),
                GROUPS,
                [3, 3, 3],
                stage="main",
                seed=0,
                on_progress=lambda _: None,
            )
        assert asyncio.all_tasks() == {asyncio.current_task()}

    asyncio.run(run())
    assert servers.num_open == 0


def test_seeds_of_a_prompt_are_consecutive() -> None:
    servers = Servers()
    draw(servers, [6, 1, 1], seed=5)
    start = sample_seed(5, "a")
    assert servers.seeds()["a"] == list(range(start, start + 6))


def test_a_sample_has_the_same_seed_whatever_else_is_drawn() -> None:
    few, many = Servers(), Servers()
    draw(few, [1, 0, 2])
    draw(many, [4, 4, 4])
    assert few.seeds()["a"] == many.seeds()["a"][:1]
    assert few.seeds()["c"] == many.seeds()["c"][:2]


def test_no_two_uses_share_a_seed() -> None:
    """Eight samples a prompt in 2 runs × 20 iterations × 2 stages × 20 prompts: as ranges, all apart."""
    starts = sorted(
        sample_seed(sample_seed(run, iteration, stage), str(prompt))
        for run in (0, 1)
        for iteration in range(20)
        for stage in ("pilot", "main")
        for prompt in range(20)
    )
    assert len(starts) == 1600
    assert all(after - before >= 8 for before, after in pairwise(starts))


def test_seeds_are_stable_and_spread_over_30_bits() -> None:
    assert [sample_seed(0, 1, "pilot"), sample_seed(0, 1, "main"), sample_seed(0, 11), sample_seed(0, 1, 1)] == [
        839659916,
        247257748,
        295426528,
        376711112,
    ]
    many = [sample_seed(n) for n in range(2000)]
    assert 0 <= min(many) < 2**24
    assert 2**30 - 2**24 < max(many) < 2**30
