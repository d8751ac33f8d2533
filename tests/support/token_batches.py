"""Batches from lists of token IDs."""

from collections.abc import Sequence

import numpy as np

from gvm_tasks.datatypes.samples import TokenSequence
from gvm_trainer.losses.batching import TokenBatch, collate_sequences


def collate_tokens(pairs: Sequence[tuple[Sequence[int], Sequence[int]]]) -> TokenBatch:
    """Pairs (prompt token IDs, response token IDs) as a batch."""
    sequences = [TokenSequence(prompt_token_ids=tuple(p), response_token_ids=np.array(r, np.int32)) for p, r in pairs]
    return collate_sequences(sequences)
