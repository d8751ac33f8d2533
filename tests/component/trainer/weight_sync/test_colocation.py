"""Servers and learner take turns on their GPUs, checked with a server and an engine that record their calls.

| who is used | what must happen before |
|---|---|
| the learner, at the start | every server is up, and asleep |
| servers, after the learner | the learner leaves the GPUs, then they wake |
| the learner, after the servers | they sleep, then it takes the GPUs |
| the same again | nothing |
| a weight sync | the weights are read on the GPU, the learner leaves, servers wake, and then they get them |
| an update | the servers drop the weights that its sync replaces; without a sync they get the last ones back |
| a server that is gone | the others take their turn |
"""

import asyncio
from collections.abc import AsyncIterator, Callable, Coroutine, Iterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any, cast

import pytest
import torch
from job_cases import COLOCATED, job_with
from torch import Tensor, nn
from weight_server import FakeServer

from gvm_api.errors import InvalidInputError
from gvm_api.load import validate_job
from gvm_api.spec import JobSpec
from gvm_checks.plan.fields import with_fields
from gvm_trainer.engine.collective import Collective, open_collective
from gvm_trainer.rollouts.client import RolloutClient
from gvm_trainer.rollouts.servers import RolloutError
from gvm_trainer.weight_sync.colocation import Room, Turns, for_updates, make_room, with_gpu_turns
from gvm_trainer.weight_sync.live_weights import LiveWeights
from gvm_trainer.weight_sync.staged import FilesystemWeightSync


class Gang:
    device = torch.device("cpu")

    def call(self, target: object, method: str, *args: Any) -> Any:
        return getattr(target, method)(*args)

    def broadcast_call(self, method: str, *args: Any) -> None:
        """There is one rank."""


class Engine:
    """Writes its calls where the server writes its own."""

    def __init__(self, calls: list[str]) -> None:
        self.calls = calls
        self.policy = nn.Module()

    def take_gpu(self) -> None:
        self.calls.append("learner takes GPUs")

    def leave_gpu(self) -> None:
        self.calls.append("learner leaves GPUs")

    def score(self) -> None:
        self.calls.append("learner scores")

    def each_weight(self, trained_only: bool) -> Iterator[tuple[str, Tensor]]:
        self.calls.append("learner reads weights")
        yield "a", torch.ones(1)

    def follow_weights(self) -> None:
        """There is one rank."""


@pytest.fixture
def server() -> Iterator[FakeServer]:
    server = FakeServer()
    yield server
    server.close()


@asynccontextmanager
async def colocated(*urls: str, calls: list[str], **settings: Any) -> AsyncIterator[tuple[Collective, RolloutClient]]:
    """The learner's hold on its engines, and the client of the servers, as the loop has them."""
    with open_collective(cast(Any, Gang()), cast(Any, Engine(calls))) as collective:
        turns = Turns(collective, urls, timeout_seconds=5)
        client = RolloutClient(
            urls, max_tokens=8, concurrency=8, timeout_seconds=5, retries=0, before_use=turns.servers, **settings
        )
        async with client:
            yield with_gpu_turns(collective, turns), client


def calls_of(
    server: FakeServer, work: Callable[[Collective, RolloutClient], Coroutine[Any, Any, None]], *others: str
) -> list[str]:
    async def run() -> None:
        async with colocated(server.url, *others, calls=server.calls) as (collective, client):
            await work(collective, client)

    asyncio.run(run())
    calls: list[str] = server.calls
    return calls


SHORT_START = {"runPolicy.startupDeadlineSeconds": 0.1}
TO_SERVERS = ["learner leaves GPUs", "wake_up"]
TO_LEARNER = ["sleep?level=1", "learner takes GPUs"]


async def sample(client: RolloutClient) -> None:
    async with client.stream():
        pass


def test_active_role_keeps_the_gpus_until_the_other_needs_them(server: FakeServer) -> None:
    async def work(collective: Collective, client: RolloutClient) -> None:
        score = collective.engine.score
        for use in (
            lambda: collective.call(score),
            lambda: sample(client),
            lambda: sample(client),
            lambda: collective.call(score),
            lambda: collective.call(score),
            lambda: sample(client),
        ):
            await use()

    scored = "learner scores"
    assert calls_of(server, work) == [scored, *TO_SERVERS, *TO_LEARNER, scored, scored, *TO_SERVERS]


def test_weights_are_read_on_the_gpu_and_reach_servers_that_are_awake(server: FakeServer, tmp_path: Path) -> None:
    sync = FilesystemWeightSync([server.url], directory=tmp_path, timeout_seconds=5)

    async def work(collective: Collective, client: RolloutClient) -> None:
        await sample(client)
        await sync.push(LiveWeights(collective, client.prepare), 1)
        await sample(client)

    calls = calls_of(server, work)
    assert calls[:6] == [*TO_SERVERS, *TO_LEARNER, "learner reads weights", "learner leaves GPUs"]
    assert calls[6:8] == ["wake_up", "pause?mode=wait&clear_cache=true"]
    assert calls[-1] == "resume"


def test_unreachable_server_does_not_block_the_handover(server: FakeServer) -> None:
    async def work(collective: Collective, client: RolloutClient) -> None:
        await sample(client)
        await collective.call(collective.engine.score)

    assert calls_of(server, work, "http://127.0.0.1:9") == [*TO_SERVERS, *TO_LEARNER, "learner scores"]


def test_a_server_that_does_not_fall_asleep_is_an_error_and_the_learner_stays_off(server: FakeServer) -> None:
    server.fail = {"sleep": (500, "Sleep mode is not enabled")}.get

    async def work(collective: Collective, client: RolloutClient) -> None:
        await sample(client)
        with pytest.raises(Exception, match=rf"{server.url}: sleep failed .*Sleep mode is not enabled"):
            await collective.call(collective.engine.score)

    assert "learner takes GPUs" not in calls_of(server, work)


def colocated_job(**changes: Any) -> JobSpec:
    return validate_job(job_with(COLOCATED | {f"spec/{path}": value for path, value in changes.items()})).spec


def test_a_learner_waits_for_the_servers_and_puts_them_to_sleep_before_it_loads(server: FakeServer) -> None:
    assert asyncio.run(make_room([server.url], colocated_job())) == Room(sleeping=(server.url,))
    assert server.calls == ["sleep?level=1"]
    with pytest.raises(RolloutError, match=r"http://127\.0\.0\.1:9: not up after 0\.1 s"):
        asyncio.run(make_room(["http://127.0.0.1:9"], with_fields(colocated_job(), SHORT_START)))


@pytest.mark.parametrize("staleness", [0, 1, 2])
def test_a_server_that_stays_is_left_alone_and_keeps_its_share(server: FakeServer, staleness: int) -> None:
    server.info = {"can_sleep": False, "memory_share": 0.3}
    room = asyncio.run(make_room([server.url], colocated_job(**{"algorithm/maxStaleness": staleness})))
    assert (room, server.calls) == (Room(taken=0.3), [])


def test_roles_that_take_turns_cannot_overlap(server: FakeServer) -> None:
    with pytest.raises(InvalidInputError, match=r"spec\.algorithm\.maxStaleness: 1 .* rollout\.maxResponseTokens"):
        asyncio.run(make_room([server.url], colocated_job(**{"algorithm/maxStaleness": 1})))


def after_an_update(server: FakeServer, folder: Path, spec: JobSpec, *, syncs: bool) -> list[str]:
    """The calls from an update on, until the servers have sampled again."""
    sync = FilesystemWeightSync([server.url], directory=folder, timeout_seconds=5)

    async def run() -> None:
        async with colocated(server.url, calls=server.calls, on_stale=sync.restore) as (collective, client):
            await sync.push(LiveWeights(collective, client.prepare), 1)
            server.calls.clear()
            await for_updates(collective, spec).call(collective.engine.score)
            if syncs:
                await sync.push(LiveWeights(collective, client.prepare), 2)
                client.expected_version = 2
            await sample(client)

    asyncio.run(run())
    calls: list[str] = server.calls
    return calls


@pytest.mark.parametrize(("syncs", "version"), [(True, "2"), (False, "1")])
def test_servers_drop_their_weights_for_an_update_and_load_once_before_they_sample(
    server: FakeServer, tmp_path: Path, syncs: bool, version: str
) -> None:
    calls = after_an_update(server, tmp_path, colocated_job(), syncs=syncs)
    assert calls[:3] == ["update_weight_version", "sleep?level=2", "learner takes GPUs"]
    assert (calls.count("load"), server.version) == (1, version)
    assert calls.index("wake_up") < calls.index("load")


@pytest.mark.parametrize(
    "changes",
    [{"model/lora": {}}, *({"rollout/engineArgs": {name: "a"}} for name in ("quantization", "speculative-config"))],
)
def test_servers_keep_weights_that_a_sync_does_not_replace(
    server: FakeServer, tmp_path: Path, changes: dict[str, Any]
) -> None:
    calls = after_an_update(server, tmp_path, colocated_job(**changes), syncs=False)
    assert calls == [*TO_LEARNER, "learner scores", *TO_SERVERS]
