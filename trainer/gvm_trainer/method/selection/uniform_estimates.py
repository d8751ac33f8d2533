"""Estimates from the chosen groups what randomly chosen ones would have shown. Needs no torch.

With a forecast f for each of m considered prompts, and the result y of those that were chosen, with the chance c each:

    mean of y over all prompts ≈ mean of f + (1/m) Σ_chosen (y − f)/c

This is the difference estimator of survey sampling. It is unbiased for any forecasts that are fixed before the choice,
and good ones only make it more precise. Ours are a regression on the allocator's beliefs, fitted to earlier iterations,
so rewards may have any scale, and beliefs that are wrong lose their weight.
"""

from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

import numpy as np

from gvm_api.iteration import RandomGroups
from gvm_trainer.allocation.saved_arrays import FloatArray, load_arrays, save_arrays

LEAST_EXPLORATION = 0.01
"""With a lower `allocation.exploration`, some prompts are chosen too rarely for the others to speak for them."""

_KEPT_SLOPES, _KEPT_LEVEL = 0.9, 0.5
"""Weights of earlier iterations after each new one. The level moves quickly while a model learns."""
_RIDGE = np.diag([0.1, 2.0])
"""Pulls the slopes on the rate and on the relative chance towards 0, about as strongly as a few groups do."""
_FILE = "uniform-estimates.safetensors"


class ChosenGroup(NamedTuple):
    """The result of a prompt that was chosen."""

    position: int
    """Its place among the considered prompts."""
    size: int
    """Number of samples, judged or not."""
    rewards: Sequence[float]
    """The rewards of the judged samples."""
    has_gradient: bool
    is_useful: bool | None = None
    """See `Spread.is_useful`. None if the group's samples are not compared."""


class UniformEstimates:
    """Makes each iteration's estimates, and learns from its results how to forecast the next ones."""

    def __init__(self) -> None:
        self._means = {"no_gradient": _Mean(), "judged": _Mean(), "reward": _Mean(), "useful": _Mean()}

    def estimate(self, chances: Sequence[float], rates: Sequence[float], groups: Sequence[ChosenGroup]) -> RandomGroups:
        """The estimates for an iteration with at least one group. Call it once per iteration.

        Args:
            chances: each considered prompt's probability of being chosen.
            rates: the allocator's belief about each, from 0 to 1, before the choice.
            groups: the chosen ones.
        """
        all_chances = np.asarray(chances, dtype=np.float64)
        features = np.column_stack([rates, all_chances / all_chances.mean()])
        features -= features.mean(axis=0)
        positions = [group.position for group in groups]
        features, weights = features[positions], 1.0 / (all_chances[positions] * all_chances.size)
        results = {
            "no_gradient": [float(not group.has_gradient) for group in groups],
            "judged": [len(group.rewards) / group.size for group in groups],
            "reward": [sum(group.rewards) / group.size for group in groups],
        }
        if all(group.is_useful is not None for group in groups):
            results["useful"] = [float(bool(group.is_useful)) for group in groups]
        means = {name: self._means[name].estimate(np.array(results[name]), features, weights) for name in results}
        return RandomGroups(
            reward_mean_uniform=_reward_mean(means["reward"], means["judged"], groups),
            zero_gradient_fraction_uniform=means["no_gradient"],
            useful_fraction=float(np.mean(results["useful"])) if "useful" in results else None,
            useful_fraction_uniform=means.get("useful"),
        )

    def save(self, directory: Path) -> None:
        """See `Part.save`."""
        save_arrays(directory / _FILE, **{name: mean.numbers() for name, mean in self._means.items()})

    def load(self, directory: Path) -> None:
        """See `Part.load`."""
        for name, numbers in load_arrays(directory / _FILE).items():  # it may lack some
            self._means[name].restore(numbers)


def _reward_mean(per_sample: float, judged_share: float, groups: Sequence[ChosenGroup]) -> float | None:
    """As in `reward_mean`, a prompt counts by its judged samples. None if there are none."""
    rewards = [value for group in groups for value in group.rewards]
    if not rewards or not judged_share:
        return None
    mean = per_sample / judged_share
    if judged_share < 1:  # a ratio of two estimates can be far off
        return min(max(mean, min(rewards)), max(rewards))
    return mean


class _Mean:
    """The mean of one result over all prompts. Its forecast is a level, plus a linear function of centred features.

    No estimate lies outside the range of the results so far. What that cuts off is added to the next estimate, so that
    the mean over a run stays unbiased.
    """

    def __init__(self) -> None:
        self._level, self._lowest, self._highest, self._cut_off = np.nan, np.inf, -np.inf, 0.0
        self._squares, self._products = np.zeros((2, 2)), np.zeros(2)

    def estimate(self, results: FloatArray, features: FloatArray, weights: FloatArray) -> float:
        """The estimate from n groups, with features [n, 2] and weights whose sum is 1 on average."""
        self._lowest, self._highest = min(self._lowest, results.min()), max(self._highest, results.max())
        level = np.average(results, weights=weights) if np.isnan(self._level) else self._level
        slopes = np.linalg.solve(self._squares + _RIDGE, self._products)
        residuals = results - level - (features * slopes).sum(axis=1)
        mean = level + (weights * residuals).sum()
        within_range = float(np.clip(mean + self._cut_off, self._lowest, self._highest))
        self._cut_off += mean - within_range
        self._level = _KEPT_LEVEL * float(level) + (1.0 - _KEPT_LEVEL) * within_range
        # Sums without BLAS, whose rounding depends on the threads.
        weighted = (features - np.average(features, axis=0, weights=weights)) * (weights * results.size)[:, None]
        self._squares = _KEPT_SLOPES * self._squares + (weighted[:, :, None] * features[:, None]).sum(axis=0)
        self._products = _KEPT_SLOPES * self._products + (weighted * results[:, None]).sum(axis=0)
        return within_range

    def numbers(self) -> FloatArray:
        """The whole state."""
        scalars = self._level, self._lowest, self._highest, self._cut_off
        return np.array([*scalars, *self._products, *self._squares.ravel()])

    def restore(self, numbers: FloatArray) -> None:
        """The reverse of `numbers`."""
        self._level, self._lowest, self._highest, self._cut_off = numbers[:4].tolist()
        self._products, self._squares = numbers[4:6], numbers[6:].reshape(2, 2)
