"""A queue of keys, each at most once, never two at a time, now or later.

add           twice is once · while at work is once more, when that is done
add_after     the earliest counts, whichever came first · an add overtakes it · negative is now
forget        what was asked for later, not what is due
"""

import asyncio
from collections.abc import Coroutine
from typing import Any

from gvm_operator.runtime.workqueue import WorkQueue


def run(scene: Coroutine[Any, Any, None]) -> None:
    async def limited() -> None:
        await asyncio.wait_for(scene, timeout=20)

    asyncio.run(limited())


def test_keys_come_in_the_order_in_which_they_were_added_each_once() -> None:
    async def scene() -> None:
        queue: WorkQueue[str] = WorkQueue()
        for key in ("b", "a", "b", "b"):
            queue.add(key)
        assert len(queue) == 2
        assert [await queue.get(), await queue.get()] == ["b", "a"]
        assert len(queue) == 0

    run(scene())


def test_key_added_during_processing_is_requeued_once_when_done() -> None:
    async def scene() -> None:
        queue: WorkQueue[str] = WorkQueue()
        queue.add("a")
        assert await queue.get() == "a"
        queue.add("a")
        queue.add("a")
        assert len(queue) == 0, "two workers must not meet at one job"
        queue.done("a")
        assert len(queue) == 1
        assert await queue.get() == "a"
        queue.done("a")
        assert len(queue) == 0

    run(scene())


def test_finished_key_is_not_requeued_unless_added_again() -> None:
    async def scene() -> None:
        queue: WorkQueue[str] = WorkQueue()
        queue.add("a")
        queue.done(await queue.get())
        assert len(queue) == 0
        queue.add("a")
        assert await queue.get() == "a"

    run(scene())


def test_no_key_is_processed_concurrently_or_lost() -> None:
    async def scene() -> None:
        queue: WorkQueue[int] = WorkQueue()
        at_work: set[int] = set()
        last_seen: dict[int, int] = {}
        state = dict.fromkeys(range(5), 0)

        async def work() -> None:
            while True:
                key = await queue.get()
                assert key not in at_work
                at_work.add(key)
                await asyncio.sleep(0)
                last_seen[key] = state[key]
                await asyncio.sleep(0)
                at_work.discard(key)
                queue.done(key)

        workers = [asyncio.create_task(work()) for _ in range(3)]
        for number in range(1, 201):
            key = number * 7 % 5
            state[key] = number
            (queue.add if number % 3 else lambda key: queue.add_after(key, 0.001))(key)
            if number % 4 == 0:
                await asyncio.sleep(0)
        while last_seen != state:
            await asyncio.sleep(0.001)
        for worker in workers:
            worker.cancel()
        ends = await asyncio.gather(*workers, return_exceptions=True)
        assert list(map(type, ends)) == [asyncio.CancelledError] * 3, "no worker got a key that another one had"

    run(scene())


def test_earlier_of_two_delays_wins_in_either_order() -> None:
    async def scene() -> None:
        queue: WorkQueue[str] = WorkQueue()
        queue.add_after("a", 600)
        queue.add_after("a", 0.01)
        queue.add_after("b", 0.02)
        queue.add_after("b", 600)
        assert len(queue) == 0
        assert [await queue.get(), await queue.get()] == ["a", "b"]

    run(scene())


def test_negative_delay_is_due_immediately() -> None:
    async def scene() -> None:
        queue: WorkQueue[str] = WorkQueue()
        queue.add_after("a", -5)
        assert await queue.get() == "a"

    run(scene())


def test_immediate_add_cancels_a_delayed_add() -> None:
    async def scene() -> None:
        queue: WorkQueue[str] = WorkQueue()
        queue.add_after("a", 0.02)
        queue.add("a")
        queue.done(await queue.get())
        await asyncio.sleep(0.05)
        assert len(queue) == 0

    run(scene())


def test_delay_that_expires_during_processing_waits_until_done() -> None:
    async def scene() -> None:
        queue: WorkQueue[str] = WorkQueue()
        queue.add("a")
        await queue.get()
        queue.add_after("a", 0.01)
        await asyncio.sleep(0.05)
        assert len(queue) == 0
        queue.done("a")
        assert await queue.get() == "a"

    run(scene())


def test_forget_cancels_delayed_keys_but_not_due_keys() -> None:
    async def scene() -> None:
        queue: WorkQueue[str] = WorkQueue()
        queue.add("due")
        queue.add_after("a", 0.01)
        queue.forget("a")
        queue.forget("due")
        queue.forget("never heard of")
        await asyncio.sleep(0.05)
        assert await queue.get() == "due"
        assert len(queue) == 0

    run(scene())
