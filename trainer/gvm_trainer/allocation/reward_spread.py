"""The definition of a useful group, for the learner and for GVMTrainer: its rewards differ clearly. Needs no torch.

A pair of samples counts by its difference relative to the range of the run's recent rewards. So shifting or scaling all
rewards changes nothing, and a small length penalty does not make solved or hopeless prompts look mixed.

With k rewards of 1 among n, and the rest 0, k(n − k) pairs of samples differ. For any other rewards we count the pairs
that differ, and solve for k. So the allocator's model of acceptance rates serves all rewards, and with 0 and 1 it gets
the accepted samples.
"""

from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

import numpy as np
import numpy.typing as npt

from gvm_trainer.allocation.saved_arrays import FloatArray, load_arrays, save_arrays

_NEGLIGIBLE, _CLEAR = 0.05, 0.2
"""Shares of the range. A pair counts as 0 up to the first difference, and as 1 from the second."""
_REMEMBERED = 4096
"""Samples of earlier iterations that count towards the range: enough to contain a rare success."""
_ORDINARY = 0.25
"""The smallest share of the rewards that may count as the ordinary ones, and make the others outliers."""
_FILE, _FILE_OF_FORMAT_9 = "recent-rewards.safetensors", "reward-range.safetensors"


class JudgedGroup(NamedTuple):
    """A prompt's judged samples."""

    rewards: Sequence[float]
    is_accepted: Sequence[bool]


class Spread(NamedTuple):
    """How the rewards of a group differ."""

    num_better: float
    """From 0 to the group's size."""
    is_useful: bool
    """Whether it has both better and worse samples."""


class RewardSpread:
    """Follows the range of a run's rewards, and measures each group against it."""

    def __init__(self) -> None:
        self._rewards, self._is_accepted = np.empty(0), np.empty(0, np.bool_)
        self.has_widened = False
        """Whether the last iteration has shown all earlier differences to be small, as a first success does. What was
        learned from them is then misleading."""

    def measure(self, groups: Sequence[JudgedGroup]) -> list[Spread]:
        """The spread of each of an iteration's groups. Call it once per iteration.

        Example: in a run with rewards from 0 to 1, `num_better` is
            1 for 1, 0, 0, 0            4 for 0.98, 0.97, 0.99, 0.98
            0 for 0.1, 0.1, 0.1, 0.1    1 for 0.1, 0.1, 0.1, 0.4
        """
        earlier_low, earlier_high = _range(self._rewards, self._is_accepted)
        rewards = np.concatenate([self._rewards, *(group.rewards for group in groups)])
        is_accepted = np.concatenate([self._is_accepted, *(group.is_accepted for group in groups)]).astype(bool)
        low, high = _range(rewards, is_accepted)
        self._rewards, self._is_accepted = rewards[-_REMEMBERED:], is_accepted[-_REMEMBERED:]
        self.has_widened = 0 < earlier_high - earlier_low <= _NEGLIGIBLE * (high - low)
        if low == high:  # only acceptance says whether that reward is a high one
            return [Spread(sum(group.is_accepted), is_useful=False) for group in groups]
        return [_spread((np.asarray(group.rewards, np.float64) - low) / (high - low)) for group in groups]

    def save(self, directory: Path) -> None:
        """See `Part.save`."""
        if self._rewards.size:
            save_arrays(directory / _FILE, rewards=self._rewards, is_accepted=self._is_accepted)

    def load(self, directory: Path) -> None:
        """See `Part.load`."""
        if saved := load_arrays(directory / _FILE, "rewards", "is_accepted"):
            self._rewards, self._is_accepted = saved["rewards"], saved["is_accepted"]
        elif saved := load_arrays(directory / _FILE_OF_FORMAT_9, "range"):
            self._rewards, self._is_accepted = saved["range"], np.array([False, True])


def _range(rewards: FloatArray, is_accepted: npt.NDArray[np.bool_]) -> tuple[float, float]:
    ordinary = _without_outliers(rewards, is_accepted)
    return (float(ordinary.min()), float(ordinary.max())) if ordinary.size else (0.0, 0.0)


def _without_outliers(rewards: FloatArray, is_accepted: npt.NDArray[np.bool_]) -> FloatArray:
    """Leave out extreme rewards that would hide the step from wrong to right, such as −100 beside 0 and 1.

    Rewards alone cannot tell such an outlier from a rare result beside a small term. So this needs the threshold for
    acceptance to lie in a real step, which makes up at least half of the range of the rewards around it.
    """
    if is_accepted.all() or not is_accepted.any():
        return rewards
    wrong, right = rewards[~is_accepted].max(), rewards[is_accepted].min()
    step = right - wrong
    if step <= 0:
        return rewards
    nearby: FloatArray = rewards[(rewards > wrong - step / _CLEAR) & (rewards < right + step / _CLEAR)]
    is_real_step = np.ptp(nearby) <= 2 * step and nearby.size >= _ORDINARY * rewards.size
    return nearby if is_real_step else rewards


def _spread(rewards: FloatArray) -> Spread:
    """For rewards as shares of the range. Of the two solutions for k, the larger holds if most rewards are high."""
    size = rewards.size
    differences = np.abs(rewards[:, None] - rewards)
    num_unequal = np.clip((differences - _NEGLIGIBLE) / (_CLEAR - _NEGLIGIBLE), 0.0, 1.0).sum() / 2
    minority = size / 2 - float(np.sqrt(max(size**2 / 4 - num_unequal, 0.0)))
    is_mostly_high = np.count_nonzero(rewards > 0.5 + _NEGLIGIBLE) > size / 2  # half marks are low, with any small term
    return Spread(size - minority if is_mostly_high else minority, is_useful=minority >= 0.5)
