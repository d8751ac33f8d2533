"""Repeats an episode whose tool or agent met an outage, with the turns that the policy has already taken."""

import asyncio
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, nullcontext
from copy import copy
from functools import partial

from gvm_tasks.datatypes.completion import Completion
from gvm_tasks.datatypes.constraint import Constraint
from gvm_tasks.environments.base import Generate
from gvm_tasks.environments.blame import AgentError
from gvm_tasks.environments.recorder import Recorder
from gvm_tasks.images.placement import ModelInput
from gvm_tasks.workers.outages import Service
from gvm_tasks.workers.services import Services
from gvm_tasks.workers.text import CallError

type Play = Callable[[int, Generate], Awaitable[Recorder]]
"""Plays one prompt with a seed."""

_PROBE_EVERY = 64
"""The interval at which an agent's exceptions of one class are checked for an outage. The first always is."""


class Repeater:
    """Plays at most `concurrency` episodes at a time, and none while a tool is down. Probes go before all that wait."""

    def __init__(self, services: Services, *, concurrency: int) -> None:
        self._services, self._concurrency, self._places = services, concurrency, asyncio.Semaphore(concurrency)
        self._turnstile = asyncio.Lock()
        """Lets only one ordinary episode queue for a place, so that urgent ones pass the others."""
        self._by_name: dict[str, Service] = {}
        self._controls: dict[str, tuple[int, _KeptTurns]] = {}
        """By the name of a tool: the seed and the turns of the last episode in which it has worked."""
        self._num_raised: Counter[object] = Counter()
        """By class: the agent's exceptions since the last outage."""
        self._probing = asyncio.Lock()
        self._num_outages = 0

    async def play(self, play: Play, seed: int, generate: Generate, *, is_urgent: bool = False) -> Recorder:
        """An episode in which nothing has failed because of an outage.

        Raises:
            OutageError: an outage has lasted until the deadline.
        """
        async with self._place(is_urgent=is_urgent):
            for service in list(self._by_name.values()):
                await service.until_available()
            episode, examined = _Episode(partial(play, seed), generate), set[str]()
            try:
                played = await self._play_past_outages(episode)
                while name := next((name for name, e in played.calls.items() if e and name not in examined), None):
                    examined.add(name)
                    played = await self._repeat(episode, name, played.calls[name])
                    error = played.calls.get(name)
                    if error and error.is_due_to_response:
                        error.note_control(has_worked=await self._works_for_prompt(play, name))
            finally:
                episode.turns.close()
        for name, error in played.calls.items():
            if error is None:
                self._service(name).worked(partial(episode.play_with, name))
                self._controls[name] = seed, episode.turns
        return played

    async def close(self) -> None:
        """End the probes."""
        await asyncio.gather(*(service.close() for service in self._by_name.values()))

    @asynccontextmanager
    async def _place(self, *, is_urgent: bool) -> AsyncIterator[None]:
        async with nullcontext() if is_urgent else self._turnstile:
            await self._places.acquire()
        try:
            yield
        finally:
            self._places.release()

    async def _play_past_outages(self, episode: _Episode) -> Recorder:
        """Play the episode. An agent's own exception only repeats it if episodes that have worked fail too.

        That happens if, for example, the agent reads a proxy's error page as JSON.
        """
        while True:
            num_outages = self._num_outages
            played = await episode.play()
            if not isinstance(error := played.result, AgentError) or error.blame == "policy":
                return played
            async with self._probing:
                if self._num_outages == num_outages and not await self._was_outage(error):
                    return played

    async def _was_outage(self, error: AgentError) -> bool:
        if error.name not in self._controls:  # there is nothing to probe with
            return False
        is_due = self._num_raised[error.cause] % _PROBE_EVERY == 0
        self._num_raised[error.cause] += 1
        if not (is_due and await self._service(error.name).was_down(error)):
            return False
        self._num_outages += 1
        self._num_raised.clear()
        return True

    async def _repeat(self, episode: _Episode, name: str, failure: CallError | None) -> Recorder:
        try:
            return await self._service(name).call(partial(episode.play_with, name), retries=1, failure=failure)
        except CallError:  # the episode itself is at fault, and counts as it is
            return episode.latest

    async def _works_for_prompt(self, play: Play, name: str) -> bool:
        """Whether the tool works if the prompt gets another episode's turns, for as long as there are any."""
        if name not in self._controls:
            return False
        seed, turns = self._controls[name]
        control = copy(turns)
        control.has_run_out = False
        return not _failure_of(await play(seed, control), name) or control.has_run_out

    def _service(self, name: str) -> Service:
        if name not in self._by_name:
            self._by_name[name] = self._services.tool(name, concurrency=self._concurrency)
        return self._by_name[name]


def _failure_of(played: Recorder, name: str) -> CallError | None:
    return played.result if isinstance(played.result, AgentError) else played.calls.get(name)


class _Episode:
    latest: Recorder

    def __init__(self, play: Callable[[Generate], Awaitable[Recorder]], generate: Generate) -> None:
        self._play, self.turns = play, _KeptTurns(generate)

    async def play(self) -> Recorder:
        self.latest = await self._play(self.turns)
        return self.latest

    async def play_with(self, name: str) -> Recorder:
        """Play the episode, and raise the named tool's failure if there is one."""
        played = await self.play()
        if error := _failure_of(played, name):
            raise error
        return played


class _KeptTurns:
    """A `Generate` that draws each turn once. After `close`, it replays the kept turns regardless of tool results."""

    def __init__(self, generate: Generate) -> None:
        self._generate: Generate | None = generate
        self.max_tokens = generate.max_tokens
        self._by_seed: dict[int, tuple[int, Completion]] = {}
        self.has_run_out = False

    async def __call__(
        self, token_ids: ModelInput, seed: int, max_tokens: int | None = None, constraint: Constraint | None = None
    ) -> Completion:
        request, kept = hash((token_ids, max_tokens, constraint)), self._by_seed.get(seed)
        if kept is not None and (kept[0] == request or self._generate is None):
            return kept[1]
        if self._generate is None:
            self.has_run_out = True
            raise CallError("asked for a turn that the episode did not have before")
        completion = await self._generate(token_ids, seed, max_tokens, constraint)
        self._by_seed[seed] = (request, completion)
        return completion

    def close(self) -> None:
        self._generate = None
