"""Passes through the policy that change no weight: log-probabilities, gradient norms, prompt features and sketches."""

import math
from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass

import numpy as np
import torch
import torch.distributed as dist
from torch import Tensor

from gvm_tasks.datatypes.samples import SequenceScore, TokenSequence
from gvm_trainer.engine.gang import Gang, Tensors
from gvm_trainer.engine.gathering import by_sequence, gather_rows
from gvm_trainer.engine.grad_norms.gradients import NormParameters, score_batch
from gvm_trainer.engine.grad_norms.signed_gradients import SignedGradientSum
from gvm_trainer.engine.model.adapter import adapter_parameters
from gvm_trainer.engine.model.policy_model import TokenLogprobs
from gvm_trainer.engine.model.prompt_features import pool_hidden_states, projection
from gvm_trainer.engine.scatter import Shard
from gvm_trainer.engine.scoring_batch import ScoringBatch
from gvm_trainer.engine.sharding import whole_shape
from gvm_trainer.engine.sketches import HeadSketch, SketchSum
from gvm_trainer.losses.batching import TokenBatch


@dataclass(frozen=True, kw_only=True, slots=True)
class Measurements:
    """All ranks call a method with their shard, and the leader gets the result. `Engine` describes the results."""

    policy: TokenLogprobs
    gang: Gang
    parameters: NormParameters
    """The parameters whose gradient norm is measured."""
    gathered: Callable[[Sequence[Tensor]], AbstractContextManager[object]]
    """`Engine.gathered`."""

    def scores(
        self, shard: Shard[ScoringBatch], sequences: Sequence[TokenSequence], *, with_norms: bool
    ) -> tuple[list[SequenceScore], list[float]]:
        """See `Engine.score`."""
        signed = self._signed_sum(next(iter(shard)).coefficients.shape[1])
        scored = [self._score_batch(batch.to(self.gang.device), signed, with_norms=with_norms) for batch in shard]
        gathered = self.gang.gather(
            {name: torch.cat([batch_scores[name] for batch_scores in scored]).cpu() for name in scored[0]}
        )
        sums: list[float] = []
        if signed is not None:
            dist.reduce(signed.sums, 0)
            sums = signed.sq_norms().tolist()
        if not self.gang.is_leader:
            return [], []
        logprobs = by_sequence(gathered["logprobs"], shard, sequences)
        norms = shard.in_order(gathered["grad_norms"].tolist())
        rows = zip(logprobs, norms, shard.num_computed, strict=True)
        return [SequenceScore(row, norm if with_norms else None, num) for row, norm, num in rows], sums

    @torch.no_grad()
    def prompt_features(self, shard: Shard[TokenBatch]) -> np.ndarray | None:
        """See `Engine.prompt_features`."""
        rows = []
        for batch in shard:
            tokens = batch.to(self.gang.device)
            rows.append(pool_hidden_states(self.policy(tokens, without_head=True), tokens))
        matrix = projection(rows[0].shape[1], self.gang.device)
        return gather_rows(self.gang, shard, rows if matrix is None else [features @ matrix for features in rows])

    @torch.no_grad()
    def sketches(self, shard: Shard[TokenBatch], maps: HeadSketch) -> np.ndarray | None:
        """See `Engine.sketch`."""
        sums = []
        for batch in shard:
            sums.append(SketchSum(maps, num_samples=len(batch.lengths)))
            self.policy(batch.to(self.gang.device), sums[-1])
        return gather_rows(self.gang, shard, [sketch_sum.sketches() for sketch_sum in sums])

    def _score_batch(self, batch: ScoringBatch, signed: SignedGradientSum | None, *, with_norms: bool) -> Tensors:
        """Log-probabilities [R], and gradient norms [B], which are NaN unless requested."""
        if not with_norms:
            with torch.no_grad():
                logprobs = self.policy(batch).logprobs
            return {"logprobs": logprobs, "grad_norms": logprobs.new_full((len(batch.lengths),), math.nan)}
        scored = score_batch(
            self.policy,
            batch,
            parameters=self.parameters,
            gathered=self.gathered,
            signed_sum=signed,
            coefficients=None if signed is None else batch.coefficients,
        )
        return {"logprobs": scored.logprobs, "grad_norms": scored.sq_norms.sqrt()}

    def _signed_sum(self, num_columns: int) -> SignedGradientSum | None:
        if not num_columns:
            return None
        shape = whole_shape(self.policy.head.weight)
        if self.parameters == "adapter":
            shape = (sum(math.prod(whole_shape(matrix)) for matrix in adapter_parameters(self.policy.model)),)
        return SignedGradientSum(num_columns=num_columns, shape=shape, device=self.gang.device)
