"""A checksum of a weight that survives the ways in which vLLM rearranges it: fusing, sharding, padding, transposing."""

from collections.abc import Sequence
from typing import NamedTuple

import torch
from torch import Tensor


class Fingerprint(NamedTuple):
    """Two different weights of one type and size have the same fingerprint once in 65,536 times."""

    dtype: str
    size: int
    bits: int
    """The sum of all 16-bit words, modulo 2¹⁶. Zeros add nothing."""


def fingerprint(tensor: Tensor) -> Fingerprint:
    """Read the tensor once, on its device. Integers that wrap around have the same sum in any order."""
    bits = tensor.detach().flatten().view(torch.int16)
    return Fingerprint(str(tensor.dtype), tensor.numel(), int(bits.sum(dtype=torch.int16)) % 2**16)


def combined(parts: Sequence[Fingerprint]) -> Fingerprint:
    """The fingerprint of a weight that consists of these parts."""
    dtype = " and ".join(sorted({part.dtype for part in parts}))
    return Fingerprint(dtype, sum(part.size for part in parts), sum(part.bits for part in parts) % 2**16)
