"""From the head's outputs [n, V] to what the loss and the sketches need of them.

This is bound by memory bandwidth, and takes a fifth of a small model's update if autograd is left to it. So each
direction is one function without autograd. Compiled, it reads the outputs in their own 16-bit type, and writes nothing
of their size but the gradient.
"""

from collections.abc import Callable
from typing import Any, NamedTuple

import torch
from torch import Tensor

from gvm_trainer.engine.model.logit_transform import LogitTransform
from gvm_trainer.engine.sketches import HeadSketch


class HeadScores(NamedTuple):
    """The head's scores at n positions, in float32 or wider."""

    logprobs: Tensor
    """[n] log-probabilities of the targets."""
    entropy: Tensor
    """[n]"""
    residuals: Tensor | None = None
    """[n, K], see `HeadSketch.sketch_residuals`. None without a sketch."""


def head_scores(outputs: Tensor, targets: Tensor, transform: LogitTransform, maps: HeadSketch | None) -> HeadScores:
    """The scores of outputs that need no gradient."""
    logits = _logits(outputs, transform)
    probs = logits.softmax(dim=-1, dtype=torch.float32)
    # From the most likely token, because the probabilities of others may be too small for float32.
    top, place = logits.max(dim=-1, keepdim=True)
    logprobs = (logits.gather(1, targets[:, None]).float() - top.float()) + probs.gather(1, place).log()
    entropy = torch.special.entr(probs).sum(dim=-1)
    residuals = None if maps is None else maps.sketch_residuals(probs, targets, transform.slope(logits))
    return HeadScores(logprobs[:, 0], entropy, residuals)


def output_gradient(
    grad: Tensor, outputs: Tensor, targets: Tensor, logprobs: Tensor, transform: LogitTransform
) -> Tensor:
    """The gradient [n, V] of the outputs, from that of the targets' log-probabilities [n]."""
    logits = _logits(outputs, transform)
    grads = logits.softmax(dim=-1).mul_(-grad[:, None].to(logits.dtype))
    at_targets = grad - grad * logprobs.exp()  # 1 − π of a likely token would be lost in 16 bits
    grads.scatter_(1, targets[:, None], at_targets[:, None].to(logits.dtype))
    slope = transform.slope(logits)
    return (grads if slope is None else grads.mul_(slope)).to(outputs.dtype)


def _logits(outputs: Tensor, transform: LogitTransform) -> Tensor:
    torch._dynamo.mark_static(outputs, 1)  # kernels are faster if they know the size of the vocabulary
    return outputs if transform.keeps_logits else transform.capped(outputs.float())


def with_gradient(
    outputs: Tensor,
    targets: Tensor,
    logprobs: Tensor,
    transform: LogitTransform,
    gradient: Callable[..., Tensor] = output_gradient,
) -> Tensor:
    """`logprobs` as a function of the outputs that they were computed from."""
    result: Tensor = _Logprobs.apply(outputs, targets, logprobs, transform, gradient)  # type: ignore[no-untyped-call]  # torch
    return result


class _Logprobs(torch.autograd.Function):
    @staticmethod
    def forward(
        ctx: Any,
        outputs: Tensor,
        targets: Tensor,
        logprobs: Tensor,
        transform: LogitTransform,
        gradient: Callable[..., Tensor],
    ) -> Tensor:
        ctx.save_for_backward(outputs, targets, logprobs)
        ctx.transform, ctx.gradient = transform, gradient
        return logprobs.clone()

    @staticmethod
    def backward(ctx: Any, grad: Tensor) -> tuple[Tensor, None, None, None, None]:
        outputs, targets, logprobs = ctx.saved_tensors
        of_outputs = ctx.gradient(grad.contiguous(), outputs.detach(), targets, logprobs, ctx.transform)
        return of_outputs, None, None, None, None
