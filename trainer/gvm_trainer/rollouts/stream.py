"""Combines single samples into calls: each request is sent as soon as a server has room.

Decides which samples share a call, which go first, and which are requested again. The samples of a call return one by
one, and those that were not drawn wait for the next call to any server. So a lost server costs only its unanswered
samples.
"""

import asyncio
import heapq
import math
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import NamedTuple, Protocol, Self

from gvm_tasks.datatypes.completion import Completion, SampleRequest
from gvm_tasks.datatypes.constraint import ConstraintError
from gvm_tasks.images.image import Image
from gvm_tasks.images.placement import placed_in
from gvm_trainer.rollouts.servers import RolloutError

FEWEST_ROWS = 16
"""A busy server gets no call with fewer samples, unless no more are waiting, because each call costs milliseconds.

An urgent sample does not wait for others. If others are waiting they join its call, otherwise it is sent alone.
"""

MOST_ROWS = 256
"""Largest number of samples in a call. More are not faster, and would leave nothing for other servers."""

MOST_PIXELS = 2**24
"""A call takes no further sample once its images have this many pixels, each of which takes up to 4 bytes."""


@dataclass(slots=True, eq=False)
class Row:
    """A sample being requested."""

    request: SampleRequest
    answer: asyncio.Future[Completion]
    turn: tuple[bool, int]
    """Sort key: the smallest is sent first. It stays the same if the sample is requested again."""
    num_failures: int = 0
    """Number of calls that accepted the sample but did not draw it."""
    suspect: str = ""
    """That of its last `CallEnd`."""

    @property
    def is_urgent(self) -> bool:
        """Whether it goes before all samples that are not, also in the server."""
        return not self.turn[0]

    def __lt__(self, other: Self) -> bool:
        """Whether this sample is sent before the other."""
        return self.turn < other.turn


type Drawn = tuple[Row, Completion | ConstraintError]
"""A sample with its final answer."""


@dataclass(slots=True)
class CallEnd:
    """Why a call ended without drawing all its samples."""

    cause: str
    counts: bool = True
    """Whether this is a failure of the samples, each of which may have a few. False if the server was lost."""
    suspect: str = ""
    """The server, if another one is healthy. A sample's consecutive failures there count as one, because a server that
    breaks off after a few samples looks healthy in between."""


class Call(Protocol):
    """A call to one server that has room for its samples."""

    def draw(self, rows: Sequence[Row]) -> AsyncIterator[Drawn | CallEnd]:
        """Yield samples as they finish, and at the end a CallEnd if some were not drawn."""

    def close(self) -> None:
        """Return the remaining places."""


class CallDemand(NamedTuple):
    """The smallest and largest useful number of samples for a call, and the server that they prefer, if any."""

    fewest: int
    most: int
    server: str = ""


@dataclass(slots=True)
class _Queue:
    """The waiting samples that prefer the same server, or none."""

    server: str
    rows: list[Row] = field(default_factory=list)
    """A heap, ordered by `Row.turn`."""
    is_wanted: asyncio.Event = field(default_factory=asyncio.Event)

    def wanted(self) -> CallDemand:
        return CallDemand(
            fewest=min(len(self.rows), FEWEST_ROWS), most=min(len(self.rows), MOST_ROWS), server=self.server
        )

    def put(self, row: Row) -> None:
        heapq.heappush(self.rows, row)
        self.is_wanted.set()

    def take(self, num: int) -> list[Row]:
        rows: list[Row] = []
        images: set[Image] = set()
        num_pixels = 0
        while self.rows and len(rows) < num and num_pixels < MOST_PIXELS:
            rows.append(heapq.heappop(self.rows))
            if placed := placed_in(rows[-1].request.token_ids):
                new = {placement.image for placement in placed} - images
                num_pixels += sum(math.prod(image.size) for image in new)
                images |= new
        if not self.rows:
            self.is_wanted.clear()
        return rows


class SampleStream:
    """Draws samples for as long as the block lasts.

    Args:
        reserve: waits until a server has room for at least the smallest useful number of samples, reserves places,
            and returns the call with their number.
        retries: how often a sample is requested again after a server accepted it and failed.

    Example:
        async with SampleStream(reserve, retries=3) as stream:
            completion = await stream.draw(request)
    """

    def __init__(
        self, reserve: Callable[[Callable[[], CallDemand]], Awaitable[tuple[Call, int]]], *, retries: int
    ) -> None:
        self._reserve, self._retries = reserve, retries
        self._queues: dict[str, _Queue] = {}
        self._tasks: set[asyncio.Task[None]] = set()
        self._answers: set[asyncio.Future[Completion]] = set()
        self.num_asked = 0
        self.num_drawn = 0
        self.num_retries = 0

    @property
    def wants_room(self) -> bool:
        """Whether samples that prefer no server are waiting to be sent."""
        return "" in self._queues and bool(self._queues[""].rows)

    async def __aenter__(self) -> Self:
        self._queue("")
        return self

    async def __aexit__(self, *exc_info: object) -> None:
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)
        for answer in list(self._answers):
            answer.cancel()

    async def draw(self, request: SampleRequest, *, is_urgent: bool = False) -> Completion:
        """Draw the requested sample. An urgent one is sent before others, which go in the order of the calls.

        Raises:
            RolloutError: a server rejects it, it failed more than `retries` times, or there was no server for too long.
            ConstraintError: a server cannot follow its constraint.
        """
        self.num_asked += 1
        row = Row(request, asyncio.get_running_loop().create_future(), turn=(not is_urgent, self.num_asked))
        self._answers.add(row.answer)
        row.answer.add_done_callback(self._answers.discard)
        self._queue(row.request.server).put(row)
        return await row.answer

    def _queue(self, server: str) -> _Queue:
        if server not in self._queues:
            self._queues[server] = _Queue(server)
            self._start(self._send(self._queues[server]))
        return self._queues[server]

    async def _send(self, queue: _Queue) -> None:
        """Send waiting samples when servers have room."""
        while True:
            await queue.is_wanted.wait()
            await asyncio.sleep(0)  # combines requests that are made together
            try:
                call, num_rows = await self._reserve(queue.wanted)
            except Exception as error:  # noqa: BLE001  # the waiting callers must learn of every exception
                for row in queue.take(len(queue.rows)):
                    _refuse(row, error)
                continue
            # The call is closed even if the stream ends before its task has begun.
            self._start(self._follow(call, queue.take(num_rows))).add_done_callback(partial(_close, call))

    async def _follow(self, call: Call, rows: list[Row]) -> None:
        left = dict.fromkeys(rows)
        end = CallEnd("ended without all of its samples")
        try:
            async for answer in call.draw(rows):
                if isinstance(answer, CallEnd):
                    end = answer
                    continue
                row, completion = answer
                del left[row]
                self.num_drawn += 1
                if isinstance(completion, ConstraintError):
                    _refuse(row, completion)
                elif not row.answer.done():
                    row.answer.set_result(completion)
        except Exception as error:  # noqa: BLE001  # the waiting callers must learn of every exception
            for row in left:
                _refuse(row, error)
            return
        call.close()
        for row in left:
            self._ask_again(row, end)

    def _ask_again(self, row: Row, end: CallEnd) -> None:
        row.num_failures += end.counts and not (end.suspect and end.suspect == row.suspect)
        row.suspect = end.suspect
        if row.num_failures > self._retries:
            _refuse(row, RolloutError(f"{end.cause} (attempt {row.num_failures}, the last)"))
            return
        self.num_retries += 1
        self._queue(row.request.server).put(row)

    def _start(self, coroutine: Coroutine[None, None, None]) -> asyncio.Task[None]:
        task = asyncio.create_task(coroutine)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task


def _refuse(row: Row, error: Exception) -> None:
    if not row.answer.done():
        row.answer.set_exception(error)


def _close(call: Call, _: object) -> None:
    call.close()
