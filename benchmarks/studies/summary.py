"""Writes the manual's tables and picture of the recommended job against plain GRPO, from the published records.

python -m benchmarks.studies.summary
"""

import math
import re
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from statistics import fmean, stdev

from benchmarks.plan.published_prices import HIGHEST, MEDIAN
from benchmarks.studies.picture import draw
from benchmarks.studies.progress import Progress
from benchmarks.studies.records import MEASURES, PUBLISHED, Record, curves_of, read_records
from benchmarks.studies.speedup import with_interval
from benchmarks.studies.tables import lead, learning_rate, markdown
from benchmarks.studies.tasks import STUDIES
from benchmarks.studies.tasks.examples import ITERATIONS
from benchmarks.studies.tasks.recipe import RECIPE

from gvm_api.cost import Prices

_DOCS = Path(__file__).parents[2] / "docs"
PAGES = (_DOCS / "convergence.md", PUBLISHED.with_name("recipe.md"))
_PICTURE = _DOCS / "images/learning-curves.png"
_FIRST = "the first job"
_TASKS = {
    _FIRST: "first",
    "reasoning": "reasoning",
    "arithmetic": "arithmetic",
    "arithmetic with partial credit": "partial-credit",
    "sorting": "sorting",
    "countdown": "countdown",
    "word problems": "word-problems",
}
_PARTS = {
    "chosen-groups": "groups of 4, chosen by `gvm_auto`",
    "single": "one sample of random prompts, with RAFT++",
    "single+baseline": "the same with GRPO and the fitted baseline",
    RECIPE: "the same, chosen by `gvm_auto`: **the recipe**",
    "recipe+replay": "the same with replay",
}

Row = dict[str, str]


def published() -> dict[str, Progress]:
    """The studies that have a result, by the name of their task in the manual."""
    studies = {task: STUDIES[f"recipe-{name}"] for task, name in _TASKS.items()}
    states = {task: Progress(study, read_records(PUBLISHED / f"{study.name}.jsonl")) for task, study in studies.items()}
    return {task: progress for task, progress in states.items() if has_result(progress)}


def has_result(progress: Progress) -> bool:
    """Whether the recipe and plain GRPO have all their runs."""
    due = {trial.design for trial in progress.missing}
    return all(name in progress.runs and name not in due for name in (RECIPE, progress.reference))


def with_tables(page: str, studies: Mapping[str, Progress]) -> str:
    """The page with each table between `<!-- NAME -->` and `<!-- end -->`, if it has them."""
    tables = {
        "speed-ups": [{"task": task} | speedup_row(progress) for task, progress in studies.items() if progress.target],
        "ends": [{"task": task} | row for task, progress in studies.items() for row in _end_rows(progress)],
        "parts": list(_part_rows(studies[_FIRST])) if _FIRST in studies else [],
    }
    for name, rows in tables.items():
        text = f"\n\n{markdown(rows)}\n\n" if rows else "\n"
        page = re.sub(rf"(?<=<!-- {name} -->).*?(?=<!-- end -->)", text, page, count=1, flags=re.DOTALL)
    return page


def speedup_row(progress: Progress) -> Row:
    """Both sides' accuracies, and how much less the recipe spends on reaching that of plain GRPO."""
    plain, ours = progress.runs[progress.reference], progress.runs[RECIPE]
    return {
        "seeds": str(len(ours)),
        "accuracy at the start": f"{fmean(run.curve[0][-1] for run in plain):.2f}",
        f"plain GRPO after {plain[0].trial.iterations} iterations": f"{fmean(run.accuracy for run in plain):.2f}",
        f"ours after {ours[0].trial.iterations}": f"{fmean(run.accuracy for run in ours):.2f}",
        "speed-up in samples": _speedup(progress, "samples", MEDIAN),
        "in cost": _speedup(progress, "cost", MEDIAN),
        "in cost at the highest prices": _speedup(progress, "cost", HIGHEST),
    }


def _speedup(progress: Progress, measure: str, prices: Prices) -> str:
    plain, ours = (curves_of(progress.longest[name], prices) for name in (progress.reference, RECIPE))
    return with_interval(plain, ours)[MEASURES.index(measure)]


def _end_rows(progress: Progress) -> Iterator[Row]:
    pairs = list(zip(progress.runs[RECIPE], progress.runs[progress.reference], strict=True))
    in_accuracy = lead([(ours.accuracy, plain.accuracy) for ours, plain in pairs])
    in_pass_rate = lead([(ours.final["pass@8"], plain.final["pass@8"]) for ours, plain in pairs])
    for name in (progress.reference, RECIPE):
        runs = progress.runs[name]
        yield {
            "job": name.replace("-", " "),
            "iterations": f"{fmean(run.curve[-1][0] for run in runs):.0f}",
            "learning rate": learning_rate(runs),
            "accuracy": _with_deviation([run.accuracy for run in runs]),
            "lead": in_accuracy if name == RECIPE else "",
            "pass@8": _with_deviation([run.final["pass@8"] for run in runs]),
            "lead in pass@8": in_pass_rate if name == RECIPE else "",
            "entropy": _with_deviation([run.final["held-out entropy"] for run in runs]),
            "cost": _cost(runs),
        }


def _part_rows(progress: Progress) -> Iterator[Row]:
    """Every row has the same seeds."""
    labels = {progress.reference: f"plain GRPO, {progress.reference.replace('-', ' ')}"} | _PARTS
    compared = {label: progress.runs[name] for name, label in labels.items() if name in progress.runs}
    num_seeds = min(map(len, compared.values()))
    for label, runs in compared.items():
        row = {"job": label}
        for iteration in (ITERATIONS // 2, ITERATIONS):
            accuracies = [point[-1] for run in runs[:num_seeds] for point in run.curve if point[0] == iteration]
            row[f"accuracy after {iteration} iterations"] = _with_deviation(accuracies)
        yield row | {"cost": _cost(runs[:num_seeds], until=ITERATIONS)}


def _with_deviation(values: Sequence[float]) -> str:
    return f"{fmean(values):.3f} ± {stdev(values):.3f}"


def _cost(runs: Sequence[Record], until: float = math.inf) -> str:
    """The mean cost at the last evaluation up to this iteration."""
    costs = [cost for iteration, _, cost, _ in curves_of(runs).mean(0) if iteration <= until]
    return f"{costs[-1] / 1000:.0f}k"


def main() -> None:
    studies = published()
    for page in PAGES:
        page.write_text(with_tables(page.read_text(), studies))
    first = studies[_FIRST]
    sides = {"the recommended job": RECIPE, f"plain GRPO, tuned ({first.reference.replace('-', ' ')})": first.reference}
    curves = {label: curves_of(first.longest[name])[..., 1:] for label, name in sides.items()}
    measures = ("samples", "cost of sampling and training, in generated tokens")
    title = f"examples/first.yaml: SmolLM2-135M learns to reverse lists of words ({len(first.runs[RECIPE])} seeds)"
    draw(curves, measures, _PICTURE, title=title, target=first.target)


if __name__ == "__main__":
    main()
