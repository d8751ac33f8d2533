"""Each sequence's gradient with respect to a low-rank adapter, from one backward pass of the whole batch.

A linear layer with inputs x_t and gradients g_t at its outputs has the gradient Σ_t g_t x_tᵀ, summed over the tokens of
a sequence. One side of an adapter's matrix is only as long as its rank, so these sums are small enough to be formed for
many sequences at once. Independent of the head, and of how the backward pass is started.

Shapes: B sequences; b sequences of a group, padded to L tokens.
"""

from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from functools import partial
from itertools import chain
from typing import Any

import torch
from torch import Tensor, nn

from gvm_api.errors import SpecError
from gvm_trainer.engine.grad_norms.signed_gradients import SignedGradientSum
from gvm_trainer.losses.batching import TokenBatch


@dataclass(eq=False)
class AdapterGradients:
    """Adds up the squared gradient norms of a batch while its backward pass runs. `score_batch` explains the fields."""

    layers: Sequence[nn.Linear]
    """The adapter's matrices, as linear layers without a bias. A signed sum has their gradients in turn."""
    tokens: TokenBatch
    is_padded: bool
    chunk_elements: int
    signed_sum: SignedGradientSum | None = None
    coefficients: Tensor | None = None

    def __post_init__(self) -> None:
        tokens = self.tokens
        self._shape = tuple(tokens.mask.shape) if self.is_padded else (1, len(tokens.input_ids))
        self._groups = list(_groups(tokens, is_padded=self.is_padded))
        self.sq_norms = torch.zeros(len(tokens.lengths), device=tokens.input_ids.device)
        """[B] float32, complete after the backward pass."""

    @contextmanager
    def watching(self) -> Iterator[None]:
        """The forward and the backward pass must both run in this block, because the latter may repeat the former."""
        with ExitStack() as hooks:
            start = 0
            for layer in self.layers:
                hooks.enter_context(layer.register_forward_hook(partial(self._tap, start)))
                start += layer.in_features * layer.out_features
            yield

    def _tap(self, start: int, _layer: nn.Module, inputs: tuple[Tensor], output: Tensor) -> Tensor:
        if tuple(output.shape[:-1]) not in (self._shape, (self._shape[0] * self._shape[1],)):
            raise SpecError(
                "spec.allocation.gradNorm.parameters",
                "adapter does not work with this model, because an adapted layer does not get all tokens in their "
                "order",
                "set it to embeddings or head",
            )
        tapped: Tensor = _Tap.apply(output, inputs[0], partial(self._add, start))  # type: ignore[no-untyped-call]  # torch
        return tapped

    def _add(self, start: int, inputs: Tensor, grads: Tensor) -> None:
        narrow, wide = sorted((grads.flatten(0, -2), inputs.flatten(0, -2)), key=lambda side: side.shape[1])
        at_once = max(1, self.chunk_elements // (narrow.shape[1] * wide.shape[1]))
        parts = (zip(*(torch.split(tensor, at_once) for tensor in group), strict=True) for group in self._groups)
        for rows, index, mask in chain.from_iterable(parts):
            # Half of them are transposed, which changes no norm.
            gradients = ((narrow[index] * mask[..., None]).mT @ wide[index]).flatten(1).float()
            self.sq_norms[rows] += torch.linalg.vector_norm(gradients, dim=1).square()
            if self.signed_sum is not None and self.coefficients is not None:
                self.signed_sum.add_gradients(start, gradients, self.coefficients[rows])


class _Tap(torch.autograd.Function):
    """Passes a layer's output on, and reports the layer's input together with the output's gradient.

    A hook on the output would have to keep the input itself, which would defeat gradient checkpointing.
    """

    @staticmethod
    def forward(ctx: Any, output: Tensor, inputs: Tensor, report: Callable[[Tensor, Tensor], None]) -> Tensor:
        ctx.save_for_backward(inputs)
        ctx.report = report
        return output.view_as(output)

    @staticmethod
    def backward(ctx: Any, grads: Tensor) -> tuple[Tensor, None, None]:
        ctx.report(*ctx.saved_tensors, grads)
        return grads, None, None


def _groups(tokens: TokenBatch, *, is_padded: bool) -> Iterator[tuple[Tensor, Tensor, Tensor]]:
    """Sequences [b] whose lengths differ by less than a factor of two, places [b, L] of their tokens, and a mask."""
    lengths, device = tokens.lengths, tokens.input_ids.device
    starts = lengths.cumsum(0) - lengths
    in_layer = tokens.mask.flatten().nonzero()[:, 0] if is_padded else torch.arange(int(lengths.sum()), device=device)
    sizes = lengths.log2().floor()
    for size in sorted(set(sizes.tolist())):
        (rows,) = torch.where(sizes == size)
        places = torch.arange(int(lengths[rows].max()))
        mask = places < lengths[rows, None]
        yield rows.to(device), in_layer[(starts[rows, None] + places * mask).to(device)], mask.to(device)
