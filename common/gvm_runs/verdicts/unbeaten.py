"""Finds the models that were the best under earlier settings, and have not been compared with later ones. Pure.

A learner that resumes with other settings evaluates the best model again, so most runs have none. One is left if that
evaluation was impossible or inconclusive, or if the run's release did not make it.

For example, iteration 2 scores 0.89, the limit of tokens is raised, and iteration 3 scores 0.11. Until 2 has a score
under the new limit, nothing says that 3 is better, so 2 is unbeaten.
"""

from collections import defaultdict
from collections.abc import Iterator, Sequence

from gvm_api.iteration import EvaluationScore, IterationRecord, Metric
from gvm_runs.figures.evaluations import is_conclusive, scores_of, scoring_key, without_inconclusive
from gvm_runs.verdicts.score_fall import first_set


def unbeaten_models(lines: Sequence[IterationRecord], metric: Metric) -> dict[int, EvaluationScore]:
    """By iteration, the score with which each of them was the best. Their checkpoints need not exist."""
    conclusive = without_inconclusive(lines)
    compared = scores_of(conclusive, first_set(conclusive))
    if all(line.iteration in compared for line in conclusive if line.scores):
        return {}
    newest: dict[int, tuple[object, EvaluationScore]] = {}
    values: defaultdict[object, list[tuple[float, int]]] = defaultdict(list)
    for iteration, settings, score in _first_scores(lines):
        newest[iteration] = (settings, score)
        if (value := score.value(metric)) is not None:
            values[settings].append((value, iteration))
    unbeaten = {}
    for settings, ranking in values.items():
        _, best = max(ranking)  # the latest wins a tie
        newest_settings, score = newest[best]
        if newest_settings == settings and best not in compared:
            unbeaten[best] = score
    return unbeaten


def _first_scores(lines: Sequence[IterationRecord]) -> Iterator[tuple[int, object, EvaluationScore]]:
    """The conclusive scores of trained models on the set that came first at the time, each model's oldest first."""
    for line in lines:
        for scores in (*(line.eval_replaced or ()), line.scores):
            name, score = next(iter(scores.items()), ("", None))
            if line.iteration and score is not None and is_conclusive(score):
                yield line.iteration, (name, scoring_key(score)), score
