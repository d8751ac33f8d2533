"""Runs the decoder's layers and the head through torch.compile, which fuses the kernels between matrix products.

All layers share one compiled function, for any number of tokens. Compiled code ignores hooks that are added later, so
passes that measure with hooks stay outside `Fusion.active`.

torch compiles anew whenever it meets a new case, such as a batch of one token, and that can fail at any time. The pass
is then completed without compiling, and `Fusion.fault` says why. The caller decides for all ranks what follows.
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import cache, partial
from types import MethodType
from typing import Any

import torch
from torch._dynamo.exc import FailOnRecompileLimitHit, TorchDynamoException
from torch._functorch import config as autograd_config
from torch._inductor import config as inductor_config
from torch.fx.experimental import _config as shape_config
from transformers.modeling_layers import GradientCheckpointingLayer

from gvm_trainer.engine.model.language_part import is_other_part
from gvm_trainer.engine.model.policy_model import TokenLogprobs

_RECOMPUTES_IN_FORWARD = "__init_subclass__" in vars(GradientCheckpointingLayer)
"""transformers 5.27 wraps a layer's `forward` in its recomputation, and torch would skip the wrapper with all in it."""
_MOST_CASES = 64
"""Compilations of one function. Kinds of layers, windows, shared prefixes and the reference policy multiply, and soon
exceed torch's own limit of 8."""


class Fusion:
    """The compiled form of a policy."""

    def __init__(self, policy: TokenLogprobs) -> None:
        self.policy = policy
        self.layers = [
            module
            for name, module in policy.model.named_modules()
            if isinstance(module, GradientCheckpointingLayer) and not is_other_part(policy.model, name)
        ]
        self.fault: str | None = None
        """How compiling has failed on this rank. All forward passes after that are eager."""

    @contextmanager
    def active(self) -> Iterator[None]:
        """A block for forward passes, each followed by its backward pass, which may recompute the layers."""
        policy = self.policy
        usual_kernel = policy.kernel
        for layer in self.layers:
            forward = _compiled_inside if _RECOMPUTES_IN_FORWARD else _compiled(type(layer).forward)
            layer.forward = MethodType(forward, layer)
        policy.kernel = lambda function: partial(self._call_kernel, function)
        policy.forward = partial(self._forward, policy.forward)  # type: ignore[method-assign]  # until the block ends
        try:
            yield
        finally:
            del policy.forward
            policy.kernel = usual_kernel
            self._restore_layers()

    def _forward[Result](self, forward: Callable[..., Result], *arguments: Any, **keywords: Any) -> Result:
        """Repeat the whole pass if a layer fails, because each layer must be recomputed as it was computed."""
        if self.fault is None:
            with self._noting_fault():
                return forward(*arguments, **keywords)
        self._restore_layers()
        return forward(*arguments, **keywords)

    def _call_kernel[Result](self, function: Callable[..., Result], *arguments: Any) -> Result:
        """The head's functions are outside autograd, so each call stands alone."""
        if self.fault is None:
            with self._noting_fault():
                compiled: Callable[..., Result] = _compiled(function)
                return compiled(*arguments)
        return function(*arguments)

    @contextmanager
    def _noting_fault(self) -> Iterator[None]:
        try:
            yield
        except FailOnRecompileLimitHit:
            self.fault = f"torch.compile has met more than {_MOST_CASES} cases of one function"
        except TorchDynamoException as failure:
            first_lines = str(failure).strip().splitlines()[:2]  # the first may only name the backend
            self.fault = f"torch.compile fails ({' '.join(first_lines).strip()})"

    def _restore_layers(self) -> None:
        for layer in self.layers:
            vars(layer).pop("forward", None)


def _compiled_inside(layer: Any, *arguments: Any, **keywords: Any) -> Any:
    forward = partial(_compiled(type(layer).forward.__wrapped__), layer, **keywords)
    is_recomputed = layer.gradient_checkpointing and layer.training and torch.is_grad_enabled()
    return layer._gradient_checkpointing_func(forward, *arguments) if is_recomputed else forward(*arguments)


@cache
def _compiled[**Arguments, Result](function: Callable[Arguments, Result]) -> Callable[Arguments, Result]:
    settings = [
        # Scales and temperatures never change, whereas two sizes that happen to be equal will not stay so.
        torch._dynamo.config.patch(specialize_float=True),
        shape_config.patch(use_duck_shape=False),  # type: ignore[attr-defined]  # torch adds it
        # torch would otherwise run some cases eagerly without telling us.
        torch._dynamo.config.patch(
            recompile_limit=_MOST_CASES, fail_on_recompile_limit_hit=True, suppress_errors=False
        ),
        # A backward pass cannot be repeated, so its compilation must fail in the forward pass.
        autograd_config.patch(force_non_lazy_backward_lowering=True),
        # With it, a norm's gradient has other kernels below 4,096 tokens than those that were checked above.
        inductor_config.patch({"triton.mix_order_reduction": False}),
    ]
    compiled: Callable[Arguments, Result] = torch.compile(function, dynamic=True)
    for setting in settings:
        compiled = setting(compiled)
    return compiled
