"""Servers and learner on the same GPUs. The servers start first, and have decided whether both fit.

If so, the learner keeps to the memory that they leave. Otherwise using one role moves the other's memory to the host.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, replace
from functools import partial

import torch

from gvm_api.errors import InvalidInputError
from gvm_api.gpu_time.server_memory import CUDA_CONTEXT
from gvm_api.spec import JobSpec
from gvm_trainer.engine.collective import Collective
from gvm_trainer.rollouts.servers import Address, RolloutError
from gvm_trainer.weight_sync.control import ServerControl, open_http
from gvm_trainer.weight_sync.reachable import connected

_POLL_SECONDS = 1.0


class Turns:
    """Keeps track of who is using the GPUs. At first it is the learner; see `make_room`.

    `urls` are those of the servers that can sleep, and `timeout_seconds` limits putting one to sleep or waking it.
    """

    def __init__(self, collective: Collective, urls: Sequence[str], *, timeout_seconds: float) -> None:
        self._collective, self._urls, self._timeout_seconds = collective, urls, timeout_seconds
        self._learner_has_gpus, self._have_dropped = True, False
        self._changing = asyncio.Lock()

    async def learner(self, *, drops_weights: bool) -> None:
        """Give the GPUs to the learner, unless it already has them."""
        # A cancelled caller must not leave the change half done.
        await asyncio.shield(self._hand_to_learner(drops_weights))

    async def servers(self) -> bool:
        """Give the GPUs to the servers, unless they have them. Returns whether they have woken up without weights."""
        await asyncio.shield(self._hand_to_servers())
        have_dropped, self._have_dropped = self._have_dropped, False
        return have_dropped

    async def _hand_to_learner(self, drops_weights: bool) -> None:
        async with self._changing:
            if not self._learner_has_gpus:
                self._have_dropped |= drops_weights
                sleep = partial(ServerControl.sleep, drops_weights=drops_weights)
                await _call_servers(self._urls, sleep, self._timeout_seconds)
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
    drops_weights: bool

    async def in_worker[T](self, call: Callable[[], T]) -> T:
        await self.turns.learner(drops_weights=self.drops_weights)
        return await Collective.in_worker(self, call)


def with_gpu_turns(collective: Collective, turns: Turns) -> Collective:
    """The learner's engines, which get the GPUs before each call."""
    return _CollectiveInTurn(
        gang=collective.gang, engine=collective.engine, worker=collective.worker, turns=turns, drops_weights=False
    )


def takes_turns(collective: Collective) -> bool:
    """Whether calling the engines makes the servers sleep."""
    return isinstance(collective, _CollectiveInTurn)


def for_updates(collective: Collective, spec: JobSpec) -> Collective:
    """The same engines, for calls that a sync follows. The servers keep no weights that it replaces."""
    keeps_some = spec.model.lora is not None or any(
        name.startswith(("quantization", "spec"))
        for name in spec.rollout.engine_args  # scales, or a draft model
    )
    if keeps_some or not isinstance(collective, _CollectiveInTurn):
        return collective
    return replace(collective, drops_weights=True)


@dataclass(frozen=True, kw_only=True, slots=True)
class Room:
    """What the servers leave to the learner."""

    sleeping: tuple[str, ...] = ()
    """URLs of the servers with which it has to take turns."""
    taken: float = 0.0
    """The share of each GPU's memory that the others hold."""

    def keep_within(self, device: torch.device) -> None:
        """Limit torch's allocator. It would otherwise cache the free memory that a server needs at its peak."""
        if self.taken:
            context = CUDA_CONTEXT / torch.cuda.get_device_properties(device).total_memory
            torch.cuda.set_per_process_memory_fraction(max(0.0, 1 - self.taken - context), device)


async def make_room(urls: Sequence[str], spec: JobSpec) -> Room:
    """Wait until all servers are up. Those that cannot stay then sleep, so that the learner can load its model.

    Raises:
        RolloutError: a server is not ready within the startup deadline.
        InvalidInputError: servers and learner have to take turns, but the job overlaps them.
    """
    startup_seconds, timeout_seconds = spec.run_policy.startup_deadline_seconds, spec.weight_sync.timeout_seconds
    shares: dict[str, float | None] = {}
    async with open_http(timeout_seconds) as http:
        try:
            async with asyncio.timeout(startup_seconds):
                for url in urls:
                    control = ServerControl(http, url, timeout_seconds=timeout_seconds)
                    while not await control.is_up():
                        await asyncio.sleep(_POLL_SECONDS)
                    shares[url] = await control.lasting_share()
        except TimeoutError as error:
            raise RolloutError(f"rollout server {url}: not up after {startup_seconds:g} s") from error
    sleeping = tuple(url for url, share in shares.items() if share is None)
    if sleeping and spec.algorithm.max_staleness:
        raise InvalidInputError(
            "spec.algorithm.maxStaleness",
            f"{spec.algorithm.max_staleness} samples during training, but servers and learner have to take turns on "
            "these GPUs",
            "make both fit with a lower learner.microBatchTokens or rollout.maxResponseTokens, as gvm plan shows. "
            "A new run can also set it to 0",
        )
    await _call_servers(sleeping, ServerControl.sleep, timeout_seconds)
    return Room(sleeping=sleeping, taken=max(share or 0.0 for share in shares.values()))


async def _call_servers(
    urls: Sequence[str], step: Callable[[ServerControl], Awaitable[None]], timeout_seconds: float
) -> None:
    """Call all servers. One that cannot be reached is ignored, because it does not hold a GPU."""
    async with connected(map(Address, urls), timeout_seconds) as reachable:
        await reachable.call_all(step)
