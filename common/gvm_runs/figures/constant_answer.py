"""Recognises a model that is no better than a constant answer, from a single evaluation."""

import math

from gvm_api.iteration import EvaluationScore, Metric
from gvm_runs.figures.intervals import Estimate

_FEWEST_PROMPTS = 16
_NEARLY_ALL = 0.9
_COMMON = 0.1
"""If no answer is right for this share of the prompts, nobody would take a constant answer for a baseline."""
_FEWEST_REPEATS = 5


def repeats_one_answer(score: EvaluationScore) -> bool:
    """Whether nearly all responses give the same answer, although the prompts call for different ones."""
    answer, reference = score.top_answer, score.top_reference
    if answer is None or answer.fraction < _NEARLY_ALL or (score.num_prompts or 0) < _FEWEST_PROMPTS:
        return False
    # If one answer is nearly always right, a good model gives it nearly always too, but it also finds the exceptions.
    return reference is None or (score.accuracy or 0.0) < (1 + reference.fraction) / 2


def is_at_baseline(score: EvaluationScore) -> bool:
    """Whether always giving the most common reference would score at least the accuracy minus one standard error.

    The margin allows for a model that guesses. With a whole interval, good models would be suspected on small sets.
    """
    num, accuracy = score.num_prompts or 0, score.accuracy
    if score.top_reference is None or accuracy is None or num < _FEWEST_PROMPTS:
        return False
    baseline = score.top_reference.fraction
    if not max(_COMMON, _FEWEST_REPEATS / num) <= baseline < 1:
        return False
    error = math.sqrt(max(accuracy * (1 - accuracy), 0.0) / num)
    return accuracy - (error if score.standard_error is None else score.standard_error) <= baseline


def verdict_on(difference: Estimate, score: EvaluationScore, metric: Metric) -> str:
    """The change that led to this score, in words. A constant answer is never called an improvement."""
    if difference.low > 0 and repeats_one_answer(score):
        return "higher, but with nearly the same answer to every prompt"
    if difference.low > 0 and metric == "accuracy" and is_at_baseline(score):
        return "higher, but not clearly better than a constant answer"
    return difference.verdict
