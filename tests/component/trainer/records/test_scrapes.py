"""A learner waits for its last scrape only if one is to be expected."""

import asyncio
from types import SimpleNamespace

import pytest

from gvm_trainer.records import scrapes


@pytest.mark.parametrize(
    ("scraped", "end"),
    [
        ((), 100),
        ((95,), 100),  # somebody looked once
        ((60, 90, 120), 120),
        ((60, 62, 90, 92, 120), 120),  # two replicas
        ((60, 90), 136),  # Prometheus has just stopped
        ((0, 30), 100),
        ((-500, 99), 160),
        ((71, 100), 100),
    ],
)
def test_the_wait_ends_with_a_scrape_or_once_that_is_overdue(monkeypatch, scraped, end):
    clock, watcher = SimpleNamespace(now=-501), scrapes.Scrapes()

    async def a_second(_=None):
        clock.now += 1
        if clock.now in scraped:
            assert not list(watcher.collect())

    async def run():
        while clock.now < 100:
            await a_second()
        await watcher.wait_for_one_after(100)

    monkeypatch.setattr(scrapes, "time", SimpleNamespace(monotonic=lambda: clock.now))
    monkeypatch.setattr(scrapes, "asyncio", SimpleNamespace(sleep=a_second))
    asyncio.run(run())
    assert clock.now == end
