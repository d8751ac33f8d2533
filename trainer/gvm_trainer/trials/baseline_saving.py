"""What the fitted baseline saves over comparing within groups, on the samples of a probe.

Both sides estimate the gradient of the mean reward with the learner's own code, in the group size that suits them best.
A side's expense is the noise of its gradient times its cost. The baseline is fitted on the probe's samples, and
expects the same rate of every prompt, so neither predicting nor choosing prompts counts.
"""

from collections.abc import Sequence
from dataclasses import replace
from typing import NamedTuple

import numpy as np

from gvm_api.cost import Prices
from gvm_api.trial import PROBE_SAMPLES, Interval
from gvm_tasks.datatypes.samples import Group, TrainingKey
from gvm_trainer.allocation.saved_arrays import FloatArray
from gvm_trainer.method.baselines.baseline import Baseline
from gvm_trainer.method.estimator.advantages.base import RawReward, TwoSided
from gvm_trainer.method.estimator.algorithms import rloo
from gvm_trainer.method.estimator.weighting import Estimator, training_samples
from gvm_trainer.method.prompt_work import PromptWork
from gvm_trainer.trials.forecast import Rows, with_interval
from gvm_trainer.trials.pool import Pool

_ALL_PAIRS = (((0, 1), (2, 3)), ((0, 2), (1, 3)), ((0, 3), (1, 2)))
_DIVISIONS = {2: _ALL_PAIRS * 2, PROBE_SAMPLES: ((tuple(range(PROBE_SAMPLES)),),) * 6}
"""By group size, ways to divide a prompt's samples. They are repeated, because thinning is random."""


class _Expense(NamedTuple):
    """Means over the groups of each of m prompts."""

    gradients: FloatArray
    """[m, K]"""
    squares: FloatArray
    """[m] squared norms of the gradients."""
    costs: FloatArray

    def of(self, rows: Rows, signal: float) -> float:
        return max(float(self.squares[rows].mean()) - signal, 1e-30) * float(self.costs[rows].mean())


def baseline_saving(groups: Sequence[Group], pool: Pool, prices: Prices) -> Interval:
    """The expense of groups divided by that of the fitted baseline. `pool` describes the samples of `groups`."""
    groups = [replace(group, accept_rate=float(pool.accepted.mean())) for group in groups]
    sides = [
        [_expense(Estimator(advantage=TwoSided(rloo)), groups, pool, prices, size) for size in _DIVISIONS],
        [_expense(_fitted(groups, pool, prices), groups, pool, prices, size) for size in _DIVISIONS],
    ]
    # What different prompts' gradients have in common is the signal.
    gradients, m = sides[1][-1].gradients, len(groups)
    signal = max(float(np.square(gradients.sum(axis=0)).sum() - np.square(gradients).sum()) / (m * (m - 1)), 0.0)
    in_groups, fitted = (min(side, key=lambda expense: expense.of(np.arange(m), signal)) for side in sides)
    return with_interval(lambda rows: in_groups.of(rows, signal) / fitted.of(rows, signal), m)


def _fitted(groups: Sequence[Group], pool: Pool, prices: Prices) -> Estimator:
    baseline = Baseline(prices=prices)
    estimator = Estimator(advantage=RawReward(), baseline=baseline)
    keys: list[TrainingKey] = [rollout.key for group in groups for rollout in group.rollouts]
    sq_norms = dict(zip(keys, pool.sq_norms.ravel(), strict=True))
    baseline.levels.observe(groups)
    baseline.prepare(groups)
    samples = training_samples(groups, estimator)
    baseline.learn([], [(samples, np.array([sq_norms[sample.key] for sample in samples]))])
    return estimator


def _expense(estimator: Estimator, groups: Sequence[Group], pool: Pool, prices: Prices, size: int) -> _Expense:
    places: dict[TrainingKey, tuple[int, int]] = {
        r.key: (at, index) for at, group in enumerate(groups) for index, r in enumerate(group.rollouts)
    }
    work, results = PromptWork.of(pool.prompt_tokens, prices.sharing, pool.shared_tokens), []
    for version, indices in enumerate(part for division in _DIVISIONS[size] for part in division):
        batch = [
            replace(g, rollouts=tuple(replace(g.rollouts[i], policy_version=version) for i in indices)) for g in groups
        ]
        if estimator.baseline is not None:
            estimator.baseline.prepare(batch)
        weights, is_trained = np.zeros(pool.accepted.shape), np.zeros(pool.accepted.shape, np.bool_)
        for sample in training_samples(batch, estimator):
            weights[places[sample.key]] = len(groups) * sample.weight * sample.advantages[0]
            is_trained[places[sample.key]] = True
        gradients = np.einsum("mn,mnk->mk", weights, pool.sketches)
        trained = work.trained(is_trained.sum(axis=1)) + (is_trained * pool.response_tokens).sum(axis=1)
        sampling = pool.response_tokens[:, indices].sum(axis=1) + prices.prefilled * work.prefilled(size)
        results.append((gradients, np.square(gradients).sum(axis=1), sampling + prices.trained * trained))
    return _Expense(*(np.mean(column, axis=0) for column in zip(*results, strict=True)))
