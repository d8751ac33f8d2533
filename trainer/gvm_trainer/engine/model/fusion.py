"""Runs the decoder's layers and the head through torch.compile, which fuses the kernels between matrix products.

All layers share one compiled function, for any number of tokens. Compiled code ignores hooks that are added later, so
passes that measure with hooks stay outside `Fusion.active`.
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import cache, partial
from types import MethodType
from typing import Any

import torch
from torch.fx.experimental import _config as shape_config
from transformers.modeling_layers import GradientCheckpointingLayer

from gvm_trainer.engine.model.language_part import is_other_part
from gvm_trainer.engine.model.policy_model import TokenLogprobs

_RECOMPUTES_IN_FORWARD = "__init_subclass__" in vars(GradientCheckpointingLayer)
"""transformers 5.27 wraps a layer's `forward` in its recomputation, and torch would skip the wrapper with all in it."""


class Fusion:
    """The compiled form of a policy."""

    def __init__(self, policy: TokenLogprobs) -> None:
        self.policy = policy
        self.layers = [
            module
            for name, module in policy.model.named_modules()
            if isinstance(module, GradientCheckpointingLayer) and not is_other_part(policy.model, name)
        ]

    @contextmanager
    def active(self) -> Iterator[None]:
        """A block for forward passes and their backward passes, which may recompute the layers."""
        for layer in self.layers:
            forward = _compiled_inside if _RECOMPUTES_IN_FORWARD else _compiled(type(layer).forward)
            layer.forward = MethodType(forward, layer)
        usual, self.policy.kernel = self.policy.kernel, _compiled
        try:
            yield
        finally:
            self.policy.kernel = usual
            for layer in self.layers:
                del layer.forward


def _compiled_inside(layer: Any, *arguments: Any, **keywords: Any) -> Any:
    forward = partial(_compiled(type(layer).forward.__wrapped__), layer, **keywords)
    is_recomputed = layer.gradient_checkpointing and layer.training and torch.is_grad_enabled()
    return layer._gradient_checkpointing_func(forward, *arguments) if is_recomputed else forward(*arguments)


@cache
def _compiled[**Arguments, Result](function: Callable[Arguments, Result]) -> Callable[Arguments, Result]:
    # Scales and temperatures never change, whereas two sizes that happen to be equal will not stay so.
    constant_floats = torch._dynamo.config.patch(specialize_float=True)
    separate_sizes = shape_config.patch(use_duck_shape=False)  # type: ignore[attr-defined]  # torch adds it
    compiled: Callable[Arguments, Result] = constant_floats(separate_sizes(torch.compile(function, dynamic=True)))
    return compiled
