"""From the head's logits [n, V] to what the loss needs of them.

This is bound by memory bandwidth, and takes a fifth of a small model's update if autograd is left to it. `from_logits`
and `with_gradient` move half as many bytes, because they keep logits in their own 16-bit type wherever they can.
"""

from typing import Any, NamedTuple

import torch
from torch import Tensor


class HeadScores(NamedTuple):
    """The head's scores at n positions, in float32 or wider."""

    logprobs: Tensor
    """[n] log-probabilities of the targets."""
    entropy: Tensor
    """[n]"""


@torch.no_grad()
def from_logits(logits: Tensor, targets: Tensor) -> tuple[HeadScores, Tensor]:
    """The scores, without a gradient, and the softmax [n, V] in float32."""
    probs = logits.softmax(dim=-1, dtype=torch.float32)
    # From the most likely token, because the probabilities of others may be too small for float32.
    top, place = logits.max(dim=-1, keepdim=True)
    logprobs = (logits.gather(1, targets[:, None]).float() - top.float()) + probs.gather(1, place).log()
    return HeadScores(logprobs[:, 0], torch.special.entr(probs).sum(dim=-1)), probs


def with_gradient(logits: Tensor, targets: Tensor, scores: HeadScores) -> Tensor:
    """`scores.logprobs` as a function of the logits that they were computed from."""
    logprobs: Tensor = _Logprobs.apply(logits, targets, scores.logprobs)  # type: ignore[no-untyped-call]  # torch
    return logprobs


class _Logprobs(torch.autograd.Function):
    @staticmethod
    def forward(ctx: Any, logits: Tensor, targets: Tensor, logprobs: Tensor) -> Tensor:
        ctx.save_for_backward(logits, targets, logprobs)
        return logprobs.clone()

    @staticmethod
    def backward(ctx: Any, grad: Tensor) -> tuple[Tensor, None, None]:
        logits, targets, logprobs = ctx.saved_tensors
        logit_grads = logits.softmax(dim=-1).mul_(-grad[:, None].to(logits.dtype))
        at_targets = grad - grad * logprobs.exp()  # 1 − π of a likely token would be lost in 16 bits
        return logit_grads.scatter_(1, targets[:, None], at_targets[:, None].to(logits.dtype)), None, None
