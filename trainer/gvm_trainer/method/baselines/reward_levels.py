"""The reward to expect of a response, from its source, its prompt's estimated rate and the prompt's other responses.

Nothing here depends on the response itself. Levels come from earlier iterations. For a source that is new, each half of
an iteration's prompts gets those of the other half. The prompt's other responses then correct the prediction:

    expected = (s·predicted + Σ others' rewards)/(s + number of others)

The prediction counts as s = (1 − c)/c responses, where c is the correlation between its errors on two responses to one
prompt. That is the best linear estimate. If the errors are unrelated, the others are ignored. If the level of the
reward depends on the prompt, their mean is used, as in RLOO.
"""

import math
from collections import defaultdict
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from statistics import geometric_mean
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from gvm_tasks.datatypes.samples import Group
from gvm_trainer.allocation.saved_arrays import FloatArray, load_arrays, save_arrays
from gvm_trainer.method.selection.reward_spread import is_ordinary

_NUM_ITERATIONS, _FEWEST, _MOST = 4, 256, 4096
"""A source's levels come from the responses of this many iterations, within these bounds on their number."""
_FIRST_CORRELATION, _FIRST_PAIRS = 0.5, 8.0
"""c until it has been measured, and the number of pairs that this guess counts as."""
_FILE = "reward-levels.safetensors"


class Levels(NamedTuple):
    """How a source's rewards are distributed. The defaults are those of rewards of 0 and 1."""

    low: float = 0.0
    span: float = 1.0
    """The mean reward of a rejected response, and how much more an accepted one gets."""
    worse: float = 0.0
    better: float = 1.0
    """The mean rewards of the two kinds of responses between which p̂ decides, see `Group.better_rollouts`."""
    correlation: float = _FIRST_CORRELATION
    """c, see above."""
    prompt_share: float = 0.0
    """The share of the rewards' variance that lies between prompts and that acceptance does not explain. 0 as long as
    no prompt has had two samples."""
    verdict_weight: float = 1.0
    """The variance within a prompt, relative to that of rewards with two levels and the same mean, up to 1. It is small
    if middling rewards come from prompts with a middling level, and not from a mix of right and wrong responses."""
    has_both_verdicts: bool = False
    limits: tuple[float, float] = (-math.inf, math.inf)
    """Another response's reward counts only up to these, because a rare penalty says nothing about the prompt."""

    def expected(self, rate: float, others: Sequence[float]) -> float:
        """The reward to expect at this p̂, given the rewards of the prompt's other responses."""
        predicted = self.worse + (self.better - self.worse) * rate
        errors = (min(max(reward, self.limits[0]), self.limits[1]) - predicted for reward in others)
        weight = self.correlation / (1.0 + self.correlation * (len(others) - 1)) if others else 0.0  # 1/(s + others)
        return predicted + weight * sum(errors)


class RewardLevels:
    """The recent rewards of each source, and their `Levels`."""

    def __init__(self) -> None:
        self._rows: dict[str, FloatArray] = {}
        self.by_source: dict[str, Levels] = {}

    def of(self, groups: Sequence[Group]) -> list[Levels]:
        """The levels for each of an iteration's sampled prompts."""
        levels = [self.by_source.get(group.prompt.source, Levels()) for group in groups]
        for source, positions in _positions_by_source(groups).items():
            if source not in self.by_source:
                for own, other in ((positions[::2], positions[1::2]), (positions[1::2], positions[::2])):
                    # Which responses are the better ones depends on the range of all rewards, including their own.
                    measured = measure_levels(_rows([replace(groups[at], num_better=None) for at in other]))
                    for at in own:
                        levels[at] = measured
        return levels

    def equalising_factor(self, source: str) -> float:
        """What gives the rewards of a source the span that is typical of all sources. 1 if there is only one."""
        spans = {name: levels.span for name, levels in self.by_source.items() if levels.has_both_verdicts}
        return geometric_mean(span / spans[source] for span in spans.values()) if source in spans else 1.0

    def observe(self, groups: Sequence[Group]) -> None:
        """Add an iteration's rewards."""
        for source, positions in _positions_by_source(groups).items():
            if len(new := _rows([groups[at] for at in positions])):
                size = min(max(_NUM_ITERATIONS * len(new), _FEWEST), _MOST)
                self._rows[source] = np.concatenate([self._rows.get(source, new[:0]), new])[-size:].copy()
                self.by_source[source] = measure_levels(self._rows[source])

    def save(self, directory: Path) -> None:
        """See `Part.save`."""
        if self._rows:
            save_arrays(directory / _FILE, **{f"source {name}": rows for name, rows in self._rows.items()})

    def load(self, directory: Path) -> None:
        """See `Part.load`."""
        self._rows = {name.removeprefix("source "): rows for name, rows in load_arrays(directory / _FILE).items()}
        self.by_source = {source: measure_levels(rows) for source, rows in self._rows.items()}


def measure_levels(rows: FloatArray) -> Levels:
    """The levels of one source's responses, as `_rows` gives them. Outliers are left out."""
    if not len(rows):
        return Levels()
    rewards, is_accepted, is_penalised, is_better, rates, starts = rows.T
    keeps = is_ordinary(rewards, is_accepted > 0, is_penalised > 0)
    prompts, rewards, rates = np.cumsum(starts).astype(np.intp)[keeps], rewards[keeps], rates[keeps]
    is_accepted, is_better = is_accepted[keeps] > 0, is_better[keeps] > 0
    (rejected, accepted), (worse, better) = _means(rewards, is_accepted), _means(rewards, is_better)
    variance = float(rewards.var()) if np.ptp(rewards) else 0.0
    low, span = low_and_span(rewards, is_accepted)
    levels = Levels(low, span, worse, better)
    if not variance:
        return levels
    beyond_verdict = rewards - np.where(is_accepted, accepted, rejected)
    return levels._replace(
        correlation=_measure_correlation(prompts, rewards - worse - (better - worse) * rates),
        prompt_share=max(_covariance_within(2 * prompts + is_accepted, beyond_verdict), 0.0) / variance,
        verdict_weight=_verdict_weight(prompts, (rewards - low) / span),
        has_both_verdicts=0 < is_accepted.sum() < is_accepted.size,
        limits=(float(rewards.min()) - span, float(rewards.max()) + span),
    )


def low_and_span(rewards: FloatArray, is_accepted: NDArray[np.bool_]) -> tuple[float, float]:
    """See `Levels`. If acceptance says little, the span is the rewards' standard deviation, or 1 if they are equal."""
    rejected, accepted = _means(rewards, is_accepted)
    span = max(accepted - rejected, float(rewards.std())) if np.ptp(rewards) else 1.0
    return rejected + (accepted - rejected - span) * float(is_accepted.mean()), span


def _measure_correlation(prompts: NDArray[np.intp], errors: FloatArray) -> float:
    """c from the errors of predicted rewards, and the number of each one's prompt."""
    num_pairs = errors.size - np.unique(prompts).size  # about this many are independent
    if not errors.any():
        return _FIRST_CORRELATION
    measured = _covariance_within(prompts, errors) / float(np.mean(errors**2))
    correlation = (num_pairs * measured + _FIRST_PAIRS * _FIRST_CORRELATION) / (num_pairs + _FIRST_PAIRS)
    return min(max(correlation, 0.0), 1.0)


def _covariance_within(prompts: NDArray[np.intp], values: FloatArray) -> float:
    """The mean product of two values of the same prompt. 0 if no prompt has two."""
    sizes, sums, squares = (np.bincount(prompts, weights) for weights in (None, values, values**2))
    return float((sums**2 - squares).sum() / max((sizes * (sizes - 1)).sum(), 1))


def _verdict_weight(prompts: NDArray[np.intp], scaled_rewards: FloatArray) -> float:
    sizes = np.bincount(prompts)[prompts]
    means = np.bincount(prompts, scaled_rewards)[prompts] / sizes
    with_two_levels = float(np.maximum(means * (1 - means), 0.0)[sizes > 1].sum())
    return min(float(np.square(scaled_rewards - means).sum()) / with_two_levels, 1.0) if with_two_levels > 1e-9 else 1.0


def _means(rewards: FloatArray, is_high: NDArray[np.bool_]) -> tuple[float, float]:
    """Of the low and of the high rewards. If one kind is missing, both are the mean of all."""
    low, high = (float((rewards[kind] if kind.any() else rewards).mean()) for kind in (~is_high, is_high))
    return low, high


def _rows(groups: Sequence[Group]) -> FloatArray:
    """[B, 6] each judged response's reward, whether it is accepted, penalised and better, p̂, and 1 for a new prompt."""
    rows = []
    for group in groups:
        better = {rollout.key for rollout in group.better_rollouts}
        for position, r in enumerate(rollout for rollout in group.rollouts if rollout.is_judged):
            rows.append((r.reward, r.is_accepted, r.is_penalised, r.key in better, group.accept_rate, position == 0))
    return np.array(rows, np.float64).reshape(-1, 6)


def _positions_by_source(groups: Sequence[Group]) -> dict[str, list[int]]:
    positions = defaultdict(list)
    for at, group in enumerate(groups):
        positions[group.prompt.source].append(at)
    return positions
