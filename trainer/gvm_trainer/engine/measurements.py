"""Passes through the policy that change no weight: log-probabilities, gradient norms, prompt features and sketches.

All ranks call a function with their shard, and the leader gets the result, which `Engine` describes.
"""

import math
from collections.abc import Sequence
from dataclasses import dataclass

import numpy as np
import torch
import torch.distributed as dist
from torch import Tensor

from gvm_tasks.datatypes.samples import SequenceScore, TokenSequence
from gvm_trainer.engine.gang import Gang
from gvm_trainer.engine.grad_norms.gradients import Gathered, NormParameters, score_batch
from gvm_trainer.engine.grad_norms.signed_gradients import SignedGradientSum
from gvm_trainer.engine.model.adapter import adapter_parameters
from gvm_trainer.engine.model.policy_model import TokenLogprobs
from gvm_trainer.engine.model.prompt_features import pool_hidden_states, projection
from gvm_trainer.engine.scatter import Shard, by_sequence, gather_rows
from gvm_trainer.engine.sharding import whole_shape
from gvm_trainer.engine.sketches import HeadSketch, SketchSum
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


def measure_scores(
    policy: TokenLogprobs,
    gang: Gang,
    shard: Shard[ScoringBatch],
    sequences: Sequence[TokenSequence],
    *,
    parameters: NormParameters | None,
    gathered: Gathered,
) -> tuple[list[SequenceScore], list[float]]:
    """See `Engine.score` and `score_batch`. Without `parameters`, no gradient norms are measured."""
    signed = None
    if num_columns := next(iter(shard)).coefficients.shape[1]:
        shape = whole_shape(policy.head.weight)
        if parameters == "adapter":
            shape = (sum(math.prod(whole_shape(matrix)) for matrix in adapter_parameters(policy.model)),)
        signed = SignedGradientSum(num_columns=num_columns, shape=shape, device=gang.device)

    def score(batch: ScoringBatch) -> tuple[Tensor, Tensor]:
        if parameters is None:
            with torch.no_grad():
                logprobs = policy(batch).logprobs
            return logprobs, logprobs.new_zeros(len(batch.lengths))
        coefficients = None if signed is None else batch.coefficients
        logprobs, sq_norms = score_batch(
            policy, batch, parameters=parameters, gathered=gathered, signed_sum=signed, coefficients=coefficients
        )
        return logprobs, sq_norms.sqrt()

    logprobs, norms = zip(*(score(batch.to(gang.device)) for batch in shard), strict=True)
    scored = gang.gather({"logprobs": torch.cat(logprobs).cpu(), "norms": torch.cat(norms).cpu()})
    if signed is not None:
        dist.reduce(signed.sums, 0)
    if not gang.is_leader:
        return [], []
    in_order = by_sequence(scored["logprobs"], shard, sequences), shard.in_order(scored["norms"].tolist())
    rows = zip(*in_order, shard.num_computed, strict=True)
    scores = [SequenceScore(row, norm if parameters else None, num) for row, norm, num in rows]
    return scores, [] if signed is None else signed.sq_norms().tolist()


@torch.no_grad()
def measure_prompt_features(policy: TokenLogprobs, gang: Gang, shard: Shard[TokenBatch]) -> np.ndarray | None:
    """See `Engine.prompt_features`."""
    batches = (batch.to(gang.device) for batch in shard)
    rows = [pool_hidden_states(policy(tokens, without_head=True), tokens) for tokens in batches]
    matrix = projection(rows[0].shape[1], gang.device)
    return gather_rows(gang, shard, rows if matrix is None else [features @ matrix for features in rows])


@torch.no_grad()
def measure_sketches(
    policy: TokenLogprobs, gang: Gang, shard: Shard[TokenBatch], maps: HeadSketch
) -> np.ndarray | None:
    """See `Engine.sketch`."""
    sums = []
    for batch in shard:
        sums.append(SketchSum(maps, num_samples=len(batch.lengths)))
        policy(batch.to(gang.device), sums[-1])
    return gather_rows(gang, shard, [sketch_sum.sketches() for sketch_sum in sums])
