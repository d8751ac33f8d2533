"""Sequences to score as tensors, with their coefficients in signed sums of gradients."""

from collections.abc import Sequence
from dataclasses import dataclass

import numpy as np
import torch
from torch import Tensor

from gvm_tasks.datatypes.samples import TokenSequence
from gvm_trainer.losses.batching import TokenBatch, token_tensors


@dataclass(frozen=True, kw_only=True)
class ScoringBatch(TokenBatch):
    """B sequences to score."""

    coefficients: Tensor
    """[B, K] float32, each sequence's coefficients in K signed sums."""


def collate_scoring(sequences: Sequence[TokenSequence], coefficients: np.ndarray) -> ScoringBatch:
    """Sequences with their coefficients [B, K] as a batch. Without sequences it has one token and no response."""
    rows = coefficients if sequences else np.zeros((1, coefficients.shape[1]))
    return ScoringBatch(**token_tensors(sequences), coefficients=torch.from_numpy(rows).float())
