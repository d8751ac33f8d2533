"""What choosing prompts has gained: the share of useful groups, against that of random groups. Pure.

More such groups are not a speed-up, so no text here calls them one. Each iteration is one observation. Its estimate is
unbiased given the earlier ones, and real changes during the run only make the intervals wider.
"""

import math
from collections.abc import Sequence
from dataclasses import dataclass
from statistics import fmean, stdev

from gvm_api.iteration import IterationRecord
from gvm_api.spec import JobSpec
from gvm_api.wording import iteration_span, percent
from gvm_runs.figures.derived import accept_rate_repeats_reward, useful_shares
from gvm_runs.figures.unjudged import reward_caveat
from gvm_runs.verdicts.shares import wilson_interval

JUDGED_ITERATIONS = 20
"""`choice_warning` reads this many of the newest iterations."""

_FEWEST_FOR_SPREAD = 4
"""With fewer iterations, their spread says too little."""
_CLEAR_GAIN = 1.15
"""A ratio of shares above which a run is never told that it has found no more, however uncertain that ratio is."""
_EQUAL_REWARDS = 1e-6
"""A standard deviation that rounding can explain."""
_LITTLE_ROOM, _TOO_RARE = 0.85, 0.02
"""Shares of useful groups at random, above and below which no choice can do much."""


@dataclass(frozen=True, slots=True)
class Choice:
    """The iterations in which prompts were chosen with known chances."""

    lines: Sequence[IterationRecord]
    chosen_shares: Sequence[float]
    random_shares: Sequence[float]
    """Each iteration's `useful_shares`."""

    @classmethod
    def of(cls, lines: Sequence[IterationRecord]) -> "Choice | None":
        """None if there are no such iterations, or if every prompt was sampled."""
        if any(line.useful_fraction is not None for line in lines):  # release 0.10.0 counted in another way
            lines = [line for line in lines if line.useful_fraction is not None]
        estimated = [line for line in lines if useful_shares(line)]
        if all(line.num_sampled == line.num_prompts for line in estimated):
            return None
        chosen, random = zip(*filter(None, map(useful_shares, estimated)), strict=True)
        return cls(estimated, chosen, random)

    @property
    def chosen(self) -> float:
        """The share of the sampled groups that were useful."""
        return fmean(self.chosen_shares, [line.num_sampled or 1 for line in self.lines])

    @property
    def random(self) -> float:
        """The estimate of that share for random groups."""
        return fmean(self.random_shares, [line.num_sampled or 1 for line in self.lines])

    @property
    def random_text(self) -> str:
        """For example: random groups would have given 20 % (95 % interval: 16 % to 24 %)."""
        low, high = self.interval()
        return (
            f"random groups would have given {percent(self.random)} (95 % interval: {percent(low)} to {percent(high)})"
        )

    def interval(self) -> tuple[float, float]:
        """The 95 % interval of `random`. It is never narrower than that of as many groups that are really random."""
        num_groups = sum(line.num_sampled or 0 for line in self.lines)
        if len(self.lines) < _FEWEST_FOR_SPREAD:  # with unequal chances, three groups can say as little as one
            return wilson_interval(self.random, num_groups / 3, z=1.96)
        low, high = wilson_interval(self.random, num_groups, z=1.96)
        half = _half_width(self.random_shares, 0.975)
        return max(min(low, self.random - half), 0.0), min(max(high, self.random + half), 1.0)

    def lead(self, quantile: float) -> tuple[float, float]:
        """The interval of `chosen` minus `random`, whose upper end is this quantile."""
        leads = [chosen - random for chosen, random in zip(self.chosen_shares, self.random_shares, strict=True)]
        half = _half_width(leads, quantile)
        return fmean(leads) - half, fmean(leads) + half


def choice_facts(spec: JobSpec, lines: Sequence[IterationRecord]) -> list[str]:
    """What choosing prompts has done in a whole run, in one or two clauses. Empty if nothing is known about that."""
    if not spec.algorithm.needs_groups:
        return _facts_without_groups(lines)
    if (choice := Choice.of(lines)) is None:
        return []
    fact = f"{percent(choice.chosen)} of groups gave a useful gradient; {choice.random_text}"
    if len(choice.lines) < sum(line.iteration > 0 for line in lines):
        fact += f", in {_span(choice.lines)}"
    return [fact]


def _facts_without_groups(lines: Sequence[IterationRecord]) -> list[str]:
    """A solved prompt also gives a gradient then, although it teaches little. So counting gradients says nothing."""
    estimated = [line for line in lines if line.reward_mean_uniform is not None]
    num_sampled = sum(line.num_sampled or 0 for line in estimated)
    num_considered = sum(line.num_prompts or 0 for line in estimated)
    if num_sampled == num_considered:
        return []
    last = estimated[-_FEWEST_FOR_SPREAD:]
    chosen = fmean(line.reward_mean or 0.0 for line in last)
    overall = fmean(line.reward_mean_uniform or 0.0 for line in last)
    return [
        f"{percent(num_sampled / num_considered)} of the considered prompts were sampled",
        f"in {_span(last)}, their mean reward was {chosen:.2f}, and that of all prompts about {overall:.2f}"
        + (f" (this {caveat})" if (caveat := reward_caveat(last)) else ""),
    ]


def choice_warning(spec: JobSpec, lines: Sequence[IterationRecord]) -> str:
    """Says why choosing has lately found fewer useful groups than chance, or no more. Usually empty."""
    if spec.algorithm.fits_baseline:
        return _threshold_warning(spec, lines[-JUDGED_ITERATIONS:])
    if not spec.algorithm.needs_groups or spec.algorithm.trains_on_every_sample:
        return ""  # the choice does not aim at such groups
    choice = Choice.of(lines[-JUDGED_ITERATIONS:])
    if choice is None or len(choice.lines) < _FEWEST_FOR_SPREAD:
        return ""
    is_graded = any(line.reward_mean is not None and not accept_rate_repeats_reward(line) for line in choice.lines)
    if is_graded and choice.lines[-1].useful_fraction is None:
        return ""  # release 0.10.0 also counted differences that the choice ignores
    # A run is judged after every iteration, so a single test may err only about once in a thousand times.
    is_behind = choice.lead(0.999)[1] < 0 and choice.chosen < choice.random - _TOO_RARE
    is_level = choice.lead(0.975)[0] <= 1e-9 and choice.chosen <= _CLEAR_GAIN * choice.random
    if not is_behind and not (is_level and len(choice.lines) == JUDGED_ITERATIONS):
        return ""
    shares = f"{percent(choice.chosen)} against {percent(choice.random)} in {_span(choice.lines)}"
    verdict = "no more" if choice.chosen <= choice.random else "hardly more"
    if is_behind:
        verdict = "fewer"
    advice = _advice(spec, choice, is_behind=is_behind, is_graded=is_graded)
    return f"choosing prompts has found {verdict} useful groups than chance would ({shares}): {advice}"


def _threshold_warning(spec: JobSpec, lines: Sequence[IterationRecord]) -> str:
    """Unless it chooses groups by their rewards, a job with a fitted baseline tells prompts apart by acceptance."""
    if any(line.useful_fraction is not None for line in lines):
        return ""
    judged = [line for line in lines if line.accept_rate is not None]
    if len(judged) < _FEWEST_FOR_SPREAD or not all((line.reward_std or 0.0) > _EQUAL_REWARDS for line in judged):
        return ""
    if {line.accept_rate for line in judged} not in ({0.0}, {1.0}):
        return ""
    which = "all" if judged[0].accept_rate else "none"
    return (
        f"rewards differ, but {which} of them reach reward.acceptThreshold ({spec.reward.deciding.threshold:g}, in "
        f"{_span(judged)}), so the fitted baseline and the choice of prompts cannot tell easy prompts from hard ones: "
        "set it to what a correct response gets, or remove algorithm.baseline to compare the rewards within groups"
    )


def _advice(spec: JobSpec, choice: Choice, *, is_behind: bool, is_graded: bool) -> str:
    allocation = spec.allocation
    if is_behind and allocation.known_rates is not None:
        return "try it without allocation.knownRates, which may not fit this model"
    if is_behind:
        return "try a higher allocation.exploration, in case the model changes faster than the estimates"
    if choice.random >= _LITTLE_ROOM:
        return "nearly every group is useful anyway, so there is little to gain"
    if choice.random <= _TOO_RARE and is_graded:
        return (
            "either hardly any prompt gives one, or a few extreme rewards make all other differences look small; "
            "such outliers are ignored if reward.acceptThreshold separates correct from wrong responses"
        )
    if choice.random <= _TOO_RARE:
        return "hardly any prompt gives one, so there is nothing to choose"
    if not allocation.uses_predictions:
        return "try allocation.prior.source: predicted, or allocation.knownRates"
    return (
        "too few prompts may be clearly useless, or their difficulty may not show in their text; "
        "in the second case, allocation.knownRates would help"
    )


def _span(lines: Sequence[IterationRecord]) -> str:
    return iteration_span(lines[0].iteration, lines[-1].iteration)


def _half_width(values: Sequence[float], quantile: float) -> float:
    from scipy.special import stdtrit  # type: ignore[import-untyped]  # the operator's image has no SciPy

    return float(stdtrit(len(values) - 1, quantile)) * stdev(values) / math.sqrt(len(values))
