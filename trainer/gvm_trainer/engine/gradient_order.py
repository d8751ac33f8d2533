"""Makes all ranks hand their gradients to ZeRO 1 and 2 in one order, whatever each of them has computed.

DeepSpeed copies gradients into a bucket as they arrive, and sums the ranks' buckets by position. It never compares what
they hold. If a rank's gradients arrive in another order, or one is missing, it silently adds up those of different
weights. A compiled layer has another order than an eager one, and a weight that a batch does not use has no gradient.

So before each backward pass, the leader reads the order from its graph, and sends it to the others. A gradient that
arrives early waits for those before it, and a missing one counts as zeros.

Example: the order is a, b, c, d, and a rank's pass gives b, a, d. DeepSpeed gets nothing after b, then a, b and zeros
for c together, and then d.

ZeRO 0 has a fixed order of its own. ZeRO 3 also gathers weights between the reductions, so there all ranks must run the
same modules in the same way, see `forward_checks`.
"""

import math
from collections import deque
from collections.abc import Sequence
from typing import Any

import torch
from deepspeed.runtime.zero.stage_1_and_2 import DeepSpeedZeroOptimizer
from torch import Tensor
from torch.autograd.graph import Node

from gvm_trainer.engine.gang import Gang


def needs_order(engine: Any, gang: Gang) -> bool:
    """Whether DeepSpeed's engine sums the gradients of several ranks with ZeRO 1 or 2."""
    return gang.size > 1 and isinstance(engine.optimizer, DeepSpeedZeroOptimizer)


class GradientOrder:
    """Stands between autograd and the optimiser of DeepSpeed's engine. Call `agree` before each backward pass."""

    def __init__(self, engine: Any, gang: Gang) -> None:
        optimizer = engine.optimizer
        self._gang = gang
        self._groups = {weight: number for number, group in enumerate(optimizer.bit16_groups) for weight in group}
        self._weights = list(self._groups)
        self._queue: deque[Tensor] = deque()
        """The weights whose gradients DeepSpeed has not got yet."""
        self._awaited: set[Tensor] = set()
        """The weights whose gradients this rank's pass has yet to compute."""
        self._process_gradients = optimizer.process_gradients
        self._allreduce_gradients = engine.allreduce_gradients
        optimizer.process_gradients = self._on_arrival
        engine.allreduce_gradients = self._on_end

    def agree(self, loss: Tensor) -> None:
        """Fix the order for the backward pass of each rank's loss. All ranks call this."""
        arriving = arrival_order(loss, self._weights)
        first = self._gang.from_leader(arriving)
        unused = sorted(set(range(len(self._weights))) - set(first))
        self._queue = deque(self._weights[index] for index in (*first, *unused))
        self._awaited = {self._weights[index] for index in arriving}

    def _on_arrival(self, weight: Tensor, _group: int) -> None:
        self._awaited.remove(weight)
        self._hand_over()

    def _on_end(self) -> None:
        self._awaited.clear()
        self._hand_over()
        self._allreduce_gradients()

    def _hand_over(self) -> None:
        while self._queue and self._queue[0] not in self._awaited:
            weight = self._queue.popleft()
            if weight.grad is None:
                weight.grad = torch.zeros_like(weight)
            self._process_gradients(weight, self._groups[weight])


def arrival_order(loss: Tensor, weights: Sequence[Tensor]) -> list[int]:
    """The indices of the weights that the loss depends on, in the order in which their gradients will be complete.

    Autograd runs the operations from the last to the first, so that is the reverse order of the weights' first uses.
    An error here would only make gradients wait, which takes memory.
    """
    indices = {weight: index for index, weight in enumerate(weights)}
    first_uses: dict[int, float] = {}
    assert loss.grad_fn is not None, "a loss depends on the policy"
    unvisited: list[Node] = [loss.grad_fn]
    seen = set(unvisited)
    while unvisited:
        operation = unvisited.pop()
        for source, _ in operation.next_functions:
            if source is None:
                continue
            index = indices.get(getattr(source, "variable", None))  # type: ignore[arg-type]  # only leaves have one
            if index is not None:
                first_uses[index] = min(first_uses.get(index, math.inf), operation._sequence_nr())
            elif source not in seen:
                seen.add(source)
                unvisited.append(source)
    return sorted(first_uses, key=first_uses.__getitem__, reverse=True)
