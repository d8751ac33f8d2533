"""Fingerprints of weights, as `gvm_trainer.engine.fingerprint` computes them in the learner.

They take one pass over the weights on their own device, whereas vLLM's /weight_checker copies all of them to the host
and hashes them.
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field

import torch
from torch import Tensor

Fingerprints = dict[str, tuple[str, int, int]]


@dataclass(slots=True)
class AdapterInputs:
    """Fingerprints of what a server has combined into its policy. Empty unless the learner sends an adapter."""

    base: Fingerprints = field(default_factory=dict)
    """The weights in the model's files."""
    adapter: Fingerprints = field(default_factory=dict)
    merged: Fingerprints = field(default_factory=dict)
    """The weights to which the adapter was added."""


def fingerprint(tensor: Tensor) -> tuple[str, int, int]:
    """Type, size and sum of the bits."""
    bits = tensor.data.flatten().view(torch.int16)
    return str(tensor.dtype), tensor.numel(), int(bits.sum(dtype=torch.int16)) % 2**16


def fingerprints_of(name: str, tensor: Tensor, experts: Sequence[int] | None = None) -> Fingerprints:
    """A weight's fingerprint, or one for each expert in it. `experts` are their numbers, if it only has some."""
    if not are_experts(name, tensor):
        return {name: fingerprint(tensor)}
    sums = tensor.data.flatten(1).contiguous().view(torch.int16).sum(dim=1, dtype=torch.int16).tolist()
    return {
        name.replace(".experts.", f".experts.{expert}.", 1): (str(tensor.dtype), tensor[0].numel(), bits % 2**16)
        for expert, bits in zip(range(len(sums)) if experts is None else experts, sums, strict=False)
    }


def are_experts(name: str, tensor: Tensor) -> bool:
    """Whether a weight is a stack of matrices, one for each expert."""
    return ".experts." in name and tensor.ndim > 2


def unquantised(weights: Iterable[tuple[str, Tensor]]) -> Iterator[tuple[str, Tensor]]:
    """The weights that the learner can have in the same form."""
    return ((name, weight) for name, weight in weights if weight.is_floating_point() and weight.itemsize > 1)
