"""Calls to all servers of a weight sync, which goes on without those that cannot be reached."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from contextlib import asynccontextmanager

from gvm_trainer.rollouts.servers import Address, ServerError, ServerGoneError
from gvm_trainer.weight_sync.contract import UnreachableError
from gvm_trainer.weight_sync.control import ServerControl, open_http, wait_for_all

_UNLISTED_SECONDS = 2.0
"""Time in which a server that has left DNS can receive a call. Its answer may never come."""


class ReachableServers:
    """The servers of a sync, without those that turned out to be unreachable."""

    def __init__(self, controls: dict[Address, ServerControl]) -> None:
        self.controls = controls
        self.lost: dict[str, ServerError] = {}
        """Errors of the unreachable servers by URL."""

    async def call_one[T](self, address: Address, step: Callable[[ServerControl], Awaitable[T]]) -> T | None:
        """Call one server. None if it cannot be reached."""
        if address.url in self.lost:
            return None
        try:
            async with address.while_listed():
                return await step(self.controls[address])
        except (UnreachableError, ServerGoneError) as error:
            self.lost.setdefault(address.url, error)
            return None

    async def call_all[T](self, step: Callable[[ServerControl], Awaitable[T]]) -> list[T | None]:
        """`call_one` for every server, see `wait_for_all`."""
        return await wait_for_all(self.call_one(address, step) for address in self.controls)

    async def try_call_all(self, step: Callable[[ServerControl], Awaitable[None]]) -> None:
        """Call every server, including those that were unreachable, and ignore errors.

        A server also leaves DNS while its engine hangs. If that recovers, it works off its calls, and must not stay
        paused by an earlier one.
        """
        anew = ReachableServers(self.controls)

        async def call(address: Address) -> None:
            await anew.call_one(address, step)
            if address.is_gone:
                await asyncio.wait_for(step(self.controls[address]), _UNLISTED_SECONDS)

        await asyncio.gather(*map(call, self.controls), return_exceptions=True)


@asynccontextmanager
async def connected(addresses: Iterable[Address], timeout_seconds: float) -> AsyncIterator[ReachableServers]:
    """These servers, with a time limit for each call."""
    async with open_http(timeout_seconds) as http:
        yield ReachableServers({a: ServerControl(http, a.url, timeout_seconds=timeout_seconds) for a in addresses})
