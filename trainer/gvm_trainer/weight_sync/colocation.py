"""Servers and learner take turns on the same GPUs. Using one of them moves the other's memory to the host."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass

from gvm_trainer.engine.collective import Collective
from gvm_trainer.rollouts.servers import Address, RolloutError
from gvm_trainer.weight_sync.control import ServerControl, open_http
from gvm_trainer.weight_sync.reachable import ReachableServers

_POLL_SECONDS = 1.0


class Turns:
    """Keeps track of who is using the GPUs. At first it is the learner; see `put_to_sleep`.

    Args:
        collective: the learner's engines.
        urls: URLs of the servers.
        timeout_seconds: time limit for putting a server to sleep, or waking it up.
    """

    def __init__(self, collective: Collective, urls: Sequence[str], *, timeout_seconds: float) -> None:
        self._collective, self._urls, self._timeout_seconds = collective, urls, timeout_seconds
        self._learner_has_gpus = True
        self._changing = asyncio.Lock()

    async def learner(self) -> None:
        """Give the GPUs to the learner, unless it already has them."""
        await asyncio.shield(self._hand_to_learner())  # a cancelled caller must not leave the change half done

    async def servers(self) -> None:
        """Give the GPUs to the servers, unless they already have them. They wake up with their previous weights."""
        await asyncio.shield(self._hand_to_servers())

    async def _hand_to_learner(self) -> None:
        async with self._changing:
            if not self._learner_has_gpus:
                await _call_servers(self._urls, ServerControl.sleep, self._timeout_seconds)
                await self._collective.call(self._collective.engine.take_gpu)
                self._learner_has_gpus = True

    async def _hand_to_servers(self) -> None:
        async with self._changing:
            if self._learner_has_gpus:
                await self._collective.call(self._collective.engine.leave_gpu)
                await _call_servers(self._urls, ServerControl.wake, self._timeout_seconds)
                self._learner_has_gpus = False


@dataclass(frozen=True, kw_only=True, slots=True)
class _CollectiveInTurn(Collective):
    turns: Turns

    async def in_worker[T](self, call: Callable[[], T]) -> T:
        await self.turns.learner()
        return await Collective.in_worker(self, call)


def with_gpu_turns(collective: Collective, turns: Turns) -> Collective:
    """The learner's engines, which get the GPUs before each call."""
    return _CollectiveInTurn(gang=collective.gang, engine=collective.engine, worker=collective.worker, turns=turns)


async def put_to_sleep(urls: Sequence[str], *, startup_seconds: float, timeout_seconds: float) -> None:
    """Wait until all servers are up, then free their GPUs for a learner that has not loaded its model yet.

    Raises:
        RolloutError: a server is not ready within `startup_seconds`.
    """
    async with open_http(timeout_seconds) as http:
        try:
            async with asyncio.timeout(startup_seconds):
                for url in urls:
                    while not await ServerControl(http, url, timeout_seconds=timeout_seconds).is_up():
                        await asyncio.sleep(_POLL_SECONDS)
        except TimeoutError as error:
            raise RolloutError(f"rollout server {url}: not up after {startup_seconds:g} s") from error
    await _call_servers(urls, ServerControl.sleep, timeout_seconds)


async def _call_servers(
    urls: Sequence[str], step: Callable[[ServerControl], Awaitable[None]], timeout_seconds: float
) -> None:
    """Call all servers. One that cannot be reached is ignored, because it does not hold a GPU."""
    async with open_http(timeout_seconds) as http:
        controls = {Address(url): ServerControl(http, url, timeout_seconds=timeout_seconds) for url in urls}
        await ReachableServers(controls).call_all(step)
