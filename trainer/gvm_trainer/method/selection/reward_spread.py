"""The definition of a useful group, for the learner and for GVMTrainer: its rewards differ clearly. Needs no torch.

A pair of samples counts by its difference relative to the range of the run's recent rewards. So shifting or scaling all
rewards changes nothing, and a small length penalty does not make solved or hopeless prompts look mixed.

With k rewards of 1 among n, and the rest 0, k(n − k) pairs of samples differ. For any other rewards we count the pairs
that differ, and solve for k. So the allocator's model of acceptance rates serves all rewards, and with 0 and 1 it gets
the accepted samples.
"""

import zlib
from collections.abc import Sequence
from itertools import zip_longest
from pathlib import Path
from typing import NamedTuple

import numpy as np
import numpy.typing as npt

from gvm_trainer.allocation.saved_arrays import FloatArray, load_arrays, save_arrays
from gvm_trainer.method.migrations import upgraded_rewards

BoolArray = npt.NDArray[np.bool_]

_NEGLIGIBLE, _CLEAR = 0.05, 0.2
"""Shares of the range. A pair counts as 0 up to the first difference, and as 1 from the second."""
_REMEMBERED = 4096
"""Samples of earlier iterations that count towards the range: enough to contain a rare success."""
_ORDINARY = 0.25
"""The smallest share of the rewards that may count as the ordinary ones, and make the others outliers."""
_FILE = "recent-rewards.safetensors"


class JudgedGroup(NamedTuple):
    """A prompt's judged samples."""

    rewards: Sequence[float]
    is_accepted: Sequence[bool]
    is_penalised: Sequence[bool] = ()
    """Which have `reward.failureReward`. Empty if that is not known."""
    source: str = ""


class Spread(NamedTuple):
    """How the rewards of a group differ."""

    num_better: float
    """From 0 to the group's size."""
    is_useful: bool
    """Whether it has both better and worse samples."""


class RewardSpread:
    """Follows the range of a run's rewards, and measures each group against it.

    A source of a mixture has a range of its own once it has had both accepted and rejected samples. Until then, the
    differences between its rewards may only be those of a small term.
    """

    def __init__(self) -> None:
        self._samples: FloatArray = np.empty((0, 4))
        """Each recent sample's reward, whether it is accepted and penalised, and the `_number` of its source."""
        self.has_widened = False
        """Whether the last iteration has shown all earlier differences to be small, as a first success does. What was
        learned from them is then misleading."""

    def measure(self, groups: Sequence[JudgedGroup]) -> list[Spread]:
        """The spread of each of an iteration's groups. Call it once per iteration.

        Example: in a run with rewards from 0 to 1, `num_better` is
            1 for 1, 0, 0, 0            4 for 0.98, 0.97, 0.99, 0.98
            0 for 0.1, 0.1, 0.1, 0.1    1 for 0.1, 0.1, 0.1, 0.4
        """
        earlier_low, earlier_high = _range(self._samples)
        new = [
            (*sample, _number(group.source))
            for group in groups
            for sample in zip_longest(group.rewards, group.is_accepted, group.is_penalised, fillvalue=False)
        ]
        samples = np.concatenate([self._samples, np.reshape(new, (-1, 4))])
        self._samples, (low, high) = samples[-_REMEMBERED:], _range(samples)
        self.has_widened = 0 < earlier_high - earlier_low <= _NEGLIGIBLE * (high - low)
        ranges = {}
        for source in {group.source for group in groups}:
            own = samples[samples[:, 3] == _number(source)]
            ranges[source] = _range(own) if 0 < own[:, 1].sum() < len(own) else (low, high)
        return [_spread(group, *ranges[group.source]) for group in groups]

    def save(self, directory: Path) -> None:
        """See `Part.save`."""
        if self._samples.size:
            save_arrays(directory / _FILE, samples=self._samples)

    def load(self, directory: Path) -> None:
        """See `Part.load`."""
        self._samples = upgraded_rewards(load_arrays(directory / _FILE), directory).get("samples", self._samples)


def _number(source: str) -> int:
    return zlib.crc32(source.encode(errors="surrogatepass"))


def _range(samples: FloatArray) -> tuple[float, float]:
    rewards, is_accepted, is_penalised, _ = samples.T
    ordinary = rewards[is_ordinary(rewards, is_accepted > 0, is_penalised > 0)]
    return (float(ordinary.min()), float(ordinary.max())) if ordinary.size else (0.0, 0.0)


def is_ordinary(rewards: FloatArray, is_accepted: BoolArray, is_penalised: BoolArray) -> BoolArray:
    """False for rewards that would hide the difference between wrong and right, such as −100 beside 0 and 1.

    Penalties are left out, unless they are the only way to be wrong or the only difference. Otherwise, rewards alone
    cannot tell an outlier from a rare result beside a small term. So this needs the threshold for acceptance to mean
    something: typical accepted rewards must be far closer to each other than to the typical rejected one.
    """
    keeps = ~is_penalised
    if is_accepted[keeps].all() or not np.ptp(rewards[keeps]):
        keeps = np.ones_like(keeps)
    right, wrong = rewards[keeps & is_accepted], rewards[keeps & ~is_accepted]
    if not right.size or not wrong.size:
        return keeps
    lower, typical, upper = np.quantile(right, [0.25, 0.5, 0.75])
    step = typical - np.median(wrong)
    is_nearby: BoolArray = keeps & (np.abs(rewards - typical + step / 2) < step / 2 + step / _CLEAR)
    is_real_step = upper - lower <= step / 4 and is_nearby.sum() >= _ORDINARY * keeps.sum()
    return is_nearby if is_real_step else keeps


def _spread(group: JudgedGroup, low: float, high: float) -> Spread:
    """Of the two solutions for k, the larger holds if most rewards are high in this range."""
    if low == high:  # only acceptance says whether that reward is a high one
        return Spread(sum(group.is_accepted), is_useful=False)
    rewards = (np.asarray(group.rewards, np.float64) - low) / (high - low)
    size = rewards.size
    differences = np.abs(rewards[:, None] - rewards)
    num_unequal = np.clip((differences - _NEGLIGIBLE) / (_CLEAR - _NEGLIGIBLE), 0.0, 1.0).sum() / 2
    minority = size / 2 - float(np.sqrt(max(size**2 / 4 - num_unequal, 0.0)))
    is_mostly_high = np.count_nonzero(rewards > 0.5 + _NEGLIGIBLE) > size / 2  # half marks are low, with any small term
    return Spread(size - minority if is_mostly_high else minority, is_useful=minority >= 0.5)
