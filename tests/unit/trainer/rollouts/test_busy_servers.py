"""A server gets no more samples than its cache holds, and learns which of them are urgent."""

import asyncio

import pytest
from rollout_servers import A, Servers, collect, open_client, requests_for

from gvm_trainer.rollouts.cache_room import CacheRoom


@pytest.mark.parametrize(
    ("cache_tokens", "lengths", "num_samples"),
    [
        (370_000, [12_000], 78),
        (370_000, [100], 256),
        (None, [12_000], 256),
        (1000, [12_000], 32),
        (370_000, [100] * 9 + [12_000], 83),  # long responses run for longer, and so count for more
    ],
)
def test_concurrency_follows_from_the_cache_and_the_lengths(cache_tokens, lengths, num_samples) -> None:
    room = CacheRoom(most=256)
    room.cache_tokens = cache_tokens
    assert room.num_samples == 256

    for length in lengths:
        room.add(num_prompt=0, num_response=length)

    assert room.num_samples == num_samples


def test_the_client_learns_the_size_of_the_cache_from_the_server() -> None:
    servers = Servers()
    servers.info = {"cache_tokens": 64}  # a sample holds 2 tokens on average

    async def main() -> None:
        async with open_client(servers, [A], concurrency=256) as client:
            await client.wait_until_ready(5)
            await collect(client, requests_for("pp", 1))
            await collect(client, requests_for("pp", 200))

    asyncio.run(main())

    assert servers.most_in_flight["a"] == 40


@pytest.mark.parametrize(("concurrency", "most"), [(None, 512), (32, 32)])
def test_the_client_fills_the_servers_places_but_those_of_probes_unless_the_job_says_how_many(concurrency, most):
    servers = Servers()
    servers.info = {"cache_tokens": None, "places": 528}

    async def main() -> None:
        async with open_client(servers, [A], concurrency=concurrency, num_probes=16) as client:
            await client.wait_until_ready(5)
            await collect(client, requests_for("pp", 1000))

    asyncio.run(main())

    assert servers.most_in_flight["a"] == most


def test_later_turns_come_first_in_a_call_and_are_marked_as_urgent() -> None:
    servers = Servers()

    async def main() -> None:
        async with open_client(servers, [A]) as client, client.stream() as stream:
            pairs = zip(requests_for("p", 3), (False, True, True), strict=True)
            await asyncio.gather(*(stream.draw(request, is_urgent=is_urgent) for request, is_urgent in pairs))

    asyncio.run(main())

    assert ([seed for _, seed in servers.bodies["a"][0]["rows"]], servers.queries[0]["urgent"]) == ([1, 2, 0], "2")
