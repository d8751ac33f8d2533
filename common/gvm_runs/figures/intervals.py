"""95 % intervals of an accuracy, of a mean reward, and of the difference between two models. Pure.

Each prompt is one independent observation: the share of its responses that were accepted. So an interval covers the
choice of prompts and the sampling, but not what another training seed would do.

Mean ± 1.96 standard errors is much too narrow if few prompts are wrong, or if few have changed. So about two
observations are added at each end of the range of an accuracy (Agresti and Coull, 1998), and about one at each end of
that of a paired difference (Bonett and Price, 2012). With several responses per prompt this errs on the wide side.

A reward has no known range. So the observations are added at the ends of the observed range, and Student's t allows for
the uncertainty of that range. No interval can allow for a rare reward that lies far beyond all observed ones.
"""

import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from statistics import NormalDist, fmean, pstdev

from gvm_api.iteration import EvaluationScore, Metric
from gvm_api.wording import counted

LEVEL = 0.95


@dataclass(frozen=True, kw_only=True, slots=True)
class Estimate:
    """A mean over `num_prompts` prompts, with its interval."""

    value: float
    low: float
    high: float
    num_prompts: int

    @property
    def excludes_zero(self) -> bool:
        """Whether a difference is measurable."""
        return self.low > 0 or self.high < 0

    @property
    def verdict(self) -> str:
        """A difference in words, for example: no measurable change on 18 prompts."""
        prompts = counted(self.num_prompts, "prompt")
        if not self.excludes_zero:
            return f"no measurable change on {prompts}"
        return f"{'an improvement' if self.value > 0 else 'a decline'}, measured on {prompts}"

    def text(self, form: str = ".3f") -> str:
        """For example 0.444 (0.245 to 0.663). Differences have the form +.3f."""
        return f"{self.value:{form}} ({self.low:{form}} to {self.high:{form}})"


def accuracy_estimate(accuracies: Sequence[float]) -> Estimate:
    """The accuracy on a set, from that of each prompt."""
    return _bounded_interval(fmean(accuracies), fmean(x * x for x in accuracies), len(accuracies), lowest=0.0, z=_z(1))


def reward_estimate(rewards: Sequence[float]) -> Estimate | None:
    """The mean reward on a set, from that of each prompt. None if they are all equal."""
    return _student_interval(rewards, ends=(min(rewards), max(rewards)), added=2)


def score_text(score: EvaluationScore, metric: Metric) -> str:
    """A recorded result, with its interval if it has one. A dash if it was not measured."""
    if estimate := score_estimate(score, metric):
        return estimate.text()
    value = score.value(metric)
    return "–" if value is None else f"{value:.3f}"


def score_estimate(score: EvaluationScore, metric: Metric = "accuracy") -> Estimate | None:
    """The estimate from a recorded score. None if the record does not determine an interval.

    If an accuracy has no standard error, each prompt is taken to be all right or all wrong, which widens the interval.
    """
    mean, num, error = score.value(metric), score.num_prompts, score.standard_error
    if mean is None or not num:
        return None
    if metric == "reward":
        ends = score.reward_interval
        return Estimate(value=mean, low=ends[0], high=ends[1], num_prompts=num) if ends else None
    return _bounded_interval(mean, mean if error is None else mean**2 + error**2 * (num - 1), num, lowest=0.0, z=_z(1))


def paired_difference(before: Mapping[str, float], after: Mapping[str, float], *, best_of: int = 1) -> Estimate | None:
    """After minus before, on the prompts that both have. None if there are none.

    Both map prompt IDs to accuracies. If `after` was chosen among `best_of` candidates for its result on these prompts,
    the interval holds for all of them at once (Bonferroni), but the value is still too high on average.
    """
    changes = [after[prompt] - before[prompt] for prompt in before if prompt in after]
    if not changes:
        return None
    return _bounded_interval(fmean(changes), fmean(x * x for x in changes), len(changes), lowest=-1.0, z=_z(best_of))


def reward_difference(before: Mapping[str, float], after: Mapping[str, float], *, best_of: int = 1) -> Estimate | None:
    """`paired_difference` of mean rewards. None if fewer than two prompts are shared, or if all rewards are equal."""
    changes = [after[prompt] - before[prompt] for prompt in before if prompt in after]
    rewards = [*before.values(), *after.values()]
    span = max(rewards, default=0.0) - min(rewards, default=0.0)
    return _student_interval(changes, ends=(-span, span), added=1, best_of=best_of)


def unpaired_difference(before: float, after: float, *, num_prompts: int, best_of: int = 1) -> Estimate:
    """After minus before, if only the accuracies on the whole set are known (Newcombe, 1998). Usually wider."""
    old, new = (_bounded_interval(mean, mean, num_prompts, lowest=0.0, z=_z(best_of)) for mean in (before, after))
    return Estimate(
        value=after - before,
        low=after - before - math.hypot(after - new.low, old.high - before),
        high=after - before + math.hypot(new.high - after, before - old.low),
        num_prompts=num_prompts,
    )


def _quantile(num_intervals: int) -> float:
    return 1 - (1 - LEVEL) / 2 / num_intervals


def _z(num_intervals: int) -> float:
    return NormalDist().inv_cdf(_quantile(num_intervals))


def _student_interval(
    values: Sequence[float], *, ends: tuple[float, float], added: int, best_of: int = 1
) -> Estimate | None:
    """Student's interval of a mean, after adding `added` observations at each of the two `ends`."""
    from scipy.special import stdtrit  # type: ignore[import-untyped]  # the operator's image has no SciPy

    if len(values) < 2 or ends[0] == ends[1]:
        return None
    padded, degrees = [*values, *ends * added], len(values) - 1
    centre, half = fmean(padded), float(stdtrit(degrees, _quantile(best_of))) * pstdev(padded) / math.sqrt(degrees)
    return Estimate(value=fmean(values), low=centre - half, high=centre + half, num_prompts=len(values))


def _bounded_interval(mean: float, mean_square: float, num: int, *, lowest: float, z: float) -> Estimate:
    """The interval of a mean of values between `lowest` and 1."""
    added = z * z / 2 / (1 - lowest)
    total = num + 2 * added
    centre = (num * mean + added * (lowest + 1)) / total
    variance = (num * mean_square + added * (lowest**2 + 1)) / total - centre**2
    half = z * math.sqrt(max(variance, 0.0) / total)  # an impossible mean in a damaged record must not crash a page
    return Estimate(value=mean, low=max(lowest, centre - half), high=min(1.0, centre + half), num_prompts=num)
