"""Sends each rank its shard of the leader's sequences as tensors, and puts the results back in order."""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, fields
from typing import Generic, TypeVar

from gvm_trainer.engine.gang import Gang, Tensors
from gvm_trainer.losses.batching import TokenBatch, micro_batches

Batch = TypeVar("Batch", bound=TokenBatch)
Row = TypeVar("Row")


@dataclass(frozen=True, kw_only=True, slots=True)
class Shard(Generic[Batch]):
    """A rank's part of the sequences: at least one micro-batch, and as many as every other rank."""

    batches: list[Batch]
    order: Sequence[int] = ()
    """Leader: position of each sequence in the order of the ranks; -1 for an empty batch."""

    def in_order(self, rows: Iterable[Row]) -> list[Row]:
        """Leader: reorder one result per sequence from the order of the ranks to that of the sequences."""
        found = dict(zip(self.order, rows, strict=True))
        found.pop(-1, None)
        return [found[i] for i in range(len(found))]


def scatter(
    gang: Gang,
    kind: type[Batch],
    lengths: Sequence[int],
    collated: Callable[[list[int]], Batch],
    *,
    max_tokens: int,
    width: int,
    is_padded: bool = False,
) -> Shard[Batch]:
    """Divide the leader's sequences among the ranks. All ranks call this, and each gets its shard.

    Args:
        gang: the ranks.
        kind: the type that `collated` returns.
        lengths: tokens of each sequence. Only the leader's are used.
        collated: makes a batch of the sequences with these indices, or an empty batch. Only the leader calls it.
        max_tokens: see `micro_batches`.
        width: see `micro_batches`.
        is_padded: see `micro_batches`.
    """
    if not gang.is_leader:
        return Shard(batches=_unpacked(kind, gang.scatter(None)))
    by_rank = micro_batches(lengths, max_tokens, gang.size, width=width, is_padded=is_padded)
    ranks = [rank or [[]] for rank in by_rank]
    batches = [[collated(indices) for indices in rank] for rank in ranks]
    gang.scatter([_packed(own) for own in batches])
    return Shard(batches=batches[0], order=[i for rank in ranks for indices in rank for i in indices or [-1]])


def _packed(batches: Sequence[TokenBatch]) -> Tensors:
    return {
        f"{number}.{field.name}": getattr(batch, field.name)
        for number, batch in enumerate(batches)
        for field in fields(batch)
    }


def _unpacked(kind: type[Batch], tensors: Tensors) -> list[Batch]:
    names = [field.name for field in fields(kind)]
    return [
        kind(**{name: tensors[f"{number}.{name}"] for name in names}) for number in range(len(tensors) // len(names))
    ]
