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

from gvm_tasks.datatypes.samples import Logprobs, Mask, TokenSequence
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
    collator: Callable[[list[int]], Callable[[], Batch]],
    *,
    max_tokens: int,
    width: int,
    is_padded: bool = False,
    shares_prefixes: bool = False,
) -> Shard[Batch]:
    """Divide the leader's sequences among the ranks. All ranks call this, and each gets its shard.

    `micro_batches` explains `max_tokens`, `width` and `is_padded`.

    Args:
        sequences: only the leader's are used.
        collator: for the sequences with these indices, of which there may be none, a function that can be pickled and
            makes their batch. Only the leader calls it.
        shares_prefixes: whether batches may have a `PrefixTree`. They get one if that saves enough work.
    """
    if not gang.is_leader:
        return gang.scatter(None)
    lengths = [sum(sequence.part_lengths) for sequence in sequences]
    separate = micro_batches(lengths, max_tokens, gang.size, width=width, is_padded=is_padded)
    shared = pack_groups(sequences, separate, max_tokens=max_tokens, width=width) if shares_prefixes else None
    ranks = [rank or [[]] for rank in shared or separate]

    def batch_maker(indices: list[int]) -> Callable[[], Batch]:
        if shared and indices:
            return partial(_with_prefixes, collator(indices), [sequences[i] for i in indices])
        return collator(indices)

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


def _with_prefixes[Batch: TokenBatch](collate: Callable[[], Batch], sequences: Sequence[TokenSequence]) -> Batch:
    return replace(collate(), prefixes=PrefixTree.of(sequences))


def gather_rows[Batch: TokenBatch](gang: Gang, shard: Shard[Batch], rows: Sequence[Tensor]) -> np.ndarray | None:
    """Leader: one row per sequence, in their order. None on the other ranks."""
    gathered = gang.gather({"rows": torch.cat(list(rows)).cpu()})["rows"]
    return np.stack(shard.in_order(gathered.numpy())) if gang.is_leader else None


def by_sequence[Batch: TokenBatch](
    logprobs: Tensor, shard: Shard[Batch], sequences: Sequence[TokenSequence]
) -> list[Logprobs]:
    """Leader: divide the log-probabilities of all ranks among their sequences."""
    lengths = [int(sequences[i].is_scored.sum()) if i >= 0 else 0 for i in shard.order]
    rows = shard.in_order(torch.split(logprobs, lengths))
    return [_zero_outside_mask(row, sequence.is_scored) for sequence, row in zip(sequences, rows, strict=True)]


def _zero_outside_mask(logprobs: Tensor, mask: Mask) -> Logprobs:
    """The log-probabilities of the tokens in a mask, with 0 for the others."""
    whole = np.zeros(len(mask), np.float32)
    whole[mask] = logprobs.numpy()
    return whole
