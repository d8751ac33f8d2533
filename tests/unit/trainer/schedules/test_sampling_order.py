"""How long sampling by rules takes: steps of a server that draws a token of each sample in every step.

Every response is of LENGTH tokens, so that a wave of samples takes LENGTH steps and figures can be told by hand.
"""

import asyncio
from collections.abc import AsyncIterator, Callable, Collection, Sequence
from concurrent.futures import Future
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from typing import cast

from drawn_samples import completion_of, named, single_turn

from gvm_api.stopping import StoppingRule
from gvm_trainer.datatypes.samples import Group
from gvm_trainer.rewards import Verdict
from gvm_trainer.rollouts.client import RolloutClient
from gvm_trainer.rollouts.messages import Completion, SamplingParams
from gvm_trainer.rollouts.stream import Call, CallDemand, CallEnd, Row, SampleStream
from gvm_trainer.schedules.sampling import sample_by_rules

LENGTH = 5
UNTIL_ACCEPTED = StoppingRule(looks=tuple(range(1, 9)), limits=(8,))
ACCEPTED, REJECTED = Verdict(reward=1.0, outcome="accepted"), Verdict(reward=0.0, outcome="rejected")


@dataclass(eq=False)
class SteppedCall:
    """Its rows end LENGTH steps after they began."""

    server: "SteppedServer"
    places: int
    ended: asyncio.Event = field(default_factory=asyncio.Event)

    async def draw(self, rows: Sequence[Row]) -> AsyncIterator[tuple[Row, Completion] | CallEnd]:
        self.server.running[self] = LENGTH
        await self.ended.wait()
        for row in rows:
            yield row, completion(row)

    def close(self) -> None:
        self.server.freed += self.places
        self.places = 0


@dataclass
class SteppedServer:
    """One server; steps once everything else waits. Stands for the client, too."""

    free: int
    """Places; those that a step frees are there for the next one."""
    freed: int = 0
    num_steps: int = 0
    running: dict[SteppedCall, int] = field(default_factory=dict)
    changed: asyncio.Event = field(default_factory=asyncio.Event)
    training = SamplingParams(max_tokens=8)

    @asynccontextmanager
    async def stream(self, params: SamplingParams | None = None) -> AsyncIterator[SampleStream]:
        async with SampleStream(self.room, retries=0) as stream:
            stepping = asyncio.create_task(self.step())
            yield stream
            stepping.cancel()
            await asyncio.wait([stepping])

    async def room(self, wanted: Callable[[], CallDemand]) -> tuple[Call, int]:
        while not self.free:
            self.changed.clear()
            await self.changed.wait()
        num = min(wanted().most, self.free)
        self.free -= num
        return SteppedCall(self, num), num

    async def step(self) -> None:
        while True:
            await settle()
            self.free, self.freed = self.free + self.freed, 0
            self.changed.set()
            await settle()
            self.num_steps += bool(self.running)
            for call in list(self.running):
                self.running[call] -= 1
                if not self.running[call]:
                    del self.running[call]
                    call.ended.set()


async def settle() -> None:
    """More turns of the loop than samples, verdicts and calls take."""
    for _ in range(30):
        await asyncio.sleep(0)


def completion(row: Row) -> Completion:
    return completion_of(row.request, (7,) * LENGTH)


class HopelessVerifier:
    """Rejects every response to some prompts, and nothing else."""

    def __init__(self, hopeless: Collection[str]) -> None:
        self.hopeless = hopeless

    def submit(self, completion: str, answer: str) -> Future[Verdict]:
        future: Future[Verdict] = Future()
        future.set_result(REJECTED if answer in self.hopeless else ACCEPTED)
        return future


def waves(num_prompts: int, places: int, hopeless: Collection[int], expected_sizes: Sequence[float]) -> float:
    """Steps that an iteration takes over those of one response."""
    server = SteppedServer(places)
    groups = [Group(prompt=named(str(i), answer=str(i))) for i in range(num_prompts)]

    async def run() -> list[Group]:
        async with asyncio.timeout(20):
            return await sample_by_rules(
                cast(RolloutClient, server),
                single_turn(HopelessVerifier([str(i) for i in hopeless])),
                groups,
                [UNTIL_ACCEPTED] * num_prompts,
                expected_sizes=expected_sizes,
                stage="main",
                seed=0,
                on_progress=lambda _: None,
            )

    sampled_groups = asyncio.run(run())
    assert [len(group.rollouts) for group in sampled_groups] == [8 if i in hopeless else 1 for i in range(num_prompts)]
    return server.num_steps / LENGTH


def test_prompts_with_many_expected_rounds_start_first() -> None:
    # 56 prompts of one round and 4 of eight in 16 places are 88 samples: 5.5 waves, and eight for the longest chain.
    hopeless = range(56, 60)
    expected = [6.0 if i in hopeless else 1.1 for i in range(60)]
    assert waves(60, 16, hopeless, expected) == 8
    assert waves(60, 16, hopeless, []) == 11, "first come, first served: they begin in the fourth wave"


def test_later_rounds_precede_first_rounds_of_equal_expected_size() -> None:
    # 63 of one round and one of eight in 4 places: 71 samples are 18 waves. Behind those that wait, a second round
    # would begin in the 17th wave and the eighth end with the 23rd.
    assert waves(64, 4, [0], [1.2] * 64) == 18


def test_servers_are_full_as_long_as_first_rounds_wait() -> None:
    # 8 of eight rounds and 136 of one in 24 places: 200 samples in 8⅓ waves, none longer than the 8 of a chain.
    hopeless = range(0, 144, 18)
    expected = [7.0 if i in hopeless else 1.0 for i in range(144)]
    assert waves(144, 24, hopeless, expected) == 9
