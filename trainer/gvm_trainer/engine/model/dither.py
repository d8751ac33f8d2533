"""Makes a model round differently, to measure how much of its output is rounding error.

Two correct implementations in bfloat16 differ by an amount that depends on the model and on the text, from hundredths
of a nat per token to more than one. A copy in float32 would measure it too, but may not fit into memory.
"""

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager

import torch
from torch import Tensor, nn


@contextmanager
def dithered(model: nn.Module, size: float, seed: int, device: torch.device) -> Iterator[None]:
    """Change the outputs of all normalisation layers at random, by up to the fraction `size`, inside the block."""
    generator = torch.Generator(device).manual_seed(seed)

    def dither(_module: nn.Module, _inputs: object, output: object) -> object:
        if not isinstance(output, Tensor):
            return output
        factors = torch.empty(output.shape, device=device).uniform_(1 - size, 1 + size, generator=generator)
        return factors.mul_(output).to(output.dtype)

    with ExitStack() as hooks:
        for module in model.modules() if size else ():
            if "Norm" in type(module).__name__:
                hooks.enter_context(module.register_forward_hook(dither))
        yield
