"""Multiplies by frozen weights with oneDNN, which on an AMD EPYC is twice as fast as torch's default, MKL.

In bfloat16 it is twice as fast again. Only the factors and the product are rounded, as under autocast. A CPU without
bfloat16 gets `int16_product` instead.
"""

from collections.abc import Callable
from functools import cached_property, partial
from typing import Any

import torch
from benchmarks.studies.ideas import patch
from benchmarks.studies.int16_product import Int16Matrix
from torch import Tensor, nn
from torch.utils.weak import WeakIdKeyDictionary

from gvm_trainer.engine.model import adapted_linear

_FEWEST_WEIGHTS = 2**16
"""Smaller matrices gain nothing."""
_USUAL_ROWS = 128

Product = Callable[[Tensor], Tensor]
"""Multiplies rows by the transpose of one matrix."""


class _Packed:
    """A weight W in the layout of a product, and Wᵀ too once a backward pass needs it."""

    def __init__(self, weight: Tensor, pack: Callable[[Tensor], Product]) -> None:
        self._weight, self._pack, self.version = weight.detach(), pack, weight._version
        self.forward = pack(self._weight)

    @cached_property
    def backward(self) -> Product:
        return self._pack(self._weight.T)


def _with_onednn(dtype: torch.dtype, matrix: Tensor) -> Product:
    packed = torch.ops.mkldnn._reorder_linear_weight(matrix.to(dtype).contiguous(), _USUAL_ROWS)
    return lambda rows: torch.ops.mkldnn._linear_pointwise(rows.to(dtype), packed, None, "none", [], "").to(rows.dtype)


def _fastest(dtype: torch.dtype) -> Callable[[Tensor], Product] | None:
    """How this CPU multiplies with at least that precision, unless it has nothing better than torch's default."""
    if not torch.backends.mkldnn.is_available():  # type: ignore[no-untyped-call]  # torch
        return None
    if dtype == torch.float32 or torch.ops.mkldnn._is_mkldnn_bf16_supported():
        return partial(_with_onednn, dtype)
    return Int16Matrix if torch.backends.cpu.get_cpu_capability() == "AVX2" else None


class _Linear(torch.autograd.Function):
    @staticmethod
    def forward(context: Any, inputs: Tensor, packed: _Packed) -> Tensor:
        context.packed = packed
        return packed.forward(inputs)

    @staticmethod
    def backward(context: Any, gradient: Tensor) -> tuple[Tensor, None]:
        return context.packed.backward(gradient), None


def multiply_faster(dtype: torch.dtype) -> None:
    """Change all large, frozen linear layers in this process, which keep at least the precision of `dtype`."""
    if not (pack := _fastest(dtype)):
        return
    usual, by_layer = nn.Linear.forward, WeakIdKeyDictionary()

    def forward(layer: nn.Linear, inputs: Tensor) -> Tensor:
        if layer.weight.requires_grad or layer.weight.numel() < _FEWEST_WEIGHTS or not inputs.numel():
            return usual(layer, inputs)
        if layer not in by_layer or by_layer[layer].version != layer.weight._version:
            by_layer[layer] = _Packed(layer.weight, pack)
        product: Tensor = _Linear.apply(inputs, by_layer[layer])  # type: ignore[no-untyped-call]  # torch
        return product if layer.bias is None else product + layer.bias

    def adapted(inputs: Tensor, addend: Tensor | None, scale: float, layer: nn.Linear) -> Tensor:
        product = forward(layer, inputs)
        return product if addend is None else product.add(addend, alpha=scale)

    patch(nn.Linear, "forward", forward)
    patch(adapted_linear._FrozenLinear, "apply", adapted)
