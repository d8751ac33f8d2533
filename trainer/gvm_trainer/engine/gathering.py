"""Brings the results of all ranks to the leader, in the order of its sequences."""

from collections.abc import Sequence

import numpy as np
import torch
from torch import Tensor

from gvm_tasks.datatypes.samples import Logprobs, Mask, TokenSequence
from gvm_trainer.engine.gang import Gang
from gvm_trainer.engine.scatter import Shard
from gvm_trainer.losses.batching import TokenBatch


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
