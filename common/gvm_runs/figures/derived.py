"""Figures that follow from the fields of an iteration's record, computed once for the terminal and both pages."""

from collections.abc import Iterable, Sequence

from pydantic import Field

from gvm_api.base import Contract
from gvm_api.iteration import IterationRecord, VarianceKind
from gvm_api.wording import share
from gvm_runs.figures.intervals import score_estimate
from gvm_runs.figures.stages import other_seconds
from gvm_runs.figures.unjudged import reward_caveat
from gvm_runs.figures.variance import VARIANCES, variance_ratio

_ROUNDING_NOISE = 1e-7


class Derived(Contract):
    """Figures that follow from a line of metrics.jsonl and those before it."""

    variance_ratios: dict[VarianceKind, float | None]
    """See `gvm_runs.figures.variance.variance_ratio`."""

    accuracy_intervals: dict[str, tuple[float, float]]
    """95 % interval by evaluation set."""

    values: dict[str, float | None] = Field(default={})
    """See `gvm_runs.figures.derived.chart_values`."""

    reward_caveat: str = Field(default="", exclude_if=lambda caveat: not caveat)
    """What the mean reward leaves out."""


def derive(recent: Sequence[IterationRecord]) -> Derived:
    """The derived figures of the last of these records."""
    estimates = {name: score_estimate(score) for name, score in recent[-1].scores.items()}
    return Derived(
        variance_ratios={kind: variance_ratio(recent, kind) for kind in VARIANCES},
        accuracy_intervals={name: (estimate.low, estimate.high) for name, estimate in estimates.items() if estimate},
        values=chart_values(recent[-1]),
        reward_caveat=reward_caveat([recent[-1]]),
    )


def chart_values(line: IterationRecord) -> dict[str, float | None]:
    """The figures that a chart in `gvm_runs.display.charts` can read as derived.values.NAME."""
    useful, useful_at_random = useful_shares(line) or (None, None)
    return {
        "gradient_share": gradient_share([line]),
        "useful_share": useful,
        "random_gradient_share": useful_at_random,
        "chosen_reward": line.reward_mean if has_estimated_reward([line]) else None,
        "sampled_reward": None if has_estimated_reward([line]) else line.reward_mean,
        "sampled_share": share(line.num_sampled, line.num_prompts),
        "explored_share": share(line.num_explored, line.num_prompts),
        "old_policy_kl": line.kl if has_moved_since_sampling(line) else None,
        "other_seconds": other_seconds(line),
        "num_graded_sets": sum(score.is_graded for score in line.scores.values()),
        "accept_rate_differs": float(line.accept_rate is not None and not accept_rate_repeats_reward(line)),
        "gradient_share_differs": float(line.iteration > 0 and not _gradient_share_repeats_reward(line)),
        # The loss is 0 but for rounding if the advantages cancel and all importance ratios are 1.
        "has_loss": float(line.loss is not None and abs(line.loss) >= _ROUNDING_NOISE),
    }


def training_reward(line: IterationRecord) -> float | None:
    """The reward to watch: the estimate for the whole data set if there is one, and otherwise the samples' mean."""
    return line.reward_mean if line.reward_mean_uniform is None else line.reward_mean_uniform


def has_estimated_reward(lines: Iterable[IterationRecord]) -> bool:
    """Whether `training_reward` is an estimate in any of these iterations."""
    return any(line.reward_mean_uniform is not None for line in lines)


def reward_curve(lines: Sequence[IterationRecord]) -> list[float]:
    """`training_reward` over a run, but never estimates mixed with the means of iterations that have no estimate."""
    is_estimated = has_estimated_reward(lines)
    rewards = [line.reward_mean_uniform if is_estimated else line.reward_mean for line in lines]
    return [reward for reward in rewards if reward is not None]


def gradient_share(lines: Iterable[IterationRecord]) -> float | None:
    """Share of the sampled groups that gave a gradient, over these iterations. None if that was not recorded.

    A group is all samples of one prompt. Under RAFT it needs an accepted sample, and under GRPO different rewards.
    """
    counts = [count for line in lines if (count := _count_groups(line))]
    return share(sum(num_useful for num_useful, _ in counts), sum(num_sampled for _, num_sampled in counts))


def useful_shares(line: IterationRecord) -> tuple[float, float] | None:
    """The share of the sampled groups whose rewards differ clearly, and its estimate for random groups."""
    if line.useful_fraction is not None and line.useful_fraction_uniform is not None:
        return line.useful_fraction, line.useful_fraction_uniform
    if "useful_fraction" in line.model_fields_set or line.num_samples == line.num_sampled:
        return None  # samples are not compared
    # A record without that key counts any difference, which is the same unless rewards have a small term.
    with_gradient, without_at_random = gradient_share([line]), line.zero_gradient_fraction_uniform
    if with_gradient is None or without_at_random is None:
        return None
    return with_gradient, 1.0 - without_at_random


def has_moved_since_sampling(line: IterationRecord) -> bool:
    """Whether any update of the iteration began at other weights than the old policy's.

    The KL to the old policy is measured before each optimiser step. With one update per iteration it is therefore only
    rounding noise, unless the samples are stale and the old log-probabilities are the servers'.
    """
    is_scored_by_learner = line.work is not None and line.work.scored > 0
    return line.step is None or line.step > line.iteration or (bool(line.staleness) and not is_scored_by_learner)


def accept_rate_repeats_reward(line: IterationRecord) -> bool:
    """Whether the accepted share is the mean reward, as it is if all rewards are 0 or 1."""
    rate, reward = line.accept_rate, line.reward_mean
    return rate is not None and reward is not None and abs(rate - reward) < _ROUNDING_NOISE


def _gradient_share_repeats_reward(line: IterationRecord) -> bool:
    """Whether each group is one sample, which gives a gradient if its reward is 1, as under RAFT."""
    with_gradient, reward = gradient_share([line]), line.reward_mean
    if with_gradient is None or reward is None or line.num_samples != line.num_sampled:
        return False
    return abs(with_gradient - reward) < _ROUNDING_NOISE


def _count_groups(line: IterationRecord) -> tuple[float, int] | None:
    """The numbers of groups with a gradient and of all sampled groups."""
    num_sampled = line.num_prompts if line.num_sampled is None else line.num_sampled
    if not num_sampled or line.zero_gradient_fraction is None:
        return None
    if line.num_with_gradient is not None:
        return line.num_with_gradient, num_sampled
    # With a KL penalty, the fraction below counts every group. That KL is still 0 at the first optimiser step.
    if line.reference_kl or (line.step == 1 and line.zero_gradient_fraction == 0):
        return None
    return (1 - line.zero_gradient_fraction) * num_sampled, num_sampled
