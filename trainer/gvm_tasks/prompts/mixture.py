"""The order in which the prompts of several sources are drawn. Like `order`, it only knows indices."""

import itertools
import math
import zlib
from collections.abc import Iterator, Mapping, Sequence
from fractions import Fraction
from typing import Any

from gvm_api.spec import JobSpec
from gvm_tasks.prompts.order import PromptOrder


class MixtureOrder:
    """Draws indices into the prompts of all sources, which follow one another. Each source has epochs of its own.

    A draw has each source's share, rounded up or down. The sources furthest behind their share of all draws are
    rounded up, so a source with a tiny weight still has its turns.

    Example:
        Two sources with ten prompts each, the weights 3 and 1, and no shuffling:
        order.draw(4), order.draw(4)  # [0, 1, 10, 2], [3, 4, 11, 5]
    """

    def __init__(self, orders: Sequence[PromptOrder], shares: Sequence[Fraction], num_drawn: Sequence[int]) -> None:
        self._orders, self._shares, self._num_drawn = orders, shares, list(num_drawn)
        self._starts = [0, *itertools.accumulate(map(len, orders))]

    def draw(self, num: int) -> list[int]:
        """The next `num` indices, all different. Sources alternate, so that every mini-batch is a mixture too."""
        counts = [math.floor(num * share) for share in self._shares]
        total = sum(self._num_drawn) + num
        behind = {
            at: total * share - self._num_drawn[at] - counts[at]
            for at, share in enumerate(self._shares)
            if num * share > counts[at]
        }
        for at in sorted(behind, key=lambda at: -behind[at])[: num - sum(counts)]:
            counts[at] += 1
        placed = []
        for at, count in enumerate(counts):
            self._num_drawn[at] += count
            indices = self._orders[at].draw(count) if count else []
            placed += [((place + 0.5) / count, self._starts[at] + index) for place, index in enumerate(indices)]
        return [index for _, index in sorted(placed)]

    def state(self) -> dict[str, Any]:
        """The state from which `prompt_order` continues."""
        orders = [order.state() for order in self._orders]
        num_prompts = sum(order["num_prompts"] for order in orders)
        return {"num_prompts": num_prompts, "num_drawn": list(self._num_drawn), "sources": orders}


def shares(spec: JobSpec) -> list[Fraction]:
    """Each source's share of the prompts, exactly as its weight is written. [1] without sources."""
    weights = [Fraction(repr(source.weight)) for source in spec.dataset.sources] or [Fraction(1)]
    return [weight / sum(weights) for weight in weights]


def largest_draw(spec: JobSpec, sizes: Sequence[int]) -> int:
    """The most prompts that an iteration can have, if the sources have these sizes."""
    return min(math.floor(size / share) for size, share in zip(sizes, shares(spec), strict=True))


def prompt_order(
    spec: JobSpec, sizes: Sequence[int], saved: Mapping[str, Any] | None = None, removed: Sequence[int] = ()
) -> PromptOrder | MixtureOrder:
    """The order of a job whose sources have these numbers of prompts, from the beginning or from a `saved` state.

    `removed` is that of the `PromptSet`, and needs a saved state.
    """
    sources, seed, shuffle = spec.dataset.sources, spec.algorithm.seed, spec.dataset.shuffle
    if saved is not None:
        restored = [
            PromptOrder.from_state(state, [at - span.start for at in removed if at in span])
            for state, span in _spans(saved)
        ]
        return MixtureOrder(restored, shares(spec), saved["num_drawn"]) if sources else restored[0]
    if not sources:
        return PromptOrder(num_prompts=sum(sizes), seed=seed, shuffle=shuffle)
    orders = [
        PromptOrder(num_prompts=size, seed=seed + (zlib.crc32(source.name.encode()) << 32), shuffle=shuffle)
        for source, size in zip(sources, sizes, strict=True)
    ]
    return MixtureOrder(orders, shares(spec), [0] * len(sources))


def unused_prompts(saved: Mapping[str, Any]) -> set[int]:
    """The indices that an order with this state has never drawn."""
    return {span[at] for state, span in _spans(saved) for at in PromptOrder.from_state(state).unused()}


def _spans(saved: Mapping[str, Any]) -> Iterator[tuple[Mapping[str, Any], range]]:
    """The state of each source's order, and its indices among those of all sources."""
    start = 0
    for state in saved.get("sources", [saved]):
        yield state, range(start, start + state["num_prompts"])
        start += state["num_prompts"]
