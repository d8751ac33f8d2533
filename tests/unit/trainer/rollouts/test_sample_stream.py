"""A stream over hand-written calls: samples are batched, and each arrives once even if calls fail."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence

import pytest
from drawn_samples import completion_of

from gvm_tasks.datatypes.completion import Completion, SampleRequest
from gvm_trainer.rollouts.servers import RolloutError
from gvm_trainer.rollouts.stream import Call, CallDemand, CallEnd, Row, SampleStream


def requests(count: int, *, start: int = 0) -> list[SampleRequest]:
    return [SampleRequest(token_ids=(1,), seed=i) for i in range(start, start + count)]


def completion(row: Row) -> Completion:
    return completion_of(row.request, (row.request.seed,))


class FakeCall:
    """Draws `good` of its samples (all, if None) and then ends as said: by a `CallEnd`, or an error."""

    def __init__(
        self, servers: Servers, places: int, *, good: int | None = None, end: CallEnd | Exception | None = None
    ) -> None:
        self.servers, self.places, self.good, self.end = servers, places, good, end
        servers.busy += places

    async def draw(self, rows: Sequence[Row]) -> AsyncIterator[tuple[Row, Completion] | CallEnd]:
        self.servers.calls.append([row.request.seed for row in rows])
        await self.servers.gate.wait()
        for row in list(reversed(rows))[: self.good]:
            await asyncio.sleep(0)
            yield row, completion(row)
        if isinstance(self.end, Exception):
            raise self.end
        if self.end:
            yield self.end

    def close(self) -> None:
        self.servers.busy -= self.places
        self.places = 0
        self.servers.changed.set()


class Servers:
    """Has `num_places`; the next calls end as `ends` says, later ones well."""

    def __init__(self, num_places: int = 1000, *ends: tuple[int, CallEnd | Exception]) -> None:
        self.num_places, self.ends = num_places, list(ends)
        self.calls: list[list[int]] = []
        self.wanted: list[CallDemand] = []
        self.failures: list[Exception] = []
        self.busy = 0
        self.gate = asyncio.Event()
        self.gate.set()
        self.changed = asyncio.Event()

    async def room(self, wanted: Callable[[], CallDemand]) -> tuple[Call, int]:
        await asyncio.sleep(0)
        while self.num_places - self.busy < wanted().fewest and not self.failures:
            self.changed.clear()
            await self.changed.wait()
        if self.failures:
            raise self.failures.pop()
        self.wanted.append(wanted())
        num = min(wanted().most, self.num_places - self.busy)
        good, end = self.ends.pop(0) if self.ends else (None, None)
        return FakeCall(self, num, good=good, end=end), num


def run[T](main: Callable[[], Awaitable[T]]) -> T:
    async def limited() -> T:
        async with asyncio.timeout(10):
            result = await main()
        assert asyncio.all_tasks() == {asyncio.current_task()}
        return result

    return asyncio.run(limited())


def draw(servers: Servers, count: int, *, retries: int = 2) -> list[int]:
    async def collect() -> list[int]:
        async with SampleStream(servers.room, retries=retries) as stream:
            completions = await asyncio.gather(*(stream.draw(request) for request in requests(count)))
        assert (stream.num_asked, stream.num_drawn) == (count, count)
        return [c.token_ids[0] for c in completions]

    token_ids = run(collect)
    assert servers.busy == 0
    return token_ids


def test_simultaneous_requests_are_batched_up_to_256() -> None:
    servers = Servers()

    assert draw(servers, 300) == list(range(300))

    assert servers.calls == [[*range(256)], [*range(256, 300)]]
    assert servers.wanted == [CallDemand(16, 256), CallDemand(16, 44)]


def test_requests_are_ordered_by_urgency_then_by_arrival() -> None:
    servers = Servers(16)
    urgencies = [False, True] * 16

    async def main() -> None:
        async with SampleStream(servers.room, retries=0) as stream:
            await asyncio.gather(*(stream.draw(r, is_urgent=u) for r, u in zip(requests(32), urgencies, strict=True)))

    run(main)

    assert servers.calls == [[*range(1, 32, 2)], [*range(0, 32, 2)]]


def test_retried_sample_keeps_its_queue_position() -> None:
    servers = Servers(16, (1, CallEnd("lost", counts=False)))

    assert draw(servers, 32) == list(range(32))

    assert servers.calls == [[*range(16)], [*range(15), 16], [*range(17, 32)]]


def test_urgent_sample_is_batched_with_waiting_samples_or_sent_alone() -> None:
    servers = Servers(300)

    async def main() -> None:
        servers.gate.clear()
        async with SampleStream(servers.room, retries=0) as stream:
            busy = [asyncio.create_task(stream.draw(request)) for request in requests(260)]
            await until(lambda: len(servers.calls) == 2)
            busy.append(asyncio.create_task(stream.draw(*requests(1, start=260), is_urgent=True)))
            await until(lambda: len(servers.calls) == 3)
            busy += [asyncio.create_task(stream.draw(request)) for request in requests(60, start=261)]
            await asyncio.sleep(0.01)  # 39 places are free and taken, 21 samples wait
            busy.append(asyncio.create_task(stream.draw(*requests(1, start=321), is_urgent=True)))
            servers.gate.set()
            await asyncio.gather(*busy)

    run(main)

    assert [len(call) for call in servers.calls[:4]] == [256, 4, 1, 39]
    assert servers.calls[4][:2] == [321, 300]


def test_small_batch_is_not_held_to_the_minimum_call_size() -> None:
    servers = Servers()

    draw(servers, 3)

    assert servers.wanted == [CallDemand(3, 3)]


def test_call_contents_are_chosen_when_capacity_is_available() -> None:
    servers = Servers(40)

    async def main() -> None:
        servers.gate.clear()
        async with SampleStream(servers.room, retries=0) as stream:
            first = [asyncio.create_task(stream.draw(request)) for request in requests(40)]
            await until(lambda: len(servers.calls) == 1)
            late = [asyncio.create_task(stream.draw(request)) for request in requests(1, start=40)]
            await asyncio.sleep(0.01)  # the one is waited for a place by now
            late += [asyncio.create_task(stream.draw(request)) for request in requests(30, start=41)]
            servers.gate.set()
            await asyncio.gather(*first, *late)

    run(main)

    assert servers.calls == [[*range(40)], [*range(40, 71)]]


async def until(is_so: Callable[[], bool]) -> None:
    while not is_so():
        await asyncio.sleep(0)


def test_only_unfinished_samples_of_a_call_are_retried() -> None:
    servers = Servers(1000, (15, CallEnd("lost", counts=False)))

    assert draw(servers, 20, retries=0) == list(range(20))

    assert servers.calls == [[*range(20)], [0, 1, 2, 3, 4]]


def test_lost_servers_do_not_use_up_retries() -> None:
    lost = CallEnd("lost", counts=False)
    servers = Servers(1000, *[(0, lost)] * 50)

    assert draw(servers, 4, retries=0) == [0, 1, 2, 3]
    assert len(servers.calls) == 51


def test_exhausted_retries_raise_an_error_with_the_cause() -> None:
    servers = Servers(1000, *[(0, CallEnd("rollout server http://a: HTTP 500: engine died"))] * 3)

    with pytest.raises(RolloutError, match=r"http://a: HTTP 500: engine died \(attempt 3, the last\)"):
        draw(servers, 4, retries=2)

    assert len(servers.calls) == 3
    assert servers.busy == 0


def test_failures_within_the_retry_limit_succeed() -> None:
    servers = Servers(1000, *[(1, CallEnd("failed"))] * 2)

    assert draw(servers, 4, retries=2) == [0, 1, 2, 3]


def test_call_that_silently_omits_samples_counts_as_failed() -> None:
    class Silent(Servers):
        async def room(self, wanted: Callable[[], CallDemand]) -> tuple[Call, int]:
            return FakeCall(self, 4, good=0), 4

    with pytest.raises(RolloutError, match="ended without all of its samples"):
        draw(Silent(), 4, retries=1)


@pytest.mark.parametrize("error", [RolloutError("refused"), ZeroDivisionError("a fault of our own")])
def test_call_error_reaches_only_its_unfinished_requests(error: Exception) -> None:
    servers = Servers(1000, (1, error))

    async def main() -> list[Completion | BaseException]:
        async with SampleStream(servers.room, retries=0) as stream:
            first = await asyncio.gather(*map(stream.draw, requests(3)), return_exceptions=True)
            return [*first, await stream.draw(*requests(1, start=3))]

    first, second, third, later = run(main)

    assert first is second is error
    assert isinstance(third, Completion)
    assert isinstance(later, Completion)
    assert servers.busy == 0


@pytest.mark.parametrize("error", [RolloutError("sampling has waited 60 s"), ValueError("a fault of our own")])
def test_capacity_error_fails_waiting_requests_but_not_later_ones(error: Exception) -> None:
    servers = Servers()

    async def main() -> list[Completion | BaseException]:
        async with SampleStream(servers.room, retries=0) as stream:
            servers.failures.append(error)
            first = await asyncio.gather(*map(stream.draw, requests(2)), return_exceptions=True)
            return [*first, await stream.draw(*requests(1, start=2))]

    first, second, later = run(main)

    assert first is second is error
    assert isinstance(later, Completion)
    assert servers.calls == [[2]]


@pytest.mark.parametrize("num_steps", range(8))
def test_closing_a_stream_cancels_waiters_and_frees_all_slots(num_steps: int) -> None:
    servers = Servers(16)
    servers.gate.clear()

    async def main() -> None:
        async with SampleStream(servers.room, retries=0) as stream:
            drawing = [asyncio.create_task(stream.draw(request)) for request in requests(40)]
            for _ in range(num_steps):
                await asyncio.sleep(0)
        if num_steps:  # before that none was asked for
            done, _ = await asyncio.wait(drawing)
            assert all(task.cancelled() for task in done)
        else:
            for task in drawing:
                task.cancel()
            await asyncio.wait(drawing)

    run(main)

    assert servers.busy == 0
