"""Sends each rank its share of the leader's sequences, and puts the results back in order.

Sequences travel as they are kept, at 8 bytes per token. Each rank makes its own tensors, which take five times as much,
for one micro-batch at a time.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from functools import partial

import numpy as np
import torch
from torch import Tensor

from gvm_tasks.datatypes.samples import Logprobs, TokenSequence
from gvm_trainer.engine.gang import Gang
from gvm_trainer.engine.packing import micro_batches
from gvm_trainer.engine.prefix_packing import pack_groups
from gvm_trainer.losses.batching import TokenBatch
from gvm_trainer.losses.prefixes import PrefixTree, computed_lengths


@dataclass(frozen=True, kw_only=True, slots=True)
class Shard[Batch: TokenBatch]:
    """A rank's part of the sequences: at least one micro-batch, and as many as every other rank."""

    collators: list[Callable[[], Batch]]
    order: Sequence[int] = ()
    """Leader: position of each sequence in the order of the ranks; -1 for an empty batch."""
    num_computed: Sequence[int] = ()
    """Leader: the tokens that the model computes for each sequence. A shared one counts for only one of them."""
    sizes: tuple[int, int] = (1, 1)
    """The most tokens that one of the micro-batches computes, including padding, and those of the longest sequence."""

    def __len__(self) -> int:
        return len(self.collators)

    def __iter__(self) -> Iterator[Batch]:
        return (collate() for collate in self.collators)

    def in_order[Row](self, rows: Iterable[Row]) -> list[Row]:
        """Leader: reorder one result per sequence from the order of the ranks to that of the sequences."""
        by_position = dict(zip(self.order, rows, strict=True))
        by_position.pop(-1, None)
        return [by_position[i] for i in range(len(by_position))]


def scatter[Batch: TokenBatch](
    gang: Gang,
    sequences: Sequence[TokenSequence],
    collate: Callable[..., Batch],
    *columns: np.ndarray,
    max_tokens: int,
    width: int,
    is_padded: bool = False,
    shares_prefixes: bool = False,
) -> Shard[Batch]:
    """Divide the leader's sequences among the ranks. All ranks call this, and each gets its shard.

    `micro_batches` explains `max_tokens`, `width` and `is_padded`.

    Args:
        sequences: only the leader's are used.
        collate: makes a batch of some sequences, or of none, and of their rows in `columns`. It must be picklable.
        shares_prefixes: whether batches may have a `PrefixTree`. They get one if that saves enough work.
    """
    if not gang.is_leader:
        return gang.scatter(None)
    lengths = [sum(sequence.part_lengths) for sequence in sequences]
    separate = micro_batches(lengths, max_tokens, gang.size, width=width, is_padded=is_padded)
    shared = pack_groups(sequences, separate, max_tokens=max_tokens, width=width) if shares_prefixes else None
    ranks = [rank or [[]] for rank in shared or separate]

    def batch_maker(indices: list[int]) -> Callable[[], Batch]:
        make = partial(_with_prefixes, collate) if shared and indices else collate
        return partial(make, [sequences[i] for i in indices], *(column[indices] for column in columns))

    def num_tokens(indices: list[int]) -> int:
        of_batch = [lengths[i] for i in indices] or [1]
        return len(of_batch) * max(of_batch) if is_padded else sum(of_batch)

    longest = [max((lengths[i] for indices in rank for i in indices), default=1) for rank in ranks]
    for indices in (indices for rank in shared or () for indices in rank):
        for i, length in zip(indices, computed_lengths([sequences[i] for i in indices]), strict=True):
            lengths[i] = length
    shards = [
        Shard(collators=[batch_maker(indices) for indices in rank], sizes=(max(map(num_tokens, rank)), length))
        for rank, length in zip(ranks, longest, strict=True)
    ]
    order = [i for rank in ranks for indices in rank for i in indices or [-1]]
    return replace(gang.scatter(shards), order=order, num_computed=lengths)


def _with_prefixes[B: TokenBatch](collate: Callable[..., B], sequences: Sequence[TokenSequence], *rows: object) -> B:
    return replace(collate(sequences, *rows), prefixes=PrefixTree.of(sequences))


def gather_rows[Batch: TokenBatch](gang: Gang, shard: Shard[Batch], rows: Sequence[Tensor]) -> np.ndarray | None:
    """Leader: one row per sequence, in their order. None on the other ranks."""
    gathered = gang.gather({"rows": torch.cat(list(rows)).cpu()})["rows"]
    return np.stack(shard.in_order(gathered.numpy())) if gang.is_leader else None


def by_sequence[Batch: TokenBatch](
    logprobs: Tensor, shard: Shard[Batch], sequences: Sequence[TokenSequence]
) -> list[Logprobs]:
    """Leader: divide the log-probabilities of all ranks among their sequences. Tokens outside the mask get 0."""
    lengths = [int(sequences[i].is_scored.sum()) if i >= 0 else 0 for i in shard.order]
    rows = shard.in_order(torch.split(logprobs, lengths))
    wholes = [np.zeros(len(sequence.is_scored), np.float32) for sequence in sequences]
    for whole, sequence, row in zip(wholes, sequences, rows, strict=True):
        whole[sequence.is_scored] = row.numpy()
    return wholes
