"""Multiplies by frozen weights with oneDNN, which on an AMD EPYC is twice as fast as torch's default, MKL.

In bfloat16 it is twice as fast again. Only the factors and the product are rounded, as under autocast.
"""

from functools import cached_property
from typing import Any

import torch
from benchmarks.studies.ideas import patch
from torch import Tensor, nn
from torch.utils.weak import WeakIdKeyDictionary

from gvm_trainer.engine.model import adapted_linear

_FEWEST_WEIGHTS = 2**17
"""Smaller matrices gain nothing."""
_USUAL_ROWS = 128


class _Packed:
    """A weight W in oneDNN's layout, and Wᵀ too once a backward pass needs it."""

    def __init__(self, weight: Tensor, dtype: torch.dtype) -> None:
        self._weight, self._dtype, self.version = weight.detach(), dtype, weight._version
        self.forward = self._pack(self._weight)

    @cached_property
    def backward(self) -> Tensor:
        return self._pack(self._weight.T)

    def _pack(self, matrix: Tensor) -> Tensor:
        packed: Tensor = torch.ops.mkldnn._reorder_linear_weight(matrix.to(self._dtype).contiguous(), _USUAL_ROWS)
        return packed


def _product(rows: Tensor, packed: Tensor) -> Tensor:
    product: Tensor = torch.ops.mkldnn._linear_pointwise(rows.to(packed.dtype), packed, None, "none", [], "")
    return product.to(rows.dtype)


class _Linear(torch.autograd.Function):
    @staticmethod
    def forward(context: Any, inputs: Tensor, packed: _Packed) -> Tensor:
        context.packed = packed
        return _product(inputs, packed.forward)

    @staticmethod
    def backward(context: Any, gradient: Tensor) -> tuple[Tensor, None]:
        return _product(gradient, context.packed.backward), None


def use_onednn(dtype: torch.dtype) -> None:
    """Change all large, frozen linear layers in this process. Raises ValueError if the CPU lacks that precision."""
    is_available = torch.backends.mkldnn.is_available()  # type: ignore[no-untyped-call]  # torch
    if dtype == torch.bfloat16 and not (is_available and torch.ops.mkldnn._is_mkldnn_bf16_supported()):
        raise ValueError("this study multiplies in bfloat16: run it on a CPU with AVX-512")
    if not is_available:
        return
    usual, by_layer = nn.Linear.forward, WeakIdKeyDictionary()

    def forward(layer: nn.Linear, inputs: Tensor) -> Tensor:
        if layer.weight.requires_grad or layer.weight.numel() < _FEWEST_WEIGHTS or not inputs.numel():
            return usual(layer, inputs)
        if layer not in by_layer or by_layer[layer].version != layer.weight._version:
            by_layer[layer] = _Packed(layer.weight, dtype)
        product: Tensor = _Linear.apply(inputs, by_layer[layer])  # type: ignore[no-untyped-call]  # torch
        return product if layer.bias is None else product + layer.bias

    def adapted(inputs: Tensor, addend: Tensor | None, scale: float, layer: nn.Linear) -> Tensor:
        product = forward(layer, inputs)
        return product if addend is None else product.add(addend, alpha=scale)

    patch(nn.Linear, "forward", forward)
    patch(adapted_linear._FrozenLinear, "apply", adapted)
