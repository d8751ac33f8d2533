"""Our kernels for CPUs: `linear` multiplies by large weights faster, and `expand` mends one of vLLM's.

vLLM's prefix cache shares only whole blocks, and only those of prompts. So a step often computes the same token in the
same context many times: in a template's last tokens, in the rest of a group's prompt, and in responses that begin
alike. Such tokens are equal rows of a layer's input, and are multiplied once.

torch computes a linear layer as x Wᵀ, which MKL divides badly among its threads if there are few rows. (W xᵀ)ᵀ is the
same product, and up to twice as fast on an AMD EPYC.

Without instructions for bfloat16, a product in float32 is up to three times as fast, even with the conversions.
"""

from functools import cache
from typing import Any

import numpy as np
import torch
from torch import Tensor

_FEWEST_WEIGHTS = 2**17
"""For smaller matrices, comparing and transposing cost more than they save."""
_MOST_TRANSPOSED_ROWS = 64
_VECTOR_LENGTH = 8
"""The transposed product is fastest if the number of rows is a multiple of this."""
_CONVERTED_WEIGHTS = 2**21
"""How many weights are converted to float32 at a time, so that they stay in the cache."""


def linear(layer: Any, x: Tensor, weight: Tensor, bias: Tensor | None = None) -> Tensor:
    """x Wᵀ + b. Other cases are left to the function that vLLM has chosen for the layer."""
    matrix = weight.data  # without vLLM's subclass of Tensor, which slows down every operation
    if matrix.dtype not in (torch.float32, torch.bfloat16) or matrix.numel() < _FEWEST_WEIGHTS or x.ndim != 2:
        result: Tensor = layer.cpu_linear(x, weight, bias)
        return result
    rows, positions = distinct_rows(x)
    if matrix.dtype == torch.float32:
        product = _product(rows, matrix, bias)
    elif len(rows) <= _VECTOR_LENGTH or not _emulates_bfloat16():
        product = layer.cpu_linear(rows, weight, bias)
    else:
        parts = torch.split(matrix, max(_CONVERTED_WEIGHTS // matrix.shape[1], 1))
        product = torch.cat([_product(rows.float(), part.float()) for part in parts], dim=1)
        product = (product if bias is None else product.add_(bias)).bfloat16()
    return product if positions is None else product.index_select(0, positions)


def _product(rows: Tensor, matrix: Tensor, bias: Tensor | None = None) -> Tensor:
    if len(rows) > _MOST_TRANSPOSED_ROWS:
        return torch.nn.functional.linear(rows, matrix, bias)
    padding = -len(rows) % _VECTOR_LENGTH if len(rows) > _VECTOR_LENGTH else 0
    padded = torch.constant_pad_nd(rows, (0, 0, 0, padding)) if padding else rows
    product = (matrix @ padded.T).T.contiguous()[: len(rows)]
    return product if bias is None else product.add_(bias)


@cache
def _emulates_bfloat16() -> bool:
    return not any(has for name, has in torch.cpu.get_capabilities().items() if name.endswith("bf16"))


def distinct_rows(x: Tensor) -> tuple[Tensor, Tensor | None]:
    """The distinct rows of `x`, and where each row of `x` is among them; or else `x` itself and None."""
    if x.shape[1] * x.itemsize % 8:
        return x, None
    bits = x.detach().contiguous().view(torch.int64).numpy()
    _, firsts, positions = np.unique(bits.sum(axis=1), return_index=True, return_inverse=True)
    if len(firsts) == len(x) or not np.array_equal(bits[firsts[positions]], bits):  # other rows can have the same sum
        return x, None
    return x.index_select(0, torch.from_numpy(firsts)), torch.from_numpy(positions)


def expand(
    output: torch.Tensor,
    input_val: torch.Tensor,
    cu_num_tokens: torch.Tensor,
    replace_from: float,
    replace_to: float,
    MAX_NUM_TOKENS: int | None = None,  # noqa: ARG001 (vLLM's signature)
) -> None:
    """Repeat each request's value for its tokens. `cu_num_tokens` is the running sum of their numbers.

    Without Triton, vLLM repeats temperatures into an integer copy of its output. Drafted tokens would be checked at
    whatever temperature the memory held, and at 1 the log-probabilities would not even show it.
    """
    counts = torch.diff(cu_num_tokens, prepend=cu_num_tokens.new_zeros(1))
    output.copy_(input_val.masked_fill(input_val == replace_from, replace_to).repeat_interleave(counts))
