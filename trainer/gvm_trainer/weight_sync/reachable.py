"""Calls to all servers of a weight sync, which goes on without those that cannot be reached."""

import asyncio
from collections.abc import Awaitable, Callable

from gvm_trainer.rollouts.servers import Address, ServerError, ServerGoneError
from gvm_trainer.weight_sync.contract import UnreachableError
from gvm_trainer.weight_sync.control import ServerControl

Step = Callable[[ServerControl], Awaitable[None]]


class ReachableServers:
    """The servers of a sync, without those that turned out to be unreachable."""

    def __init__(self, controls: dict[Address, ServerControl]) -> None:
        self._controls = controls
        self.lost: dict[str, ServerError] = {}
        """Errors of the unreachable servers by URL."""

    @property
    def addresses(self) -> list[Address]:
        """The addresses of all servers, including unreachable ones."""
        return list(self._controls)

    async def call_one[T](self, address: Address, step: Callable[[ServerControl], Awaitable[T]]) -> T | None:
        """Call one server. None if it cannot be reached."""
        if address.url in self.lost:
            return None
        try:
            async with address.while_listed():
                return await step(self._controls[address])
        except (UnreachableError, ServerGoneError) as error:
            self.lost.setdefault(address.url, error)
            return None

    async def call_all(self, step: Step) -> None:
        """Call every server, then raise the first error, so that none is still working when the caller continues."""
        for address, outcome in await self._gather_errors(step):
            if isinstance(outcome, UnreachableError | ServerGoneError):
                self.lost.setdefault(address.url, outcome)
            elif outcome is not None:
                raise outcome

    async def try_call_all(self, step: Step) -> None:
        """Call every server, including those that were unreachable, and ignore errors."""
        await self._gather_errors(step, with_lost=True)

    async def _gather_errors(
        self, step: Step, *, with_lost: bool = False
    ) -> list[tuple[Address, BaseException | None]]:
        """Call the servers concurrently. Returns each one's address with its error, or with None."""

        async def call_server(address: Address, control: ServerControl) -> None:
            async with address.while_listed():
                await step(control)

        chosen = {a: control for a, control in self._controls.items() if with_lost or a.url not in self.lost}
        outcomes = await asyncio.gather(*(call_server(*pair) for pair in chosen.items()), return_exceptions=True)
        return list(zip(chosen, outcomes, strict=True))
