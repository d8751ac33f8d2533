"""Merges a low-rank adapter (LoRA) from the learner into the weights that the server started with.

The learner sends LAYER.lora_B and LAYER.lora_A. Their product is added to LAYER.weight, so the server samples as fast
as without an adapter.
"""

from collections.abc import Callable, Iterable, Iterator
from zlib import crc32

import torch
from torch import Tensor

_A, _B = ".lora_A", ".lora_B"
Named = tuple[str, Tensor]


def is_adapter(names: Iterable[str]) -> bool:
    """Whether weights with these names belong to an adapter."""
    return any(name.endswith(_A) for name in names)


def merged(
    base: Iterable[Named],
    adapter: Iterable[Named],
    *,
    dtype: torch.dtype,
    device: torch.device,
    renamed: Callable[[str], str | None] = str,
    on_merged: Callable[[str, Tensor], None] = lambda *_: None,
) -> Iterator[Named]:
    """All weights of the model, with all matrices of the adapter added.

    Args:
        dtype: number format of the policy, on the learner and on this server.
        device: device on which to multiply the matrices.
        renamed: the server's name for a weight. Gemma 3's files and the learner have different ones.
        on_merged: called with each weight to which the adapter was added.

    Raises:
        ValueError: a matrix does not match any weight.
    """
    left = dict(adapter)
    layers = {renamed(name.replace(_A, ".weight")): name.removesuffix(_A) for name in left if name.endswith(_A)}
    # Some files, such as GPT-2's, leave out the name of the decoder.
    for layer in list(layers.values()):
        layers.setdefault(f"{layer.partition('.')[2]}.weight", layer)
    for name, weight in base:
        layer = layers.get(renamed(name), "")
        if layer + _A in left:
            A, B = (left.pop(layer + suffix).to(device).float() for suffix in (_A, _B))
            total = weight.to(device, dtype).to(torch.float32, copy=dtype == weight.dtype).addmm_(B, A)
            weight = rounded(total, dtype, seed=crc32(f"{layer}.weight".encode()))
            on_merged(name, weight)
        yield name, weight
    if left:
        raise ValueError(f"the model has no weight for {min(left)}; the server must use the learner's model")


def rounded(values: Tensor, dtype: torch.dtype, *, seed: int) -> Tensor:
    """Convert float32 `values` as the learner does when it merges; see `gvm_trainer.engine.model.adapter.rounded`."""
    if dtype != torch.bfloat16:
        return values.to(dtype)
    generator = torch.Generator(values.device).manual_seed(seed)
    rows, columns = (
        torch.randint(1 << 16, (size,), generator=generator, dtype=torch.int32, device=values.device)
        for size in values.shape
    )
    bits = (rows[:, None] ^ columns).add_(values.view(torch.int32))
    return bits.bitwise_and_(-1 << 16).view(torch.float32).to(dtype)
