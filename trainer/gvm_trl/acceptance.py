"""Reads from TRL's rewards those by which prompts are chosen, and warns if they cannot tell prompts apart."""

import logging
from collections.abc import Sequence

import numpy as np

from gvm_allocator.allocation.arrays import FloatArray, IntArray

logger = logging.getLogger(__name__)

_ROUNDING = 1e-6
"""TRL keeps rewards in float32, in which 0.9 is less than 0.9."""
_CHECKED_BATCHES = 5


class RewardThreshold:
    """Applies `accept_by` and `accept_threshold` to the reward functions `names`.

    Without `accept_by`, the weighted sum of several functions decides.
    """

    def __init__(self, names: list[str], accept_by: str | Sequence[str], threshold: float) -> None:
        deciding = [accept_by] if isinstance(accept_by, str) else accept_by or names
        if accept_by and any(names.count(name) != 1 for name in deciding):
            raise ValueError(
                f"accept_by: {accept_by!r} does not identify one of the rewards {', '.join(names)}; name the "
                "one that says whether an answer is correct"
            )
        self.names = list(names)
        self._is_sum = not accept_by and len(names) > 1
        self.options = {"accept_by": [] if self._is_sum else sorted(deciding), "accept_threshold": float(threshold)}
        self.threshold = threshold - _ROUNDING
        self._columns = {name: names.index(name) for name in deciding}
        self._labels = ["the sum of the rewards"] if self._is_sum else list(self._columns)
        self._first_batches: list[FloatArray] = []
        self._has_warned_of_none = False

    def deciding_rewards(self, rewards: FloatArray, totals: FloatArray, rows: IntArray) -> FloatArray:
        """The reward of each sample by which its row is chosen. None is NaN.

        Args:
            rewards: those of all functions, shape (samples, functions).
            totals: their weighted sums.
            rows: each sample's row number.
        """
        rewards = totals[:, None] if self._is_sum else rewards[:, list(self._columns.values())]
        deciding: FloatArray = np.fmax.reduce(rewards, axis=1)
        is_unjudged = ~np.isin(rows, rows[~np.isnan(deciding)])
        if is_unjudged.any() and not self._has_warned_of_none:
            self._has_warned_of_none = True
            logger.warning(
                "accept_by: %s returned None for all samples of train_dataset[%d], and such rows are rarely chosen "
                "again; if another reward judges them, pass a list that includes it",
                " and ".join(self._columns),
                rows[is_unjudged.argmax()],
            )
        if len(self._first_batches) < _CHECKED_BATCHES:
            self._first_batches.append(rewards)
            if len(self._first_batches) == _CHECKED_BATCHES:
                self._check_values(np.concatenate(self._first_batches))
        return deciding

    def _check_values(self, rewards: FloatArray) -> None:
        for column, name in enumerate(self._labels):
            values = np.unique(rewards[~np.isnan(rewards[:, column]), column])
            if len(values) == 1:
                logger.warning(
                    "accept_by: every reward from %s so far was %g, so its prompts all look alike; check that it "
                    "returns different numbers for correct and wrong answers, and that the model gives both",
                    name,
                    values[0],
                )
