"""What the training samples say about a run's models: how long their reward and acceptance held, and if one has fallen.

This is only evidence. `good_models` weighs it against the held-out scores.
"""

import math
from collections.abc import Sequence
from dataclasses import dataclass
from functools import cached_property
from statistics import fmean, median

from gvm_api.iteration import IterationRecord, Metric
from gvm_api.spec import JobSpec
from gvm_api.wording import iteration_span
from gvm_runs.figures.derived import has_estimated_reward
from gvm_runs.figures.summary import accept_rate, source_shares
from gvm_runs.verdicts.decline import LOST, Decline, Point, find_decline, last_good_point, mean_reward
from gvm_runs.verdicts.relevant import since_last_good, with_current_reward
from gvm_runs.verdicts.shares import sampled_prompts

TOLERATED = 0.15
"""The share of its score that a good model may have lost."""
RARELY_ACCEPTED = 0.1
"""An accuracy or an acceptance rate that has never reached this says too little about a graded reward."""
_LOST_IF_CHOSEN = 0.9
"""A policy that turns to harder prompts can lose most of the reward, but it also samples some prompts at random."""
_LOST_BY_SAMPLES = 0.4
"""The share of their own reward whose loss by the chosen samples confirms a fall of the estimate."""
_FEWEST_RANDOM_PROMPTS, _MOST_POOLED_ITERATIONS = 16, 3
"""So many random prompts, from up to so many iterations, must be behind the estimates that call a model good."""
_OTHER_MIXTURE = 0.1
"""Rewards are not compared if this share of the prompts has moved to other sources."""
_CHANCE = 0.045
_ASSUMED_PROMPTS = 4
"""For a record that does not say how many it had."""


@dataclass(frozen=True, kw_only=True)
class TrainingCurve:
    """The mean reward or the acceptance rate, over the iterations that can be compared with the newest."""

    spec: JobSpec
    name: str
    lines: Sequence[IterationRecord]
    points: Sequence[Point]
    is_estimated: bool
    """Whether the points are estimates for the whole data set, and not the means of the samples."""

    @cached_property
    def is_unbiased(self) -> bool:
        """Whether the curve is independent of which prompts the policy prefers."""
        allocation = self.spec.allocation
        if allocation.is_uniform or self.is_estimated:
            return True
        return allocation.selects and all(line.num_sampled in (None, line.num_prompts) for line in self.lines)

    @cached_property
    def fall(self) -> Decline | None:
        """The large fall that holds at the end, unless the choice of prompts or the mixture explains it."""
        if not self.spec.algorithm.trains_on_reward:
            return None
        if (decline := self._decline() or self.end_of_successes(is_repeated=True)) is None:
            return None
        by_iteration = {line.iteration: line for line in self.lines}
        best, newest = ([by_iteration[point.iteration] for point in stretch] for stretch in decline)
        if _moved_share(best, newest) > _OTHER_MIXTURE:
            return None
        whole = mean_reward(decline.best) - min(0.0, *(point.reward for point in self.points))
        return decline if self.is_unbiased or decline.size >= _LOST_IF_CHOSEN * whole else None

    @property
    def evidence(self) -> str:
        """The fall in words. Empty if there is none."""
        if self.fall is None:
            return ""
        before, after = (
            f"{mean_reward(stretch):.3g} in {iteration_span(stretch[0].iteration, stretch[-1].iteration)}"
            for stretch in self.fall
        )
        return f"the {self.name} fell from {before} to {after}"

    @property
    def middle(self) -> float:
        """Halfway between the highest and the lowest point."""
        values = [point.reward for point in self.points]
        return (max(values) + min(values)) / 2

    @property
    def first_good(self) -> int:
        """The first iteration whose model has reached `middle`."""
        middle = self.middle
        return _policy_version(
            next(line for line, at in zip(self.lines, self.points, strict=True) if at.reward >= middle)
        )

    @cached_property
    def last_good(self) -> int:
        """The last iteration whose model was about as good as the best. It is known before any fall is."""
        point = last_good_point(self.points, TOLERATED if self.is_unbiased else 0.5)
        line = self._last_with_enough_evidence([line for line in self.lines if line.iteration <= point.iteration])
        # Noise must not take back an earlier verdict, on which older checkpoints have been deleted.
        return max(_policy_version(line), *(each.last_good_iteration or 0 for each in self.lines[-2:]))

    @cached_property
    def evaluated_in_fall(self) -> list[int]:
        """The iterations that were evaluated while the curve was about as low as at the end of its fall."""
        if self.fall is None:
            return []
        low, peak = mean_reward(self.fall.newest) + self.fall.size / 4, self.fall.best[-1].iteration
        return [
            line.iteration
            for line, point in zip(self.lines, self.points, strict=True)
            if line.scores and line.iteration > peak and (point.reward <= low or line is self.lines[-1])
        ]

    def score_after_fall(self, before: float, metric: Metric) -> float:
        """What would be left of a held-out score if the model were the cause of the fall."""
        assert self.fall is not None
        zero = min(0.0, *(point.reward for point in self.points))
        low = median(point.reward for point in self.fall.newest)  # the first of them may precede the drop
        kept = (low - zero) / (mean_reward(self.fall.best) - zero)
        if metric == "accuracy":  # a reward with a large constant part keeps more than the accuracy would
            return before * min(kept, 1 - LOST)
        return before - self.fall.size if min(zero, before) < 0 else before * kept

    def _decline(self) -> Decline | None:
        """An estimate can be steady for long, until a few prompts that were unlikely to be chosen pull it far down.

        So unless the samples' own reward has fallen too, it only counts like the share of them that is random.
        """
        decline = find_decline(self.points)
        if decline is None or not self.is_estimated:
            return decline
        sampled = {line.iteration: line.reward_mean or 0.0 for line in self.lines}
        before, after = (fmean(sampled[point.iteration] for point in stretch) for stretch in decline)
        lowest = min(after, *(point.reward for point in self.points))
        if before - after >= _LOST_BY_SAMPLES * (before - lowest):
            return decline
        share = self.spec.allocation.exploration
        return find_decline([at._replace(num_prompts=math.ceil(share * at.num_prompts) or 1) for at in self.points])

    def end_of_successes(self, *, is_repeated: bool) -> Decline | None:
        """Successes that were common and have stopped for good. With few prompts, their count says more than a mean.

        For example, if 3 of 18 responses are accepted in the first iteration, it takes four iterations without any.
        It takes nine if the test `is_repeated` after every iteration, because each success then begins another.
        """
        end = max((at for at, line in enumerate(self.lines, 1) if line.accept_rate != 0), default=0)
        before, decline = self.lines[:end], Decline(self.points[:end], self.points[end:])
        if not before or len(decline.newest) < 2:  # one may be a bad batch
            return None
        if decline.size <= 0 or (accept_rate(before) or 0.0) < RARELY_ACCEPTED:
            return None
        # Responses to the same prompt are taken to have a correlation of a half.
        num_successes = sum(
            (line.accept_rate or 0.0) * 2 * line.num_judged / (1 + line.num_judged / point.num_prompts)
            for line, point in zip(before, decline.best, strict=True)
        )
        share = sum(line.num_judged for line in before) / sum(line.num_judged for line in self.lines)
        chance = share**num_successes * (num_successes**2 if is_repeated else 1)
        return decline if num_successes >= 2 and chance < _CHANCE else None

    def _last_with_enough_evidence(self, good: Sequence[IterationRecord]) -> IterationRecord:
        """The newest of these records for which enough prompts speak, in it and in the later ones.

        An estimate stays at its forecast until prompts that seemed solved are sampled and fail, so it can fall late.
        With 8 random prompts per iteration, 16 take two iterations, so a curve that is good up to 12 vouches for 11.
        """
        last = good[-1]
        if not self.is_estimated or last.num_sampled in (None, last.num_prompts):
            return last
        num_random = self.spec.allocation.exploration * (last.num_sampled or 0)
        return good[-min(math.ceil(_FEWEST_RANDOM_PROMPTS / max(num_random, 1)), _MOST_POOLED_ITERATIONS, len(good))]


def training_curves(spec: JobSpec, lines: Sequence[IterationRecord]) -> list[TrainingCurve]:
    """The curve of the mean reward, and then that of the acceptance rate if it is another. None before training."""
    if not (rewarded := _rewarded(lines)):
        return []
    is_estimated = has_estimated_reward(rewarded[-1:])
    rewards = [
        _point(line, (line.reward_mean_uniform if is_estimated else line.reward_mean) or 0.0, line.reward_std)
        for line in rewarded
    ]
    curves = [TrainingCurve(spec=spec, name="mean reward", lines=rewarded, points=rewards, is_estimated=is_estimated)]
    rates = [
        (line, line.accept_rate) for line in rewarded if line.accept_rate is not None and 0 <= line.accept_rate <= 1
    ]
    is_graded = any(not math.isclose(rate, line.reward_mean or 0.0) for line, rate in rates)
    if is_graded and not rewarded[-1].has_only_rewards and max(rate for _, rate in rates) >= RARELY_ACCEPTED:
        points = [_point(line, rate, math.sqrt(rate * (1 - rate))) for line, rate in rates]
        judged = [line for line, _ in rates]
        curves.append(TrainingCurve(spec=spec, name="acceptance rate", lines=judged, points=points, is_estimated=False))
    return curves


def _rewarded(lines: Sequence[IterationRecord]) -> list[IterationRecord]:
    """The records whose rewards can be compared with the newest."""
    compared = since_last_good(lines) or with_current_reward(lines)
    rewarded = [line for line in compared if line.iteration and line.reward_mean is not None]
    follows_change = bool(rewarded) and any(
        0 < line.iteration < rewarded[0].iteration and line.task != rewarded[0].task for line in lines
    )
    if follows_change and rewarded[0].staleness:
        del rewarded[0]  # its samples were drawn ahead, before the change
    if has_estimated_reward(rewarded[-1:]):
        rewarded = [line for line in rewarded if line.reward_mean_uniform is not None]
    return rewarded


def _point(line: IterationRecord, value: float, deviation: float | None) -> Point:
    num_prompts = sampled_prompts(line) or line.num_prompts or _ASSUMED_PROMPTS
    return Point(iteration=line.iteration, reward=value, num_prompts=num_prompts, deviation=deviation)


def _policy_version(line: IterationRecord) -> int:
    """The iteration whose model has drawn this one's samples: 9 for iteration 10, or 8 with a staleness of 1."""
    return line.iteration - 1 - (line.staleness or 0)


def _moved_share(before: Sequence[IterationRecord], after: Sequence[IterationRecord]) -> float:
    """The share of the considered prompts that have moved to other sources of a mixture."""
    old = {name: share for name, (share, _) in source_shares(before).items()}
    return sum(max(share - old.get(name, 0.0), 0.0) for name, (share, _) in source_shares(after).items())
