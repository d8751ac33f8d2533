"""The user's own loss: a function from padded tensors [responses, tokens], as in TRL and verl, to each token's loss."""

from dataclasses import replace

import numpy as np
import torch
from torch import Tensor

from gvm_tasks.datatypes.samples import TrainingSample
from gvm_tasks.workers.text import line
from gvm_trainer.losses.batching import TrainingBatch, collate
from gvm_trainer.losses.terms import Clip, TokenLoss, TokenScores, TokenTerms, bounded_log_ratio
from gvm_trainer.losses.user_function import UserFunction

_OFFERED = ("logprobs", "old_logprobs", "rollout_logprobs", "advantages", "mask", "clip_low", "clip_high")


def custom_loss(name: str) -> TokenLoss:
    """Import the function, and try it on two made-up responses. It has a ratio if older samples change its gradient.

    Raises:
        ValueError: it cannot be imported, fails, or does not return a finite loss for each token.
    """
    function = UserFunction(name, field="spec.algorithm.loss", offered=_OFFERED)

    def terms(scores: TokenScores, batch: TrainingBatch, clip: Clip) -> TokenTerms:
        log_ratio = bounded_log_ratio(scores.logprobs, batch.old_logprobs)
        if not len(log_ratio):  # a rank without samples
            return TokenTerms(scores.logprobs, log_ratio, None)
        return TokenTerms(-_losses(function, scores.logprobs, batch, clip), log_ratio, None)

    batch = collate([_example_sample(length=3, advantage=1.0), _example_sample(length=4, advantage=-1.0)])
    logprobs = (batch.old_logprobs + 0.01).requires_grad_()
    older = replace(batch, old_logprobs=batch.old_logprobs - 0.05, rollout_logprobs=batch.rollout_logprobs - 0.05)
    first, second = (_gradient(function, logprobs, trial_batch) for trial_batch in (batch, older))
    return TokenLoss(terms, has_ratio=not torch.equal(first, second))


def _gradient(function: UserFunction, logprobs: Tensor, batch: TrainingBatch) -> Tensor:
    losses = _losses(function, logprobs, batch, Clip())
    try:
        gradient = torch.autograd.grad(losses.sum(), logprobs, allow_unused=True)[0] if losses.requires_grad else None
    except RuntimeError as error:
        function.refuse(f"cannot be differentiated ({line(str(error))})", "do not change tensors in place")
    if gradient is None:
        function.refuse("has no gradient", "compute the loss from `logprobs` with torch, and do not detach all of it")
    if not (losses.isfinite().all() and gradient.isfinite().all()):
        function.refuse("has a value or a gradient that is NaN or infinite", "mind negative advantages and the padding")
    return gradient


def _losses(function: UserFunction, logprobs: Tensor, batch: TrainingBatch, clip: Clip) -> Tensor:
    """The user's loss [R] of each token. Its padded rows hold only the tokens that the policy sampled, then zeros."""
    lengths = batch.scored_lengths
    mask = (torch.arange(int(lengths.max())) < lengths[:, None]).to(logprobs.device)

    def pad(values: Tensor) -> Tensor:
        return values.new_zeros(mask.shape).masked_scatter(mask, values)

    losses = function(
        logprobs=pad(logprobs),
        old_logprobs=pad(batch.old_logprobs),
        rollout_logprobs=pad(batch.rollout_logprobs),
        advantages=pad(batch.advantages),
        mask=mask.clone(),
        clip_low=clip.low,
        clip_high=clip.high,
    )
    if not isinstance(losses, Tensor) or losses.shape != mask.shape:
        description = f"the shape {list(losses.shape)}" if isinstance(losses, Tensor) else f"a {type(losses).__name__}"
        function.refuse(
            f"returned {description}",
            "return a tensor with the loss of each token, shaped like logprobs "
            f"({list(mask.shape)}), which algorithm.weights then averages",
        )
    return losses[mask]


def _example_sample(*, length: int, advantage: float) -> TrainingSample:
    logprobs = np.linspace(-0.5, -1.5, length, dtype=np.float32)
    return TrainingSample(
        key=("", "main", length),
        prompt_token_ids=(0,),
        response_token_ids=np.zeros(length, np.int32),
        old_logprobs=logprobs,
        rollout_logprobs=logprobs,
        advantages=np.full(length, advantage),
        weight=1.0,
    )
