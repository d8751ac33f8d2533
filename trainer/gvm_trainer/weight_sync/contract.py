"""The interface of all weight sync backends, and how they fail."""

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import NamedTuple, Protocol

import torch
from torch import Tensor

from gvm_trainer.rollouts.servers import ServerError


class WeightSyncError(ServerError):
    """A server did not accept the weights, or not in time. Names the server and the step."""


class UnreachableError(WeightSyncError):
    """The server does not accept connections, or interrupted one."""


@dataclass(frozen=True, kw_only=True, slots=True)
class SyncResult:
    """The cost of a sync: duration, bytes sent to each server, and number of servers."""

    seconds: float
    num_bytes: int
    num_servers: int


class WeightShape(NamedTuple):
    """What is known about a weight before it is gathered."""

    name: str
    dtype: torch.dtype
    shape: tuple[int, ...]


class Weights(Protocol):
    """The learner's weights by their Hugging Face names. Each one is complete, but they are never all in memory."""

    def declared(self) -> list[WeightShape]:
        """Names and shapes of what `read` returns, in the same order, without gathering anything."""

    async def read[T](self, use: Callable[[Iterator[tuple[str, Tensor]]], T], *, trained_only: bool = False) -> T:
        """Call `use` with the weights, outside the event loop. A tensor is valid until the next one is requested.

        With `trained_only`, a policy with an adapter gives only that, for servers that add it to their own weights.
        """


class WeightSync(Protocol):
    """Sends weights to the servers. Rank 0 keeps one for the whole run."""

    async def send_ahead(self, weights: Weights, version: int) -> None:
        """Do the part of the next `push` for which the servers need not stop sampling. Calling this is optional.

        The servers keep their policy, and so does `restore`. The weights must not change until they are pushed.

        Raises:
            WeightSyncError: a server could not download them.
        """

    async def push(self, weights: Weights, version: int) -> SyncResult:
        """Load these weights into all servers as policy version `version`.

        Servers that cannot be reached are skipped if `restore` can update them later.

        Raises:
            WeightSyncError: a server failed. No server has `version` with other weights than these.
        """

    async def restore(self, url: str) -> None:
        """Load the weights of the last push into one server again, because it restarted.

        Raises:
            WeightSyncError: the server failed, or nothing was pushed yet.
        """

    def close(self) -> None:
        """Release ports, files and communicators."""
