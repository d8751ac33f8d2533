"""What episodes need: a limit for each row, and later turns on the server that drew the first."""

import asyncio
from dataclasses import replace

from rollout_servers import A, B, Servers, assert_each_once, collect, down, open_client, requests_for, sample

from gvm_trainer.rollouts.servers import Fleet


def test_later_turns_go_to_the_server_of_the_first() -> None:
    async def main() -> None:
        async with open_client(Servers(), concurrency=64) as client:
            first = await collect(client, requests_for("p", 64))
            later = await collect(client, [replace(c.request, server=c.server) for c in reversed(first)])
        assert {c.server for c in first} == {A, B}
        assert [c.server for c in reversed(later)] == [c.server for c in first]

    asyncio.run(main())


def test_a_turn_does_not_wait_for_a_server_that_fails_or_is_gone() -> None:
    requests = [replace(r, server=url) for r, url in zip(requests_for("p", 2), (A, "http://gone:8000"), strict=True)]

    drawn = sample(open_client(Servers(a=down)), requests)

    assert_each_once(drawn, requests)
    assert {c.server for c in drawn} == {B}


def test_a_turn_waits_for_its_full_server_unless_another_is_idle() -> None:
    fleet = Fleet(concurrency=4, cool_down_seconds=1, outage_seconds=1)
    fleet.update([A, B])
    fleet.pick_room(4, 4, A)

    server, _ = fleet.pick_room(1, 1, A)

    assert server.url == B
    assert fleet.pick_room(1, 1, A) is None


def test_limits_of_rows_are_only_sent_if_there_are_any() -> None:
    servers = Servers()
    short, other = requests_for("p", 2)

    sample(open_client(servers, [A]), [other])
    sample(open_client(servers, [A]), [replace(short, max_tokens=3), other])

    assert [body["row_max_tokens"] for body in servers.bodies["a"]] == [[], [3, 8]]
