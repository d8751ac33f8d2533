"""Multiplies by large float32 weights faster on CPUs, when there are only as many tokens as in a step of decoding.

torch computes a linear layer as x Wᵀ, and MKL then divides the work among its threads badly. (W xᵀ)ᵀ is the same
product, and for up to 64 tokens it is twice as fast on two cores of an AMD EPYC.
"""

from typing import Any

import torch
from torch import Tensor

from gvm_vllm.private_names import replace

_FEWEST_WEIGHTS = 2**17
"""For smaller matrices, transposing costs more than it saves."""
_MOST_TOKENS = 256


def linear(layer: Any, x: Tensor, weight: Tensor, bias: Tensor | None = None) -> Tensor:
    """x Wᵀ + b. Other cases are left to the function that vLLM has chosen for the layer."""
    matrix = weight.data  # without vLLM's subclass of Tensor, which slows down every operation
    if matrix.dtype != torch.float32 or matrix.numel() < _FEWEST_WEIGHTS or x.ndim != 2 or len(x) > _MOST_TOKENS:
        result: Tensor = layer.cpu_linear(x, weight, bias)
        return result
    product = (matrix @ x.T).T.contiguous()
    return product if bias is None else product.add_(bias)


def multiply_transposed() -> None:
    """Replace vLLM's function. Call this before a model is created."""
    from vllm.model_executor.layers import utils

    replace(utils, "cpu_unquantized_gemm", linear)
