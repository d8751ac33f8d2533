"""What the held-out scores say about a run's models: how long they stayed near their best, and how far they fell.

This is only evidence. `good_models` weighs it against the training samples.
"""

import math
from collections.abc import Sequence
from dataclasses import dataclass
from statistics import fmean

from gvm_api.iteration import EvaluationScore, IterationRecord, Metric
from gvm_api.spec import JobSpec
from gvm_runs.figures.evaluations import scores_of, values_of
from gvm_runs.figures.intervals import Estimate, score_estimate
from gvm_runs.verdicts.reward_fall import RARELY_ACCEPTED, TOLERATED, TrainingCurve

_CLEAR = 3.0
"""Standard errors by which a score must be below the good ones to confirm a fall in training. It is tested often."""
_ALWAYS_ACCEPTED = 0.99
"""An accuracy that was never below this says nothing about a graded reward."""
_LOST, _CERTAIN = 1 / 3, 4.0
"""A score has collapsed if it is below the best by this share, and by this many standard errors."""
_FEWEST_EQUAL = 10
"""A score has no interval if all its prompts had the same reward. With this many, it is taken as exact."""
_WORSE = 2.0
"""Standard errors by which a model must be below the start to be clearly worse. Only a run's best one is tested."""


@dataclass(frozen=True, kw_only=True, slots=True)
class ScoreTrend:
    """The newest value of one metric, compared with its best."""

    metric: Metric
    last_good: int
    """The newest iteration that has evaluated about as well as the best."""
    is_certain: bool
    """Whether that score rules out that half of the best was lost. One of 0.1 on ten prompts does not."""
    has_fallen: bool
    has_collapsed: bool
    evidence: str


def first_set(lines: Sequence[IterationRecord]) -> str:
    """The name of the set that counts, as for the best checkpoint. Others may be there to show what is forgotten."""
    return next((name for line in reversed(lines) for name in line.scores), "")


def score_trends(spec: JobSpec, lines: Sequence[IterationRecord]) -> list[ScoreTrend]:
    """The trends of `evaluation.metric` and of the accuracy, or of the mean reward if hardly anything is accepted.

    While the accuracy holds, the mean reward does not count, because a part of it may fade during the run.
    """
    name = first_set(lines)
    accuracies = list(values_of(lines, name, "accuracy").values())
    highest = max(accuracies, default=0.0)
    other: Metric = "accuracy" if highest >= RARELY_ACCEPTED else "reward"
    metrics = dict.fromkeys([spec.evaluation.metric, other])
    trends = {metric: _trend(lines, name, metric) for metric in metrics if values_of(lines, name, metric)}
    is_telling = other == "accuracy" and min(accuracies) < _ALWAYS_ACCEPTED
    if is_telling and not trends["accuracy"].has_fallen and accuracies[-1] > highest / 2:
        return [trends["accuracy"]]
    return list(trends.values())


def shows_model_fine(curve: TrainingCurve, lines: Sequence[IterationRecord], metric: Metric) -> bool:
    """Whether a held-out score shows that the model is not the cause of this curve's fall.

    It must be clearly above what such a model would score, and nearer to the score before the fall than to that. If the
    reward drops from 0.8 to 0.1, an accuracy of 0.5 would drop to 0.06. On ten prompts, 0.3 then shows that it has not,
    and 0.2 shows nothing.
    """
    name = first_set(lines)
    scores, values = scores_of(lines, name), values_of(lines, name, metric)
    if curve.fall is None or not (during := [at for at in curve.evaluated_in_fall if at in values]):
        return False
    earlier = [value for at, value in values.items() if at <= max(curve.last_good, curve.fall.best[-1].iteration)]
    before = earlier[-1] if earlier else values[during[0]]
    ruined = curve.score_after_fall(before, metric)
    is_shown = any(values[at] >= (before + ruined) / 2 and _low_end(scores[at], metric) > ruined for at in during)
    return is_shown and values[max(values)] > ruined


def is_stuck_below(scores: Sequence[EvaluationScore], reward: float) -> bool:
    """Whether the last of these scores is clearly below a mean reward, and not clearly above the earlier ones."""
    *earlier, newest = scores
    if (estimate := _estimate(newest, "reward")) is None:  # e.g. because all prompts had the same reward
        if newest.reward_mean is None or (newest.num_prompts or 0) < _FEWEST_EQUAL:
            return False
        low = high = newest.reward_mean
    else:
        low, high = estimate.low, estimate.high
    return high < reward and all(low <= score.reward_mean for score in earlier[:1] if score.reward_mean is not None)


def is_clearly_worse(score: EvaluationScore, start: EvaluationScore, metric: Metric) -> bool:
    """Whether neither chance nor unjudged responses explain why a score is lower.

    As in `score_trends`, a lower mean reward does not count while a telling accuracy holds.
    """
    is_telling = score.accuracy is not None and RARELY_ACCEPTED <= (start.accuracy or 0.0) < _ALWAYS_ACCEPTED
    if metric == "reward" and is_telling:
        return _is_lower(score, start, "reward") and _is_lower(score, start, "accuracy")
    return _is_lower(score, start, metric)


def _is_lower(score: EvaluationScore, start: EvaluationScore, metric: Metric) -> bool:
    before, after, errors = start.value(metric), score.value(metric), _standard_errors(start, score, metric)
    if before is None or after is None or (not errors and (score.num_prompts or 0) < _FEWEST_EQUAL):
        return False
    # Unjudged responses count as wrong, so an outage of the judge could explain that share of the score.
    return before - after > _WORSE * math.hypot(*errors) + score.unjudged_fraction * abs(before)


def _estimate(score: EvaluationScore, metric: Metric) -> Estimate | None:
    """Rewards of 0 and 1 have the accuracy's interval, which also exists if all prompts had the same result."""
    return score_estimate(score, "accuracy" if score.reward_mean == score.accuracy else metric)


def _low_end(score: EvaluationScore, metric: Metric) -> float:
    estimate = _estimate(score, metric)
    return estimate.low if estimate else score.value(metric) or 0.0


def _standard_errors(higher: EvaluationScore, lower: EvaluationScore, metric: Metric) -> list[float]:
    """From the halves of the intervals that face each other. On few prompts they are far longer than the other two."""
    above, below = _estimate(higher, metric), _estimate(lower, metric)
    margins = [above.value - above.low if above else None, below.high - below.value if below else None]
    return [margin / 1.96 for margin in margins if margin is not None]


def _trend(lines: Sequence[IterationRecord], name: str, metric: Metric) -> ScoreTrend:
    """Compare the newest score with the best.

    For example, after a best accuracy of 0.80 on 500 prompts, a difference has a standard error of about 0.03. Then
    0.70 is still good (within 15 %), 0.60 has fallen (by over 3 errors), and 0.50 has collapsed (by over a third).
    """
    scores, values = scores_of(lines, name), values_of(lines, name, metric)
    best, newest = max(reversed(values), key=values.__getitem__), max(values)
    fall, num_prompts = values[best] - values[newest], scores[newest].num_prompts or 0
    errors = _standard_errors(scores[best], scores[newest], metric)
    score_range = values[best]
    if metric == "reward":  # 0 need not be the worst one. Rewards of 0 and 1 span about two standard deviations.
        spread = 2 * fmean(errors or [0.0]) * math.sqrt(num_prompts)
        score_range = max(values[best] - min(values.values()), spread)
    good = {at: value for at, value in values.items() if value >= values[best] - TOLERATED * score_range}
    last_good, error = max(good), math.hypot(*errors)
    is_lower = last_good < newest and (bool(errors) or num_prompts >= _FEWEST_EQUAL)
    has_collapsed = is_lower and fall >= _LOST * score_range and fall >= _CERTAIN * error
    # The best of many scores has had luck, so a smaller fall is measured from all that are near it.
    has_fallen = has_collapsed or (is_lower and fmean(good.values()) - values[newest] > _CLEAR * error)
    when = f"after iteration {best:,}" if best else "at the start"
    return ScoreTrend(
        metric=metric,
        last_good=last_good,
        is_certain=_low_end(scores[last_good], metric) > values[best] - score_range / 2,
        has_fallen=has_fallen,
        has_collapsed=has_collapsed,
        evidence=f"the {scores[newest].label(metric)} on {name} fell from {values[best]:.3g} {when} to "
        f"{values[newest]:.3g} after iteration {newest:,}",
    )
