"""What a turn has to look like, and which tokens that left the policy to choose from.

A `Constraint` goes to the server, which makes a grammar of it. `AllowedTokens` come back with the sample. The policy of
such a turn is the model's distribution, renormalised over the allowed tokens at each position.
"""

import zlib
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from functools import lru_cache
from typing import Self

import numpy as np
from numpy.typing import NDArray

ANY = -1
"""In `AllowedTokens.indices`: every token was allowed."""
FORCED = -2
"""In `AllowedTokens.indices`: only one token was allowed."""


class ConstraintError(ValueError):
    """No turn can be drawn under a constraint. That is a fault of the one request, and not of a server."""


@dataclass(frozen=True, kw_only=True, slots=True)
class Constraint:
    """The parts of a chat request that restrict sampling, and what a server must know of the model to follow them."""

    request: str
    """JSON with the request's `tools`, `tool_choice`, `parallel_tool_calls` and `response_format`, as OpenAI's."""
    tool_parser: str | None = None
    """vLLM's name for the model's format of calls."""
    calls: str | None = None
    """For a format that vLLM does not know: the allowed calls, as JSON of a format of xgrammar's structural tags."""
    reasoning_end: str | None = None
    """The tag that closes the reasoning, if the model reasons first. Up to there it writes freely."""


@dataclass(frozen=True, slots=True, eq=False)
class AllowedTokens:
    """The tokens that could be drawn at each of T positions. A grammar has few distinct sets, so each is kept once.

    Example: the first token was forced, the next two came from the same set, and the last was free:
        sets (a,), indices FORCED 0 0 ANY
    """

    sets: tuple[bytes, ...]
    """See `compress_set`."""
    indices: NDArray[np.int32]
    """[T]: an index into `sets`, `ANY` or `FORCED`."""

    @property
    def is_forced(self) -> NDArray[np.bool_]:
        """[T]: where the policy had no choice."""
        return np.equal(self.indices, FORCED)

    def __getitem__(self, positions: slice | NDArray[np.bool_]) -> Self:
        """Some of the positions, with only the sets that they use."""
        indices = self.indices[positions].copy()
        has_set = indices >= 0
        used, indices[has_set] = np.unique(indices[has_set], return_inverse=True)
        return type(self)(tuple(self.sets[index] for index in used), indices)

    def split(self, lengths: Sequence[int]) -> list[Self | None]:
        """The inverse of `join_allowed`, for pieces of these lengths. Raises ValueError if they do not add up."""
        if sum(lengths) != len(self.indices):
            raise ValueError(f"allowed tokens for {len(self.indices)} positions do not fit {sum(lengths)} tokens")
        ends = np.cumsum(lengths, dtype=np.int64)
        pieces = [self[end - length : end] for end, length in zip(ends, lengths, strict=True)]
        return [None if np.all(piece.indices == ANY) else piece for piece in pieces]


def join_allowed(pieces: Iterable[tuple[int, AllowedTokens | None]]) -> AllowedTokens | None:
    """Pieces one after the other, each given with its number of tokens. None if none of them was constrained.

    Example, for an episode: join_allowed([(len(context), None), (len(turn.token_ids), turn.allowed)])
    """
    pieces = list(pieces)
    if all(piece is None for _, piece in pieces):
        return None
    numbers: dict[bytes, int] = {}
    indices = []
    for length, piece in pieces:
        own = np.full(length, ANY, np.int32) if piece is None else piece.indices.copy()
        assert len(own) == length, "one entry per token"
        if piece is not None:
            renumbered = np.array([numbers.setdefault(each, len(numbers)) for each in piece.sets], np.int32)
            has_set = own >= 0
            own[has_set] = renumbered[own[has_set]]
        indices.append(own)
    return AllowedTokens(tuple(numbers), np.concatenate(indices))


def compress_set(bits: bytes) -> bytes:
    """A set as it is kept and sent. Token v is in it if bit v % 8 of byte v // 8 is set, counting from the lowest."""
    return zlib.compress(bits)


def bits_of(compressed: bytes) -> NDArray[np.uint8]:
    """The inverse of `compress_set`."""
    return np.frombuffer(zlib.decompress(compressed), np.uint8)


@lru_cache(maxsize=4096)
def shared(compressed: bytes) -> bytes:
    """An equal set that is in memory already, if there is one. Thousands of samples have the same few."""
    return compressed
