"""Responses that continue through a weight sync, and streams of several iterations that share the servers."""

import asyncio
from typing import Any

import httpx2
import pytest
from rollout_servers import A, Servers, collect, down, healthy, open_client, requests_for, sample_lines, serving, until

from gvm_tasks.datatypes.completion import Completion
from gvm_trainer.rollouts.messages import SamplingParams
from gvm_trainer.rollouts.servers import RolloutError


def across_syncs(*labels: str) -> Completion:
    """A response with these labels, asked for at version 5. It ends after the sync to 6, during that to 7."""

    async def run() -> Completion:
        ended = asyncio.Event()

        async def slow(body: dict[str, Any]) -> httpx2.Response:
            await ended.wait()
            return httpx2.Response(200, content=b"".join(sample_lines(body, *labels)))

        async with asyncio.timeout(20), open_client(servers := Servers(a=slow), [A], retries=0) as client:
            client.expected_version = 5
            drawing = asyncio.create_task(collect(client, requests_for("p", 1)))
            await until(lambda: bool(servers.bodies["a"]))
            client.expected_version = 6
            async with client.dispatcher.syncing(7):
                ended.set()
                return (await drawing)[0]

    return asyncio.run(run())


@pytest.mark.parametrize(("labels", "later"), [(("5",), 0), (("5", "6"), 1), (("5", "7"), 2), (("7",), 0)])
def test_a_response_may_have_the_weights_of_any_sync_since_its_call(labels: tuple[str, ...], later: int) -> None:
    completion = across_syncs(*labels)
    assert (completion.policy_version, completion.later_versions) == (int(labels[0]), later)


@pytest.mark.parametrize("labels", [("4",), ("4", "6"), ("default", "6"), ("6", "8"), ("5", "undefined")])
def test_a_single_token_of_other_weights_rejects_it(labels: tuple[str, ...]) -> None:
    with pytest.raises(RolloutError, match=r"is at policy version (4|-1|8), not 6|its weights are 'undefined'"):
        across_syncs(*labels)


def test_a_sync_waits_for_a_server_that_is_being_restored() -> None:
    servers, events = Servers(a=serving("default")), list[str]()

    async def restore(_: str) -> None:
        events.append("restoring")
        await asyncio.sleep(0.02)
        servers.handlers["a"] = serving("5")
        events.append("restored")

    async def run() -> None:
        async with asyncio.timeout(20), open_client(servers, [A], on_stale=restore) as client:
            client.expected_version = 5
            drawing = asyncio.create_task(collect(client, requests_for("p", 1)))
            await until(lambda: bool(events))
            async with client.dispatcher.syncing(6):
                events.append("synced")
            await drawing

    asyncio.run(run())
    assert events == ["restoring", "restored", "synced"]


def test_free_places_go_to_an_evaluation_and_then_to_the_oldest_iteration() -> None:
    opened = asyncio.Event()

    async def held(body: dict[str, Any]) -> httpx2.Response:
        await opened.wait()
        return await healthy(body)

    async def run(servers: Servers) -> None:
        async with asyncio.timeout(20), open_client(servers, [A]) as client, asyncio.TaskGroup() as tasks:
            for number, (name, params) in enumerate({"1": None, "2": None, "e": SamplingParams(max_tokens=8)}.items()):
                tasks.create_task(collect(client, requests_for(name, 48), params))
                await until(lambda number=number: bool(servers.bodies["a"]) and client.num_waiting > 48 * number)  # type: ignore[misc]  # mypy cannot infer a lambda with a default
            opened.set()

    asyncio.run(run(servers := Servers(a=held)))
    assert "".join(chr(body["prompts"][0][0]) for body in servers.bodies["a"]) == "1eee11222"


def test_a_probe_that_waits_for_a_failing_server_does_not_hold_up_sampling() -> None:
    async def run() -> int:
        async with (
            asyncio.timeout(20),
            open_client(Servers(a=down), cool_down_seconds=15, timeout_seconds=60) as client,
            client.stream(client.training, url=A) as probes,
        ):
            probing = asyncio.create_task(probes.draw(*requests_for("probe", 1)))
            await until(lambda: probes.num_retries > 0)
            await collect(client, requests_for("p", 4))
            probing.cancel()
            return probes.num_retries

    assert asyncio.run(run()) == 1
