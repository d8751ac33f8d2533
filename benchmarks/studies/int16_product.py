"""Multiplies by a fixed matrix in 16-bit integers, for CPUs that have AVX2 but no bfloat16.

That is about twice as fast as float32, and more precise than bfloat16. torch has no such product, so it needs `cc`.
"""

import ctypes
import subprocess
import tempfile
from functools import cache
from pathlib import Path

import torch
from torch import Tensor

_TILE_ROWS, _TILE_COLUMNS = 4, 16


class Int16Matrix:
    """A weight [outputs, inputs], stored as panels of 16 outputs, in which each pair of inputs is adjacent."""

    def __init__(self, weight: Tensor) -> None:
        num_outputs, width = weight.shape
        if num_outputs % _TILE_COLUMNS or width % 2:
            raise ValueError(f"a weight of {num_outputs} by {width} cannot be divided into panels of 16 by 2")
        whole, self._units = _quantized(weight)
        self._panels = whole.view(-1, _TILE_COLUMNS, width // 2, 2).transpose(1, 2).contiguous()

    def __call__(self, inputs: Tensor) -> Tensor:
        """`inputs @ weight.T` in float32."""
        rows = inputs.reshape(-1, 2 * self._panels.shape[1])
        whole, units = _quantized(rows)
        product = torch.empty(len(whole), len(self._units))
        _call("multiply", *product.shape, rows.shape[1], whole, units, self._panels, self._units, product)
        return product[: len(rows)].view(*inputs.shape[:-1], -1)


def _quantized(rows: Tensor) -> tuple[Tensor, Tensor]:
    """Whole numbers and each row's unit, padded to whole tiles."""
    padded = len(rows) + -len(rows) % _TILE_ROWS
    whole, units = torch.zeros(padded, rows.shape[1], dtype=torch.int16), torch.zeros(padded)
    _call("quantize", *rows.shape, rows.float().contiguous(), whole, units)
    return whole, units


def _call(function: str, *arguments: int | Tensor) -> None:
    values = [
        ctypes.c_void_p(each.data_ptr()) if isinstance(each, Tensor) else ctypes.c_long(each) for each in arguments
    ]
    getattr(_library(), function)(*values)


@cache
def _library() -> ctypes.CDLL:
    with tempfile.TemporaryDirectory() as folder:
        source, library = Path(__file__).with_suffix(".c"), Path(folder, "int16_product.so")
        flags = ["-O3", "-mavx2", "-mfma", "-ffast-math", "-fPIC"]  # torch reports AVX2 only together with FMA
        # Linking with -ffast-math would change how the whole process rounds.
        subprocess.run(["cc", *flags, "-c", source, "-o", f"{library}.o"], check=True, timeout=60)
        subprocess.run(["cc", "-shared", f"{library}.o", "-o", library], check=True, timeout=60)
        return ctypes.CDLL(str(library))
