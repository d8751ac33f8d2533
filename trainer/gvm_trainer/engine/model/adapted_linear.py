"""The arithmetic of an adapted layer, which must not round a small adapter away.

PEFT rounds W x to bfloat16 and then adds s B A x, so an addend of less than half a step is always lost. Here it is
added inside the matrix product, which accumulates in float32. The sum is rounded once, and is right on average.
"""

from types import MethodType
from typing import Any

import torch
from peft.tuners.lora import Linear
from torch import Tensor, nn
from transformers.pytorch_utils import Conv1D


def round_once(layer: Linear) -> None:
    """Replace the layer's forward pass, unless its base layer may compute something other than W x + b."""
    base = layer.get_base_layer()
    if type(base).forward in (nn.Linear.forward, Conv1D.forward) or type(base).__name__ == "FalconLinear":
        # ZeRO 3 gathers a weight only while its own module is being called.
        # torch.compile would take each layer's `partial` for another function, and compile it again.
        base.forward = MethodType(_base_forward, base)
        layer.forward = MethodType(_adapted_forward, layer)  # type: ignore[method-assign]


def _adapted_forward(layer: Linear, x: Tensor) -> Any:
    if layer.disable_adapters:
        return layer.base_layer(x)
    (name,) = layer.active_adapters
    return layer.base_layer(x, layer.lora_B[name](layer.lora_A[name](x)), layer.scaling[name])


def _base_forward(base: nn.Module, x: Tensor, addend: Tensor | None = None, scale: float = 1.0) -> Tensor:
    rows = x.reshape(-1, x.shape[-1])
    addend = None if addend is None else addend.reshape(-1, addend.shape[-1])
    output: Tensor = _FrozenLinear.apply(rows, addend, scale, base)  # type: ignore[no-untyped-call]  # torch
    return output.view(*x.shape[:-1], output.shape[-1])


class _FrozenLinear(torch.autograd.Function):
    """W x + scale · addend + b, for rows x.

    torch's own backward pass would keep a view of W, so that ZeRO 3 could not free the weights that it has gathered.
    """

    @staticmethod
    def forward(ctx: Any, x: Tensor, addend: Tensor | None, scale: float, base: nn.Linear | Conv1D) -> Tensor:
        ctx.base, ctx.scale = base, scale
        output = x @ _matrix(base) if addend is None else torch.addmm(addend, x, _matrix(base), beta=scale)
        # The bias comes last, because its sum with the addend alone would be rounded back to the bias.
        return output if base.bias is None else output.add_(base.bias)

    @staticmethod
    def backward(ctx: Any, grads: Tensor) -> tuple[Tensor | None, Tensor | None, None, None]:
        of_x = grads @ _matrix(ctx.base).T if ctx.needs_input_grad[0] else None
        return of_x, grads * ctx.scale if ctx.needs_input_grad[1] else None, None, None


def _matrix(base: nn.Linear | Conv1D) -> Tensor:
    """Wᵀ, [in, out]."""
    return base.weight if isinstance(base, Conv1D) else base.weight.T
