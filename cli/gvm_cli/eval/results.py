"""What `gvm eval` prints: each model's results on each set, and their difference from the first model's."""

import json
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import asdict, dataclass

from rich.console import Console

from gvm_api.iteration import EvaluationScore, Metric
from gvm_api.trial import Evaluated, EvaluatedSet
from gvm_api.wording import counted
from gvm_cli.terminal import print_table, printable
from gvm_runs.figures.constant_answer import verdict_on
from gvm_runs.figures.evaluations import SetResults
from gvm_runs.figures.intervals import Estimate, accuracy_estimate, score_text
from gvm_runs.figures.score_limits import score_limits


@dataclass(frozen=True, kw_only=True, slots=True)
class Result:
    """One model on one set."""

    dataset: str
    model: str
    iteration: int | None
    score: EvaluationScore
    accuracy: Estimate | None
    """None if the reward does not say which responses are correct."""
    difference: Estimate | None
    """Accuracy minus the first model's, on the same prompts. None for that model itself."""
    reward_difference: Estimate | None


def results_of(by_model: Mapping[str, Evaluated]) -> list[Result]:
    """The results by set, and then by model."""
    graded = {name for each in by_model.values() for name, on_set in each.sets.items() if on_set.score.has_only_rewards}
    by_model = {model: _without_accuracy(evaluated, graded) for model, evaluated in by_model.items()}
    first = next(iter(by_model.values()))
    return [
        Result(
            dataset=name,
            model=model,
            iteration=evaluated.iteration,
            score=evaluated.sets[name].score,
            accuracy=None if name in graded else accuracy_estimate(list(evaluated.sets[name].accuracies.values())),
            difference=None if evaluated is first else _difference(first_set, evaluated.sets[name], "accuracy"),
            reward_difference=None if evaluated is first else _difference(first_set, evaluated.sets[name], "reward"),
        )
        for name, first_set in first.sets.items()
        for model, evaluated in by_model.items()
    ]


def _without_accuracy(evaluated: Evaluated, names: Collection[str]) -> Evaluated:
    """One model may have got only 0 and 1 on a set, although another has shown that the reward has other values."""
    sets = dict(evaluated.sets)
    for name in names:
        score = sets[name].score.model_copy(update={"accuracy": None, "standard_error": None})
        sets[name] = sets[name].model_copy(update={"score": score, "accuracies": {}})
    return evaluated.model_copy(update={"sets": sets})


def _difference(first: EvaluatedSet, second: EvaluatedSet, metric: Metric) -> Estimate | None:
    before, after = (SetResults(accuracies=each.accuracies, rewards=each.rewards) for each in (first, second))
    return after.minus(before, metric)


def as_json(results: Sequence[Result]) -> str:
    """A list with one object per set and model. Its figures have the names that they have in metrics.jsonl."""
    objects = [
        {
            "dataset": result.dataset,
            "model": result.model,
            "iteration": result.iteration,
            **result.score.model_dump(mode="json"),
            "interval": [result.accuracy.low, result.accuracy.high] if result.accuracy else None,
            "difference": _as_object(result.difference),
            "reward_difference": _as_object(result.reward_difference),
        }
        for result in results
    ]
    return json.dumps(objects, indent=2)


def _as_object(difference: Estimate | None) -> dict[str, object] | None:
    return asdict(difference) | {"measurable": difference.excludes_zero} if difference else None


def print_results(console: Console, results: Sequence[Result]) -> None:
    """Print a table for each set."""
    for name in dict.fromkeys(result.dataset for result in results):
        on_set = [result for result in results if result.dataset == name]
        console.print(f"{name}: {_size(on_set[0].score)}, with 95 % intervals")
        # Two tables, because one with four intervals would not fit a terminal.
        is_graded = any(result.score.is_graded for result in on_set)
        for row_of in [*([_accuracy_row] if on_set[0].accuracy else []), *([_reward_row] if is_graded else [])]:
            rows = [row_of(result, is_compared=len(on_set) > 1) for result in on_set]
            print_table(console, "", [list(rows[0]), *(list(row.values()) for row in rows)])
        for line in _sentences(on_set):
            console.print(printable(line))


def _size(score: EvaluationScore) -> str:
    rows = f" repeated in {score.num_rows:,} rows" if score.num_rows not in (None, score.num_prompts) else ""
    return f"{counted(score.num_prompts or 0, 'prompt')}{rows}, {counted(score.samples or 0, 'response')} each"


def _model(result: Result) -> str:
    return printable(result.model) + ("" if result.iteration is None else f" (iteration {result.iteration})")


def _reward_row(result: Result, *, is_compared: bool) -> dict[str, str]:
    difference = result.reward_difference.text("+.3f") if result.reward_difference else ""
    return {
        "model": _model(result),
        result.score.label("reward"): score_text(result.score, "reward"),
        **({"paired difference": difference} if is_compared else {}),
        **({} if result.accuracy else {"mean tokens": f"{result.score.response_tokens_mean:,.0f}"}),
    }


def _accuracy_row(result: Result, *, is_compared: bool) -> dict[str, str]:
    assert result.accuracy is not None
    difference = result.difference.text("+.3f") if result.difference else ""
    return {
        "model": _model(result),
        "accuracy": result.accuracy.text(),
        **({"paired difference": difference} if is_compared else {}),
        **{f"pass@{k}": f"{chance:.3f}" for k, chance in (result.score.pass_at or {}).items()},
        "mean tokens": f"{result.score.response_tokens_mean:,.0f}",
    }


def _sentences(results: Sequence[Result]) -> Iterator[str]:
    is_graded = any(result.score.is_graded for result in results)
    for result in results:
        if result.difference:
            verdict = verdict_on(result.difference, result.score, "accuracy")
            yield f"{result.model} against the first model{', in accuracy' if is_graded else ''}: {verdict}"
        if result.reward_difference and is_graded:
            verdict = verdict_on(result.reward_difference, result.score, "reward")
            yield f"{result.model} against the first model, in mean reward: {verdict}"
        first = None if result is results[0] else results[0].score
        for limit in score_limits(result.score, first, "for the first model", with_unjudged=False):
            yield f"{result.model}: {limit}"
        if num := result.score.num_unjudged:
            why, counted_as = result.score.unjudged_message, "wrong" if result.accuracy else "0 or less"
            yield f"{result.model}: {counted(num, 'response')} not judged, and counted as {counted_as} ({why})"
