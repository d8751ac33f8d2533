"""Servers are found by name, followed when their addresses change, and waited for."""

import asyncio
import json
import logging
import socket
from collections.abc import Callable
from typing import Any

import httpx2
import pytest
from name_service import NameService, run_with
from rollout_servers import (
    A,
    B,
    Servers,
    assert_each_once,
    collect,
    down,
    first,
    hanging,
    healthy,
    open_client,
    requests_for,
    sample,
    sample_lines,
    serving,
    until,
)

from gvm_tasks.datatypes.completion import Completion
from gvm_trainer.rollouts.client import RolloutClient
from gvm_trainer.rollouts.servers import RolloutError, ServerGoneError, http_timeout, resolve_servers
from gvm_trainer.weight_sync.probes import probe_every_server


def test_dns_name_resolves_to_one_server_per_address() -> None:
    urls = asyncio.run(resolve_servers(["http://a:1/", "dns+http://localhost:8000", "http://a:1"]))

    assert urls[0] == "http://a:1"
    assert "http://127.0.0.1:8000" in urls[1:]
    assert len(urls) == len(set(urls))


def test_dns_name_without_addresses_resolves_to_no_server() -> None:
    assert run_with(NameService(), lambda: resolve_servers(["dns+http://rollout:8000", "http://a:1"])) == ["http://a:1"]


def test_a_name_service_that_does_not_answer_is_an_error() -> None:
    names = NameService()
    names.answers = False

    with pytest.raises(RolloutError, match=r"dns\+http://rollout:8000: .*Temporary failure"):
        run_with(names, lambda: resolve_servers(["dns+http://rollout:8000"]))


def test_a_name_without_a_port_is_refused() -> None:
    with pytest.raises(ValueError, match="give it as"):
        asyncio.run(resolve_servers(["dns+http://somewhere"]))


def test_waiting_ends_when_the_last_server_is_healthy() -> None:
    async def up(body: dict[str, Any]) -> httpx2.Response:
        return httpx2.Response(200)

    assert asyncio.run(ready(Servers(b=first(2, up, down)))) == [A, B]


async def ready(servers: Servers, seconds: float = 5) -> list[str]:
    async with open_client(servers) as client:
        await client.wait_until_ready(seconds)
        return await client.dispatcher.find_servers()


def test_waiting_names_the_server_that_is_not_ready_in_the_log_and_at_its_end(caplog) -> None:
    caplog.set_level("INFO")
    with pytest.raises(RolloutError, match=f"not ready after 0.6 s: rollout server {B}: ConnectError"):
        asyncio.run(ready(Servers(b=down), 0.6))
    (line,) = (each for each in caplog.messages if each.startswith("NotReady: waiting for"))
    assert f"rollout server {B}: ConnectError" in line


def test_a_client_without_servers_is_refused() -> None:
    with pytest.raises(ValueError, match="at least one rollout server"):
        open_client(Servers(), [])


NAMED = ["dns+http://rollout:8000"]

OLD, NEW, OTHER = "127.0.0.2", "127.0.0.3", "127.0.0.4"


def follow(servers: Servers, names: NameService, **settings: Any) -> RolloutClient:
    """A client that looks at `names` all the time, and has no try to spare."""
    return open_client(servers, NAMED, **({"lookup_seconds": 0.01, "retries": 0} | settings))


async def respond(reader: asyncio.StreamReader, writer: asyncio.StreamWriter, version: Callable[[], str]) -> None:
    """One call over a real connection."""
    head = (await reader.readuntil(b"\r\n\r\n")).decode().lower()
    length = int(head.partition("content-length: ")[2].partition("\r\n")[0])
    text = b"".join(sample_lines(json.loads(await reader.readexactly(length)), version()))
    writer.write(b"HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: %d\r\n\r\n%s" % (len(text), text))
    await writer.drain()
    writer.close()


def test_replacing_a_server_only_resends_its_pending_requests() -> None:
    names, requests, version = NameService(OLD), requests_for("p", 40), "default"

    async def restore(url: str) -> None:
        nonlocal version
        assert url == f"http://{NEW}:{port}"
        version = "7"

    async def run() -> list[Completion]:
        lost.setblocking(False)
        async with RolloutClient(
            [f"dns+http://rollout:{port}"],
            max_tokens=8,
            concurrency=16,
            timeout_seconds=10,
            retries=0,
            on_stale=restore,
            lookup_seconds=0.01,
        ) as client:
            client.expected_version = 7
            drawing = asyncio.create_task(collect(client, requests))
            # A pod that was deleted by force: its connections stay open, and no answer ever comes.
            connection, _ = await names.sock_accept(lost)
            names.addresses.clear()
            look = names.num_looks
            await until(lambda: names.num_looks > look + 1)
            with connection:
                async with await asyncio.start_server(lambda r, w: respond(r, w, lambda: version), NEW, port):
                    names.addresses.append(NEW)
                    return await drawing

    with socket.create_server((OLD, 0)) as lost:
        port = lost.getsockname()[1]
        completions = run_with(names, run)

    assert_each_once(completions, requests)
    assert {c.policy_version for c in completions} == {7}


def test_remaining_server_finishes_the_samples_of_a_vanished_server() -> None:
    names, requests = NameService(OLD, OTHER), requests_for("p", 160)
    servers = Servers(**{OLD: first(1, hanging, healthy)})

    async def run() -> list[Completion]:
        async with follow(servers, names) as client:
            drawing = asyncio.create_task(collect(client, requests))
            await until(lambda: servers.in_flight[OLD] == 16 and len(servers.bodies[OLD]) == 2)
            names.addresses.remove(OLD)
            completions = await drawing
            assert (client.num_retries, client.num_servers) == (16, 1)
            return completions

    completions = run_with(names, run)

    assert_each_once(completions, requests)
    assert servers.in_flight[OLD] == 0
    assert len(servers.bodies[OLD]) == 2, "one call was answered, the samples of the other were asked for elsewhere"


def test_servers_that_appear_while_samples_are_drawn_get_the_weights_and_their_share() -> None:
    names, requests = NameService(OLD), requests_for("p", 1600)
    appearing = (NEW, OTHER)
    servers = Servers(**{OLD: serving("7"), NEW: serving("default"), OTHER: serving("undefined")})

    async def restore(url: str) -> None:
        host = httpx2.URL(url).host
        assert host in appearing
        servers.handlers[host] = serving("7")

    async def run() -> list[Completion]:
        async with follow(servers, names, on_stale=restore) as client:
            client.expected_version = 7
            drawing = asyncio.create_task(collect(client, requests))
            await until(lambda: len(servers.bodies[OLD]) > 2)
            names.addresses += appearing
            return await drawing

    completions = run_with(names, run)

    assert_each_once(completions, requests)
    assert {c.policy_version for c in completions} == {7}
    assert [servers.most_in_flight[host] for host in (OLD, *appearing)] == [16, 16, 16]


def test_servers_stay_known_while_the_name_service_does_not_answer() -> None:
    names, requests = NameService(OLD), requests_for("p", 80)

    async def run() -> list[Completion]:
        async with follow(Servers(), names) as client:
            await client.dispatcher.find_servers()
            names.answers = False
            return await collect(client, requests)

    assert_each_once(run_with(names, run), requests)


def test_losing_all_servers_raises_an_error_with_the_wait_and_its_cause() -> None:
    names, servers = NameService(OLD), Servers(**{OLD: hanging})

    async def run() -> None:
        async with follow(servers, names, timeout_seconds=0.3) as client:
            drawing = asyncio.create_task(collect(client, requests_for("p", 8)))
            await until(lambda: servers.in_flight[OLD] == 8)
            names.addresses.clear()
            await drawing

    with pytest.raises(
        RolloutError, match=r"sampling has been waiting for a rollout server for \d+ s \(DNS lists none\)"
    ):
        run_with(names, run)


def test_wait_for_a_server_is_exposed_while_it_lasts_and_logged_once(caplog: pytest.LogCaptureFixture) -> None:
    names, servers = NameService(OLD), Servers(**{OLD: down})
    requests = requests_for("p", 64)

    async def run() -> list[Completion]:
        async with follow(servers, names) as client:
            drawing = asyncio.create_task(collect(client, requests))
            await until(lambda: len(servers.bodies[OLD]) > 3)
            told = client.waiting
            assert told is not None
            assert (told.who, told.target) == ("sampling", f"http://{OLD}:8000")
            assert told.cause == "ConnectError: connection refused"
            names.addresses.clear()
            await until(lambda: client.waiting is not None and client.waiting.target == NAMED[0])
            assert client.waiting == told.model_copy(
                update={"target": NAMED[0], "cause": "DNS has no address for this name"}
            )
            names.addresses.append(NEW)
            completions = await drawing
            assert client.waiting is None
            return completions

    with caplog.at_level(logging.WARNING):
        completions = run_with(names, run)

    assert_each_once(completions, requests)
    waits, goes_on = (record.getMessage() for record in caplog.records)
    assert waits == f"sampling is waiting for rollout server http://{OLD}:8000: ConnectError: connection refused"
    assert goes_on.startswith("sampling continues after")


def test_single_failure_logs_no_wait(caplog: pytest.LogCaptureFixture) -> None:
    requests = requests_for("p", 8)

    with caplog.at_level(logging.WARNING):
        completions = sample(open_client(Servers(a=first(1, healthy, down)), [A]), requests)

    assert_each_once(completions, requests)
    assert not caplog.records


def test_refused_connection_shows_the_os_error() -> None:
    with socket.create_server(("127.0.0.1", 0)) as closed:
        url = f"http://127.0.0.1:{closed.getsockname()[1]}"

    with pytest.raises(RolloutError, match="ConnectError: Connection refused"):
        sample(
            RolloutClient(
                [url],
                max_tokens=8,
                concurrency=8,
                timeout_seconds=0.2,
                retries=0,
                cool_down_seconds=0.01,
            ),
            requests_for("p", 1),
        )


def probe(client: RolloutClient) -> Any:
    return probe_every_server(client, [(4, 5, 6)])


def test_the_parity_probe_moves_on_from_a_server_that_vanishes_to_those_that_are_there() -> None:
    names = NameService(OLD, OTHER)
    servers = Servers(**{OLD: hanging, NEW: serving("default"), OTHER: serving("3")})

    async def restore(url: str) -> None:
        servers.handlers[httpx2.URL(url).host] = serving("3")

    async def run() -> Any:
        async with follow(servers, names, on_stale=restore) as client:
            client.expected_version = 3
            probing = asyncio.create_task(probe(client))
            await until(lambda: servers.in_flight[OLD] == 1)
            names.addresses[:] = [NEW, OTHER]
            return await probing

    result = run_with(names, run)

    assert {httpx2.URL(sample.server).host for sample in result} == {NEW, OTHER}
    assert servers.bodies[NEW]
    assert servers.bodies[OTHER]


def test_the_parity_probe_waits_for_a_server_where_there_is_none() -> None:
    names = NameService()

    async def run() -> Any:
        async with follow(Servers(), names) as client:
            probing = asyncio.create_task(probe(client))
            await until(lambda: client.waiting is not None)
            names.addresses.append(NEW)
            return await probing

    assert len(run_with(names, run)) == 1


def test_the_parity_probe_gives_up_a_server_that_takes_no_connection_and_says_how_long_it_has_waited() -> None:
    async def run() -> None:
        async with open_client(Servers(a=down), timeout_seconds=0.2) as client:
            await probe(client)

    with pytest.raises(
        RolloutError, match=f"the parity probe has been waiting for rollout server {A} for \\d+ s; .*connection refused"
    ):
        run_with(NameService(), run)


def test_a_server_that_is_not_listed_cannot_be_asked_by_its_url() -> None:
    async def run() -> None:
        async with open_client(Servers()) as client, client.stream(url="http://c:8000") as stream:
            await stream.draw(*requests_for("p", 1))

    with pytest.raises(ServerGoneError, match="http://c:8000: DNS no longer lists its address"):
        run_with(NameService(), run)


def test_connect_timeout_is_at_most_five_seconds() -> None:
    assert (http_timeout(600.0).connect, http_timeout(600.0).read, http_timeout(1.0).connect) == (5.0, 600.0, 1.0)


def test_a_server_may_take_its_time_to_start_and_the_wait_is_counted() -> None:
    names, requests = NameService(), requests_for("p", 8)

    async def run() -> list[Completion]:
        async with follow(Servers(), names, timeout_seconds=0.01, startup_seconds=600) as client:
            drawing = asyncio.create_task(collect(client, requests))
            await until(lambda: client.downtime.seconds() > 1.2 or drawing.done())  # the limit is checked every second
            names.addresses.append(NEW)
            return await drawing

    assert_each_once(run_with(names, run), requests)


def test_waiting_for_a_place_at_a_working_server_is_no_downtime() -> None:
    names = NameService(OLD)

    async def run() -> float:
        async with follow(Servers(), names) as client:
            await collect(client, requests_for("p", 80))
            return client.downtime.seconds()

    assert run_with(names, run) == 0
