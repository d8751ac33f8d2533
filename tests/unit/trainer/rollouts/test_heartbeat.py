"""A server that stops answering is reported until it answers again."""

import asyncio

import httpx2
from rollout_servers import A, B

from gvm_trainer.rollouts import heartbeat


def test_the_limits_name_a_server_within_two_minutes() -> None:
    assert heartbeat.NUM_MISSES * (heartbeat.PAUSE_SECONDS + heartbeat.TIMEOUT_SECONDS) + heartbeat.PAUSE_SECONDS < 120


def test_a_silent_server_is_named_after_two_misses_and_until_it_answers(monkeypatch) -> None:
    monkeypatch.setattr(heartbeat, "PAUSE_SECONDS", 0)
    named: list[str | None] = []

    async def main() -> None:
        done = asyncio.Event()

        def answer(request: httpx2.Request) -> httpx2.Response:
            if request.url.host == "b":
                named.append(watch.silent and watch.silent.target)
                if len(named) <= 3:
                    raise httpx2.ReadTimeout("")
                if len(named) == 5:
                    done.set()
            return httpx2.Response(200)

        async with httpx2.AsyncClient(transport=httpx2.MockTransport(answer)) as http, asyncio.timeout(30):
            watch = heartbeat.Heartbeat(http, lambda: [A, B])
            running = asyncio.create_task(watch.run())
            await done.wait()
            running.cancel()

    asyncio.run(main())
    assert named[:5] == [None, None, B, B, None]
