"""The order in which prompts are drawn: seeded, endless and resumable. It only knows indices."""

from collections.abc import Sequence
from typing import Self, TypedDict

import numpy as np

from gvm_api.errors import SpecError


class OrderState(TypedDict):
    """A `PromptOrder` as JSON."""

    num_prompts: int
    seed: int
    shuffle: bool
    epoch: int
    position: int
    postponed: list[int]


class PromptOrder:
    """Draws indices from 0 to num_prompts − 1. Every epoch contains each of them once.

    Epoch e is the permutation from PCG64 with the seed (seed, e), or 0, 1, 2, … without `shuffle`. No draw contains an
    index twice: if a draw takes the end of one epoch and the start of the next, indices from that end are moved to the
    end of the next epoch, in its own order.

    `removed` indices are skipped, and the others are then counted without them.

    Example:
        order = PromptOrder(num_prompts=5, seed=0, shuffle=False)
        order.draw(3), order.draw(3), order.draw(3)  # [0, 1, 2], [3, 4, 0], [1, 2, 3]
    """

    def __init__(self, *, num_prompts: int, seed: int, shuffle: bool = True, removed: Sequence[int] = ()) -> None:
        if num_prompts < 1:
            raise ValueError(f"num_prompts {num_prompts}: an order needs at least one prompt")
        self._num_prompts = num_prompts
        self._seed = seed
        self._removed = np.array(removed, np.int64)
        self._shuffle = shuffle
        self._begin(epoch=0, postponed=[])

    def __len__(self) -> int:
        return self._num_prompts - len(self._removed)

    def unused(self) -> list[int]:
        """The indices whose turn has never come, as they are counted with the removed ones."""
        return [] if self._epoch else self._order[self._position :].tolist()

    def draw(self, num: int) -> list[int]:
        """The next `num` indices, all different.

        Raises:
            ValueError: `num` is not between 1 and num_prompts.
        """
        if not 1 <= num <= len(self):
            raise SpecError(
                "spec.algorithm.promptsPerIteration",
                f"cannot draw {num} different prompts from a data set with {len(self)}",
                f"set it to {len(self)} or less",
            )
        drawn = self._take(num)
        if len(drawn) < num:
            self._begin(epoch=self._epoch + 1, postponed=drawn)
            drawn += self._take(num - len(drawn))
        indices: list[int] = (drawn - np.searchsorted(self._removed, drawn)).tolist()
        return indices

    def _take(self, num: int) -> list[int]:
        """Up to `num` indices from the rest of this epoch."""
        ahead = self._order[self._position : self._position + num + len(self._removed)]
        places = np.flatnonzero(~np.isin(ahead, self._removed))[:num]
        self._position += int(places[-1]) + 1 if len(places) else 0
        taken: list[int] = ahead[places].tolist()
        return taken

    def state(self) -> OrderState:
        """The state from which `from_state` continues with the next index."""
        return {
            "num_prompts": self._num_prompts,
            "seed": self._seed,
            "shuffle": self._shuffle,
            "epoch": self._epoch,
            "position": self._position,
            "postponed": list(self._postponed),
        }

    @classmethod
    def from_state(cls, state: OrderState, removed: Sequence[int] = ()) -> Self:
        """Continue from `state`."""
        order = cls(num_prompts=state["num_prompts"], seed=state["seed"], shuffle=state["shuffle"], removed=removed)
        order._begin(epoch=state["epoch"], postponed=state["postponed"])
        order._position = state["position"]
        return order

    def _begin(self, *, epoch: int, postponed: list[int]) -> None:
        if self._shuffle:
            # PCG64 rejects negative seeds, which the spec allows.
            generator = np.random.Generator(np.random.PCG64((self._seed % 2**64, epoch)))
            indices = generator.permutation(self._num_prompts)
        else:
            indices = np.arange(self._num_prompts)
        is_last = np.isin(indices, postponed)
        self._epoch, self._position = epoch, 0
        self._postponed = list(postponed)
        self._order = np.concatenate([indices[~is_last], indices[is_last]])
