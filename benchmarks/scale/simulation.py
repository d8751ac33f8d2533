"""Models of vLLM servers on a clock of their own, which only advances while the event loop has nothing to do."""

import asyncio
import heapq
import itertools
import json
import selectors
from collections import deque
from collections.abc import AsyncIterator, Callable
from dataclasses import dataclass, field
from typing import Any

import httpx2

from gvm_trainer.rollouts import samples_api
from gvm_trainer.weight_sync.probes import PROBE_TOKENS
from gvm_vllm.samples_wire import EndLine, SampleLine, pack_logprobs, write_line

BLOCK = 256
"""Tokens that travel as one. A prompt has one block."""
LOGPROB = -0.5
PAUSE_SECONDS, PROBE_SECONDS = 3.0, 2.5
"""Assumed for loading the weights, and for a probe of a server that is reading its responses again."""


class Clock(asyncio.SelectorEventLoop):
    """An event loop in real time, with a second, simulated time. The work of threads takes none of that."""

    def __init__(self) -> None:
        self.now, self.num_working = 0.0, 0
        self._timers: list[tuple[float, int, asyncio.Future[None]]] = []
        self._order = itertools.count()
        clock = self

        class Selector(selectors.DefaultSelector):
            def select(self, timeout: float | None = None) -> Any:
                return super().select(0 if timeout != 0 and clock.advance() else timeout)

        super().__init__(Selector())

    def advance(self) -> bool:
        """Jump to the next simulated event, unless there is none or a thread is working."""
        if self.num_working or not self._timers:
            return False
        self.now, _, timer = heapq.heappop(self._timers)
        if not timer.done():
            timer.set_result(None)
        return True

    def after(self, seconds: float) -> asyncio.Future[None]:
        """Done after these simulated seconds."""
        heapq.heappush(self._timers, (self.now + seconds, next(self._order), timer := self.create_future()))
        return timer

    def holding(self, work: asyncio.Future[Any]) -> asyncio.Future[Any]:
        """Stop the simulated time until the work is done."""

        def release(_: object) -> None:
            self.num_working -= 1

        self.num_working += 1
        work.add_done_callback(release)
        return work

    def run_in_executor(self, *arguments: Any) -> asyncio.Future[Any]:  # type: ignore[override]  # passes them on
        """See `holding`."""
        return self.holding(super().run_in_executor(*arguments))


@dataclass(frozen=True, kw_only=True)
class Times:
    """A server's cache in tokens, and the seconds of a step, and of a cached, a generated and a prefilled token."""

    room: float
    step: float
    cached: float
    generated: float
    prefilled: float


@dataclass(eq=False, slots=True)
class _Sample:
    length: int
    on_end: Callable[[_Sample], None]
    starts: dict[int, int] = field(default_factory=dict)
    """The first block of each version."""
    drawn: int = 0


class Server:
    """As in vLLM, later samples are preempted if the cache is full, and all are read again after a sync."""

    def __init__(self, clock: Clock, times: Times, concurrency: int) -> None:
        self._clock, self._times, self._concurrency = clock, times, concurrency
        self.room = int(times.room / BLOCK)
        self.running, self.waiting = list[_Sample](), deque[_Sample]()
        self.version = self._loaded = 0
        self.used_seconds = 0.0
        """What its decoding would have taken if it had always been full."""
        self._stepping: asyncio.Task[None] | None = None

    def add(self, sample: _Sample) -> None:
        """Begin to draw it when there is room."""
        if self._stepping is None or self._stepping.done():
            self._stepping, self._loaded = asyncio.create_task(self._step()), self.version
        self.waiting.append(sample)

    async def _step(self) -> None:
        times = self._times
        while self.running or self.waiting:
            pause = 0.0
            if self._loaded != self.version:
                self.waiting.extendleft(reversed(self.running))
                self.running, self._loaded, pause = [], self.version, PAUSE_SECONDS
            held, num_read = self._schedule()
            for sample in self.running:
                sample.starts.setdefault(self._loaded, sample.drawn)
            num = len(self.running)
            work = BLOCK * ((held - num / 2) * BLOCK * times.cached + num * times.generated)
            await self._clock.after(pause + BLOCK * (num_read * times.prefilled + times.step) + work)
            self.used_seconds += work + max(held / self.room, num / self._concurrency) * BLOCK * times.step
            for sample in self.running:
                sample.drawn += 1
                if sample.drawn == sample.length:
                    sample.on_end(sample)
            self.running = [sample for sample in self.running if sample.drawn < sample.length]

    def _schedule(self) -> tuple[int, float]:
        """Returns the blocks that the running samples hold after the next step, and those that must be read first."""
        held, num_read = sum(sample.drawn + 2 for sample in self.running), 0.0
        while held > self.room:
            self.waiting.appendleft(self.running.pop())
            held -= self.waiting[0].drawn + 2
        while self.waiting and held + self.waiting[0].drawn + 2 <= self.room:
            self.running.append(sample := self.waiting.popleft())
            held += sample.drawn + 2
            num_read += sample.drawn + 1 / 4  # a group shares its prompt
        return held, num_read


class Servers(httpx2.AsyncBaseTransport):
    """The routes of the servers. `length` gives a response's blocks from its prompt's first token and its seed."""

    def __init__(self, clock: Clock, servers: list[Server], length: Callable[[int, int], int]) -> None:
        self.by_name = {f"server-{number}": server for number, server in enumerate(servers)}
        self._clock, self._length = clock, length

    async def handle_async_request(self, request: httpx2.Request) -> httpx2.Response:
        """Answer like a rollout server whose weights cannot be checked."""
        server = self.by_name[request.url.host]
        if request.url.path == samples_api.PATH:
            return httpx2.Response(200, content=self._answer(server, json.loads(request.content)))
        facts = {"cache_tokens": server.room, "weight_version": str(server.version)}
        status = 404 if request.url.path == "/weight_checker" else 200
        return httpx2.Response(status, json=[] if request.url.path.endswith("fingerprints") else facts)

    async def _answer(self, server: Server, call: dict[str, Any]) -> AsyncIterator[bytes]:
        lines: asyncio.Queue[bytes] = asyncio.Queue()
        is_probe = call["max_tokens"] <= PROBE_TOKENS
        if is_probe and server.running:
            await self._clock.after(PROBE_SECONDS)
        for row, (prompt, seed) in enumerate(call["rows"]):

            def on_end(sample: _Sample, row: int = row) -> None:
                tokens = [0] * sample.length, pack_logprobs([LOGPROB] * sample.length)
                spans = list(map(str, sample.starts)), list(sample.starts.values())[1:]
                lines.put_nowait(write_line(SampleLine(row, *tokens, "stop", *spans)))

            if is_probe:
                on_end(_Sample(1, on_end, {server.version: 0}))
            else:
                server.add(_Sample(self._length(call["prompts"][prompt][0], seed), on_end))
        for _ in call["rows"]:
            yield await lines.get()
        yield write_line(EndLine(len(call["rows"])))
