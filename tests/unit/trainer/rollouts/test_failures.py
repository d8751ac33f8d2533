"""Every sample is drawn exactly once, whatever servers do: refuse, break off, hang, or disappear."""

import asyncio
from collections import Counter
from typing import Any

import httpx2
import pytest
from rollout_servers import (
    A,
    B,
    Handler,
    Servers,
    assert_each_once,
    breaking_after,
    collect,
    down,
    failing,
    first,
    hanging,
    healthy,
    num_samples,
    open_client,
    requests_for,
    sample,
    sample_lines,
    serving,
    until,
    without_drawing,
)

from gvm_tasks.datatypes.completion import Completion
from gvm_trainer.rollouts.servers import Fleet, RolloutError


def test_an_outage_ends_in_an_error_that_names_server_and_cause() -> None:
    now = 0.0
    fleet = Fleet(concurrency=64, cool_down_seconds=1, outage_seconds=60, clock=lambda: now)
    fleet.update([A])
    server, _ = fleet.pick_room(1, 1)
    fleet.record_failure(server, "ConnectError: refused")
    fleet.release(server, 1)

    now = 60.0
    fleet.seconds_to_wait()
    now = 61.0

    with pytest.raises(
        RolloutError,
        match=f"sampling has been waiting .* for 61 s .*{A}.; last error: .*{A}: ConnectError: refused",
    ):
        fleet.seconds_to_wait()


def test_a_server_may_fail_for_a_day_beside_one_that_works() -> None:
    now = 0.0
    fleet = Fleet(concurrency=64, cool_down_seconds=1.0, outage_seconds=60, clock=lambda: now)
    fleet.update([A, B])
    broken, _ = fleet.pick_room(1, 1, url=A)
    while now < 86400:
        fleet.record_failure(broken, "ConnectError: refused")
        assert 0 < broken.retry_at - now <= 15
        assert fleet.seconds_to_wait() == 1
        now = broken.retry_at


def test_healthy_server_takes_over_the_share_of_a_server_that_is_down() -> None:
    servers = Servers(a=down)
    requests = requests_for("p", 80)

    completions = sample(open_client(servers), requests)

    assert_each_once(completions, requests)
    assert sum(map(num_samples, servers.bodies["b"])) == 80


def test_unsent_samples_of_a_dying_server_are_drawn_elsewhere_once() -> None:
    servers = Servers(a=first(3, breaking_after(5), healthy))
    requests = requests_for("p", 400)

    completions = sample(open_client(servers), requests)

    assert_each_once(completions, requests)
    seeds = Counter(seed for host in "ab" for body in servers.bodies[host] for _, seed in body["rows"])
    assert set(seeds) == set(range(400))


def test_samples_that_came_before_a_break_are_not_asked_for_again() -> None:
    servers = Servers(a=first(1, healthy, breaking_after(5)))
    requests = requests_for("p", 16)

    assert_each_once(sample(open_client(servers, [A]), requests), requests)
    assert [[seed for _, seed in body["rows"]] for body in servers.bodies["a"]] == [[*range(16)], [*range(11)]]


def test_a_server_whose_engine_died_does_not_use_up_the_tries_while_another_draws() -> None:
    servers = Servers(a=without_drawing("EngineDeadError: see the log"))
    requests = requests_for("p", 400)

    completions = sample(open_client(servers, cool_down_seconds=0.05), requests)

    assert_each_once(completions, requests)


@pytest.mark.parametrize("broken", [failing, breaking_after(1)])
def test_a_broken_server_does_not_use_up_the_tries_while_another_is_busy(broken: Handler) -> None:
    async def busy(body: dict[str, Any]) -> httpx2.Response:
        await until(lambda: len(servers.bodies["a"]) > 4)
        return await healthy(body)

    servers = Servers(a=broken, b=busy)
    requests = requests_for("p", 100)

    assert_each_once(sample(open_client(servers), requests), requests)


def test_a_sample_that_breaks_every_server_is_given_up() -> None:
    async def breaking_at_seed_0(body: dict[str, Any]) -> httpx2.Response:
        return await (breaking_after(num_samples(body) - 1) if body["rows"][0][1] == 0 else healthy)(body)

    with pytest.raises(RolloutError, match="attempt 3, the last"):
        sample(open_client(Servers(a=breaking_at_seed_0, b=breaking_at_seed_0)), requests_for("p", 100))


def test_a_server_that_comes_back_serves_again() -> None:
    servers = Servers(a=first(5, healthy, down))
    requests = requests_for("p", 16)

    completions = sample(open_client(servers, [A], retries=0), requests)

    assert_each_once(completions, requests)


def test_samples_that_were_cut_off_are_drawn_again() -> None:
    servers = Servers(a=first(1, healthy, without_drawing("ended by 'abort'")))
    requests = requests_for("p", 4)

    assert_each_once(sample(open_client(servers, [A]), requests), requests)
    assert len(servers.bodies["a"]) == 2


async def incomplete(body: dict[str, Any]) -> httpx2.Response:
    return httpx2.Response(200, content=sample_lines(body)[-1])


async def across_versions(body: dict[str, Any]) -> httpx2.Response:
    return httpx2.Response(200, content=b"".join(sample_lines(body, "1", "undefined")))


@pytest.mark.parametrize(
    ("handler", "cause"),
    [
        (failing, "HTTP 500: engine died"),
        (incomplete, "ended after 4 rows with 4 of 4 samples to come"),
        (across_versions, "its weights are 'undefined'"),
        (serving("undefined"), "its weights are 'undefined'"),
    ],
)
def test_a_request_that_keeps_failing_is_given_up_after_its_retries(handler: Handler, cause: str) -> None:
    servers = Servers(a=handler)

    with pytest.raises(RolloutError, match=f"{A}: .*{cause}"):
        sample(open_client(servers, [A], retries=2), requests_for("p", 4))

    assert len(servers.bodies["a"]) == 3


def test_a_request_that_a_server_refuses_is_not_sent_again() -> None:
    async def refusing(body: dict[str, Any]) -> httpx2.Response:
        return httpx2.Response(400, text="prompt is too long")

    servers = Servers(a=refusing)

    with pytest.raises(RolloutError, match=f"{A} rejected a request .400.: prompt is too long"):
        sample(open_client(servers, [A]), requests_for("p", 1))

    assert len(servers.bodies["a"]) == 1


def test_a_server_that_hangs_is_an_error_after_the_timeout() -> None:
    client = open_client(Servers(a=hanging), [A], max_tokens=1, timeout_seconds=0.05, retries=0)

    with pytest.raises(RolloutError, match=f"{A}: ReadTimeout .attempt 1, the last."):
        sample(client, requests_for("p", 1))


def test_a_hanging_server_does_not_hold_up_the_others() -> None:
    requests = requests_for("p", 64)

    completions = sample(open_client(Servers(a=hanging), max_tokens=1, timeout_seconds=0.2, retries=5), requests)

    assert_each_once(completions, requests)


def test_unexpected_exception_propagates_instead_of_hanging() -> None:
    async def broken(body: dict[str, Any]) -> httpx2.Response:
        raise KeyError("token 7")

    with pytest.raises(KeyError, match="token 7"):
        sample(open_client(Servers(a=broken, b=broken)), requests_for("p", 40))


def test_all_servers_down_for_longer_than_the_timeout_is_an_error() -> None:
    with pytest.raises(
        RolloutError, match=r"sampling has been waiting for a rollout server for .* s .*connection refused"
    ):
        sample(open_client(Servers(a=down, b=down), timeout_seconds=0.1, retries=0), requests_for("p", 32))


def test_cancelling_the_consumer_aborts_requests_and_frees_all_slots() -> None:
    servers = Servers(a=hanging)
    requests = requests_for("p", 24)

    async def stop_and_go_on() -> list[Completion]:
        async with asyncio.timeout(20), open_client(servers, [A]) as client:
            drawing = asyncio.create_task(collect(client, requests))
            await until(lambda: servers.in_flight["a"] == 16)
            drawing.cancel()
            await asyncio.wait([drawing])
            assert servers.in_flight["a"] == 0
            assert client.num_waiting == 0
            servers.handlers["a"] = healthy
            completions = await collect(client, requests)
            assert servers.most_in_flight["a"] == 16
            return completions

    assert_each_once(asyncio.run(stop_and_go_on()), requests)


def test_stream_cancelled_before_its_call_is_sent_frees_its_slots() -> None:
    servers, requests = Servers(), requests_for("p", 16)

    async def run() -> list[Completion]:
        async with asyncio.timeout(20), open_client(servers, [A]) as client:
            for num_steps in range(12):  # one of them falls between choosing a server and asking it
                drawing = asyncio.create_task(collect(client, requests))
                for _ in range(num_steps):
                    await asyncio.sleep(0)
                drawing.cancel()
                await asyncio.wait([drawing])
            return await collect(client, requests)

    assert_each_once(asyncio.run(run()), requests)
