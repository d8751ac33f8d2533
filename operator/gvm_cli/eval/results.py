"""What `gvm eval` prints: each model's results on each set, and their difference from the first model's."""

import json
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import asdict, dataclass

from rich.console import Console

from gvm_api.figures.evaluations import SetResults
from gvm_api.figures.health.constant_answer import verdict_on
from gvm_api.figures.intervals import Estimate, accuracy_estimate, score_text
from gvm_api.figures.summary import counted
from gvm_api.iteration import EvaluationScore, Metric
from gvm_api.trial import Evaluated, EvaluatedSet
from gvm_cli.terminal import print_table, printable


@dataclass(frozen=True, kw_only=True, slots=True)
class Result:
    """One model on one set."""

    dataset: str
    model: str
    iteration: int | None
    score: EvaluationScore
    accuracy: Estimate
    difference: Estimate | None
    """Of the accuracy from the first model's, on the same prompts. None for that model itself."""
    reward_difference: Estimate | None


def results_of(by_model: Mapping[str, Evaluated]) -> list[Result]:
    """The results by set, and then by model."""
    first = next(iter(by_model.values()))
    return [
        Result(
            dataset=name,
            model=model,
            iteration=found.iteration,
            score=found.sets[name].score,
            accuracy=accuracy_estimate(list(found.sets[name].accuracies.values())),
            difference=None if found is first else _difference(own, found.sets[name], "accuracy"),
            reward_difference=None if found is first else _difference(own, found.sets[name], "reward"),
        )
        for name, own in first.sets.items()
        for model, found in by_model.items()
    ]


def _difference(first: EvaluatedSet, other: EvaluatedSet, metric: Metric) -> Estimate | None:
    before, after = (SetResults(accuracies=each.accuracies, rewards=each.rewards) for each in (first, other))
    return after.minus(before, metric)


def as_json(results: Sequence[Result]) -> str:
    """A list with one object per set and model. Its figures have the names that they have in metrics.jsonl."""
    objects = [
        {
            "dataset": each.dataset,
            "model": each.model,
            "iteration": each.iteration,
            **each.score.model_dump(mode="json"),
            "interval": [each.accuracy.low, each.accuracy.high],
            "difference": _as_object(each.difference),
            "reward_difference": _as_object(each.reward_difference),
        }
        for each in results
    ]
    return json.dumps(objects, indent=2)


def _as_object(difference: Estimate | None) -> dict[str, object] | None:
    return asdict(difference) | {"measurable": difference.excludes_zero} if difference else None


def print_results(console: Console, results: Sequence[Result]) -> None:
    """Print a table for each set."""
    for name in dict.fromkeys(each.dataset for each in results):
        own = [each for each in results if each.dataset == name]
        console.print(f"{name}: {_size(own[0].score)}, with 95 % intervals")
        # Two tables, because one with four intervals would not fit a terminal.
        is_graded = any(each.score.is_graded for each in own)
        for row_of in (_accuracy_row, _reward_row) if is_graded else (_accuracy_row,):
            rows = [row_of(each, is_compared=len(own) > 1) for each in own]
            print_table(console, "", [list(rows[0]), *(list(row.values()) for row in rows)])
        for line in _sentences(own):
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
    }


def _accuracy_row(result: Result, *, is_compared: bool) -> dict[str, str]:
    difference = result.difference.text("+.3f") if result.difference else ""
    return {
        "model": _model(result),
        "accuracy": result.accuracy.text(),
        **({"paired difference": difference} if is_compared else {}),
        **{f"pass@{k}": f"{chance:.3f}" for k, chance in (result.score.pass_at or {}).items()},
        "mean tokens": f"{result.score.response_tokens_mean:,.0f}",
    }


def _sentences(results: Sequence[Result]) -> Iterator[str]:
    is_graded = any(each.score.is_graded for each in results)
    if all(each.score.reward_mean == each.score.accuracy for each in results):
        yield f"the {results[0].score.label('reward')} equals the accuracy"
    for each in results:
        if each.difference:
            verdict = verdict_on(each.difference, each.score, "accuracy")
            yield f"{each.model} against the first model{', in accuracy' * is_graded}: {verdict}"
        if each.reward_difference and is_graded:
            verdict = verdict_on(each.reward_difference, each.score, "reward")
            yield f"{each.model} against the first model, in mean reward: {verdict}"
        if each.score.overlap_remark:
            yield f"{each.model}: {each.score.overlap_remark}"
        if num := each.score.num_unjudged:
            why = each.score.unjudged_message
            yield f"{each.model}: {counted(num, 'response')} not judged, and counted as wrong ({why})"
