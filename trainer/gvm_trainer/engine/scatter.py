"""Sends each rank its share of the leader's sequences, and puts the results back in order.

Sequences travel as they are kept, at 8 bytes per token. Each rank makes its own tensors, which take five times as much,
for one micro-batch at a time.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import Generic, TypeVar

from gvm_trainer.engine.gang import Gang
from gvm_trainer.losses.batching import TokenBatch, micro_batches

Batch = TypeVar("Batch", bound=TokenBatch)
Row = TypeVar("Row")


@dataclass(frozen=True, kw_only=True, slots=True)
class Shard(Generic[Batch]):
    """A rank's part of the sequences: at least one micro-batch, and as many as every other rank."""

    collators: list[Callable[[], Batch]]
    order: Sequence[int] = ()
    """Leader: position of each sequence in the order of the ranks; -1 for an empty batch."""

    def __len__(self) -> int:
        return len(self.collators)

    def __iter__(self) -> Iterator[Batch]:
        return (collate() for collate in self.collators)

    def in_order(self, rows: Iterable[Row]) -> list[Row]:
        """Leader: reorder one result per sequence from the order of the ranks to that of the sequences."""
        found = dict(zip(self.order, rows, strict=True))
        found.pop(-1, None)
        return [found[i] for i in range(len(found))]


def scatter(
    gang: Gang,
    lengths: Sequence[int],
    collator: Callable[[list[int]], Callable[[], Batch]],
    *,
    max_tokens: int,
    width: int,
    is_padded: bool = False,
) -> Shard[Batch]:
    """Divide the leader's sequences among the ranks. All ranks call this, and each gets its shard.

    Args:
        gang: the ranks.
        lengths: tokens of each sequence. Only the leader's are used.
        collator: for the sequences with these indices, of which there may be none, a function that can be pickled and
            makes their batch. Only the leader calls it.
        max_tokens: see `micro_batches`.
        width: see `micro_batches`.
        is_padded: see `micro_batches`.
    """
    if not gang.is_leader:
        return Shard(collators=gang.scatter(None))
    by_rank = micro_batches(lengths, max_tokens, gang.size, width=width, is_padded=is_padded)
    ranks = [rank or [[]] for rank in by_rank]
    own = gang.scatter([[collator(indices) for indices in rank] for rank in ranks])
    return Shard(collators=own, order=[i for rank in ranks for indices in rank for i in indices or [-1]])
