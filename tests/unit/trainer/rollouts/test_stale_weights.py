"""Servers with other weights than expected are updated before their samples count."""

import asyncio
from collections.abc import AsyncIterator
from typing import Any

import httpx2
import pytest
from rollout_servers import (
    A,
    Servers,
    assert_each_once,
    collect,
    open_client,
    requests_for,
    sample,
    sample_lines,
    serving,
)

from gvm_trainer.rollouts.servers import RolloutError, ServerError


@pytest.mark.parametrize("version", [7, 0, -2])
def test_a_restarted_server_gets_the_weights_back_before_its_samples_count(version: int) -> None:
    servers = Servers(a=serving("default"))
    restored: list[str] = []

    async def restore(url: str) -> None:
        restored.append(url)
        servers.handlers["a"] = serving(str(version))

    client = open_client(servers, [A], on_stale=restore, retries=0)
    client.expected_version = version
    requests = requests_for("p", 4)

    completions = sample(client, requests)

    assert_each_once(completions, requests)
    assert {c.policy_version for c in completions} == {version}
    assert restored == [A]


def test_the_other_samples_of_old_weights_are_not_waited_for() -> None:
    servers = Servers()

    class FirstOnly(httpx2.AsyncByteStream):
        def __init__(self, line: bytes) -> None:
            self.line = line

        async def __aiter__(self) -> AsyncIterator[bytes]:
            yield self.line
            await asyncio.sleep(3600)

    async def slow(body: dict[str, Any]) -> httpx2.Response:
        return httpx2.Response(200, stream=FirstOnly(sample_lines(body, "6")[0]))

    async def restore(url: str) -> None:
        servers.handlers["a"] = serving("7")

    servers.handlers["a"] = slow
    client = open_client(servers, [A], on_stale=restore, retries=0)
    client.expected_version = 7
    requests = requests_for("p", 4)

    assert_each_once(sample(client, requests), requests)


def test_a_server_that_stays_stale_is_given_up_after_its_retries() -> None:
    restored: list[str] = []

    async def restore(url: str) -> None:
        restored.append(url)

    client = open_client(Servers(a=serving("6")), [A], on_stale=restore, retries=2)
    client.expected_version = 7

    with pytest.raises(RolloutError, match=f"{A}: is at policy version 6, not 7, although it has just been updated"):
        sample(client, requests_for("p", 4))

    assert restored == [A] * 3


def test_a_stale_server_that_cannot_be_restored_is_not_sampled() -> None:
    async def restore(url: str) -> None:
        raise ServerError(f"rollout server {url}: start_weight_update failed")

    servers = Servers(a=serving("default"), b=serving("7"))
    client = open_client(servers, on_stale=restore, retries=3)
    client.expected_version = 7

    completions = sample(client, requests_for("p", 100))

    assert {c.policy_version for c in completions} == {7}


def test_latest_expected_version_is_enforced() -> None:
    servers, restored = Servers(a=serving("7")), list[str]()

    async def restore(url: str) -> None:
        restored.append(url)
        servers.handlers["a"] = serving("8")

    async def run() -> list[set[int]]:
        async with asyncio.timeout(20), open_client(servers, [A], on_stale=restore, retries=0) as client:
            versions = []
            for client.expected_version in (None, 7, 8, 8):
                versions.append({c.policy_version for c in await collect(client, requests_for("p", 20))})
            return versions

    assert asyncio.run(run()) == [{7}, {7}, {8}, {8}]
    assert restored == [A]
