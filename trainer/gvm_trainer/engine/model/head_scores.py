"""From the head's logits [n, V] to what the loss needs of them.

This is bound by memory bandwidth, and takes a fifth of a small model's update if autograd is left to it. `from_logits`
and `with_gradient` move half as many bytes, because they keep logits in their own 16-bit type wherever they can.
"""

from typing import Any, NamedTuple

import torch
from torch import Tensor


class HeadScores(NamedTuple):
    """The head's scores at n positions, in float32 or wider."""

    ids: Tensor
    """[n, 1 + K]: each target, and the most likely tokens in its place."""
    logprobs: Tensor
    """[n, 1 + K] log-probabilities of these tokens."""
    entropy: Tensor
    """[n]"""


@torch.no_grad()
def from_logits(logits: Tensor, targets: Tensor, num_likely: int) -> tuple[HeadScores, Tensor]:
    """The scores, without a gradient, and the softmax [n, V] in float32."""
    probs = logits.softmax(dim=-1, dtype=torch.float32)
    ids = with_likely(targets, logits, num_likely)
    # From the most likely token, because the probabilities of others may be too small for float32.
    top, place = logits.max(dim=-1, keepdim=True)
    logprobs = (logits.gather(1, ids).float() - top.float()) + probs.gather(1, place).log()
    return HeadScores(ids, logprobs, torch.special.entr(probs).sum(dim=-1)), probs


def with_gradient(logits: Tensor, scores: HeadScores) -> Tensor:
    """`scores.logprobs` as a function of the logits that they were computed from."""
    logprobs: Tensor = _Logprobs.apply(logits, scores.ids, scores.logprobs)  # type: ignore[no-untyped-call]  # torch
    return logprobs


def with_likely(targets: Tensor, logits: Tensor, count: int) -> Tensor:
    """[n, 1 + K]: each target, and the `count` most likely tokens in its place, or all if there are fewer."""
    if not count:
        return targets[:, None]
    return torch.cat([targets[:, None], logits.topk(min(count, logits.shape[1]), sorted=False).indices], dim=1)


class _Logprobs(torch.autograd.Function):
    @staticmethod
    def forward(ctx: Any, logits: Tensor, ids: Tensor, logprobs: Tensor) -> Tensor:
        ctx.save_for_backward(logits, ids, logprobs)
        return logprobs.clone()

    @staticmethod
    def backward(ctx: Any, grad: Tensor) -> tuple[Tensor, None, None]:
        logits, ids, logprobs = ctx.saved_tensors
        total = grad.sum(dim=1, keepdim=True)
        logit_grads = logits.softmax(dim=-1).mul_(-total.to(logits.dtype))
        # 1 − π of a likely token would be lost in 16 bits. A target may be among the likely tokens too.
        per_token = ((ids[:, :, None] == ids[:, None, :]) * grad[:, None, :]).sum(dim=2)
        return logit_grads.scatter_(1, ids, (per_token - total * logprobs.exp()).to(logits.dtype)), None, None
