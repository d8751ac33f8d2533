"""The order in which prompts are drawn: seeded, endless and resumable. It only knows indices."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Self

import numpy as np

from gvm_api.errors import SpecError

_STATE = ("num_prompts", "seed", "shuffle", "epoch", "position", "postponed")


@dataclass(kw_only=True, eq=False)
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

    num_prompts: int
    seed: int
    shuffle: bool = True
    removed: Sequence[int] = ()
    epoch: int = 0
    position: int = 0
    postponed: Sequence[int] = ()
    """The indices that are moved to the end of this epoch."""

    def __post_init__(self) -> None:
        if self.num_prompts < 1:
            raise ValueError(f"num_prompts {self.num_prompts}: an order needs at least one prompt")
        self._order = self._order_of_epoch()

    def __len__(self) -> int:
        return self.num_prompts - len(self.removed)

    def unused(self) -> list[int]:
        """The indices whose turn has never come, as they are counted with the removed ones."""
        return [] if self.epoch else self._order[self.position :].tolist()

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
            self.epoch, self.position, self.postponed = self.epoch + 1, 0, tuple(drawn)
            self._order = self._order_of_epoch()
            drawn += self._take(num - len(drawn))
        indices: list[int] = (drawn - np.searchsorted(self.removed, drawn)).tolist()
        return indices

    def _take(self, num: int) -> list[int]:
        """Up to `num` indices from the rest of this epoch."""
        ahead = self._order[self.position : self.position + num + len(self.removed)]
        places = np.flatnonzero(~np.isin(ahead, self.removed))[:num]
        self.position += int(places[-1]) + 1 if len(places) else 0
        taken: list[int] = ahead[places].tolist()
        return taken

    def state(self) -> dict[str, Any]:
        """The JSON from which `from_state` continues with the next index."""
        return {name: getattr(self, name) for name in _STATE} | {"postponed": list(self.postponed)}

    @classmethod
    def from_state(cls, state: Mapping[str, Any], removed: Sequence[int] = ()) -> Self:
        """Continue from `state`."""
        return cls(**{name: state[name] for name in _STATE}, removed=removed)

    def _order_of_epoch(self) -> np.ndarray:
        # PCG64 rejects negative seeds, which the spec allows.
        generator = np.random.Generator(np.random.PCG64((self.seed % 2**64, self.epoch)))
        indices = generator.permutation(self.num_prompts) if self.shuffle else np.arange(self.num_prompts)
        is_last = np.isin(indices, self.postponed)
        return np.concatenate([indices[~is_last], indices[is_last]])
