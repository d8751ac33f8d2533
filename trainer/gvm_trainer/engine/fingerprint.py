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


def fingerprints_of(name: str, tensor: Tensor) -> dict[str, Fingerprint]:
    """A weight's fingerprint by its name, or one for each expert in it, because a sum would not show their order."""
    if ".experts." not in name or tensor.ndim <= 2:
        return {name: fingerprint(tensor)}
    sums = tensor.detach().flatten(1).contiguous().view(torch.int16).sum(dim=1, dtype=torch.int16).tolist()
    dtype, size = str(tensor.dtype), tensor[0].numel()
    return {
        name.replace(".experts.", f".experts.{expert}.", 1): Fingerprint(dtype, size, bits % 2**16)
        for expert, bits in enumerate(sums)
    }


def combined(parts: Sequence[Fingerprint]) -> Fingerprint:
    """The fingerprint of a weight that consists of these parts."""
    dtype = " and ".join(sorted({part.dtype for part in parts}))
    return Fingerprint(dtype, sum(part.size for part in parts), sum(part.bits for part in parts) % 2**16)
