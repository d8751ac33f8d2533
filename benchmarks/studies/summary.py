"""Writes the manual's tables and picture of the recommended job, from the published records.

python -m benchmarks.studies.summary
"""

import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path
from statistics import fmean, stdev

import numpy as np
from benchmarks.plan.published_prices import HIGHEST, MEDIAN
from benchmarks.studies.picture import draw
from benchmarks.studies.probes import read_savings
from benchmarks.studies.progress import Progress
from benchmarks.studies.records import MEASURES, PUBLISHED, Record, curves_of, read_records
from benchmarks.studies.speedup import accuracy_reached, with_interval
from benchmarks.studies.tables import lead, learning_rate, markdown
from benchmarks.studies.tasks import STUDIES
from benchmarks.studies.tasks.examples import ITERATIONS
from benchmarks.studies.tasks.recipe import CHOSEN, CHOSEN_GROUPS, RECIPE

from gvm_api.cost import Prices
from gvm_cli.probe.advice import format_saving
from gvm_cli.probe.verdict import choice_of

_DOCS = Path(__file__).parents[2] / "docs"
PAGES = (_DOCS / "convergence.md", PUBLISHED.with_name("recipe.md"))
_PICTURE = _DOCS / "images/learning-curves.png"
_SINGLE_SAMPLES = PUBLISHED / "single-samples"
"""Records of the recipe with one sample for each chosen prompt."""
_FIRST, _ARITHMETIC = "the first job", "arithmetic"
_TASKS = {
    _FIRST: "first",
    "reasoning": "reasoning",
    _ARITHMETIC: "arithmetic",
    "arithmetic with partial credit": "partial-credit",
    "sorting": "sorting",
    "countdown": "countdown",
    "word problems": "word-problems",
    "arithmetic with two scales of rewards": "mixture",
    "arithmetic with a level for each prompt": "reward-model",
}
_UNFILTERED = {"the fitted baseline": "unfiltered-weighted", "RAFT++": "unfiltered-raftpp"}
_PARTS = {
    CHOSEN_GROUPS: "groups of 4, chosen by `gvm_auto`",
    "batch-mean": "random single samples, with the batch's mean as the baseline",
    "equal-noise": "random pairs, with the expected reward as the baseline",
    "random-pairs": "the same, with less weight for noisy failures: `weighted`",
    RECIPE: "the same, chosen by `gvm_auto`: **the recipe**",
    "singles": "the recipe with single samples",
    "raft-groups": "RAFT++, random groups of 4",
    "raft-singles": "RAFT++, random single samples",
}
_VERDICTS = {"weighted": "fitted baseline", "group": "groups", "undecided": "too close to call"}

Row = dict[str, str]


def published() -> dict[str, Progress]:
    """The studies that have a result, by their name in the manual."""
    studies = {task: STUDIES[f"recipe-{name}"] for task, name in (_TASKS | _UNFILTERED).items()}
    states = {task: Progress(study, read_records(PUBLISHED / f"{study.name}.jsonl")) for task, study in studies.items()}
    return {task: progress for task, progress in states.items() if has_result(progress)}


def has_result(progress: Progress) -> bool:
    """Whether our job and its reference have all their runs."""
    due = {trial.design for trial in progress.missing}
    return all(name in progress.runs and name not in due for name in (_ours(progress), progress.reference))


def _ours(progress: Progress) -> str:
    return RECIPE if RECIPE in progress.study.designs else CHOSEN


def with_tables(page: str, studies: Mapping[str, Progress]) -> str:
    """The page with each table between `<!-- NAME -->` and `<!-- end -->`, if it has them."""
    tasks = {task: progress for task, progress in studies.items() if task in _TASKS}
    tables: dict[str, Callable[[], list[Row]]] = {
        "speed-ups": lambda: [{"task": task} | speedup_row(each) for task, each in tasks.items() if each.target],
        "leads": lambda: [{"task": task} | _lead_row(each, tasks) for task, each in tasks.items()],
        "choice": lambda: [{"estimator": name} | _choice_row(studies[name]) for name in _UNFILTERED if name in studies],
        "ends": lambda: [
            {"task": task} | row for task, each in tasks.items() if each.study.final for row in _end_rows(each)
        ],
        "parts": lambda: _part_rows({task: tasks[task] for task in (_FIRST, _ARITHMETIC) if task in tasks}),
        "probes": lambda: list(_probe_rows(tasks)),
    }
    for name, make_rows in tables.items():
        if f"<!-- {name} -->" in page:
            text = f"\n\n{markdown(rows)}\n\n" if (rows := make_rows()) else "\n"
            page = re.sub(rf"(?<=<!-- {name} -->).*?(?=<!-- end -->)", text, page, count=1, flags=re.DOTALL)
    return page


def speedup_row(progress: Progress) -> Row:
    """Both sides' accuracies, and how much less the recipe spends on reaching that of plain GRPO."""
    plain, ours = progress.runs[progress.reference], progress.runs[RECIPE]
    return {
        "seeds": str(len(ours)),
        "accuracy at the start": f"{fmean(run.curve[0][-1] for run in plain):.2f}",
        f"plain GRPO after {plain[0].trial.iterations} iterations": _mean_accuracy(plain),
        f"ours after {ours[0].trial.iterations}": _mean_accuracy(ours),
        "speed-up in samples": _speedup(progress, "samples"),
        "in cost": _speedup(progress, "cost"),
        "in cost, to 75 % of the gain": _speedup(progress, "cost", share=0.75),
        "in cost at the highest prices": _speedup(progress, "cost", HIGHEST),
    }


def _choice_row(progress: Progress) -> Row:
    at_random, chosen = progress.runs[progress.reference], progress.runs[CHOSEN]
    return {
        f"random prompts after {at_random[0].trial.iterations} iterations": _mean_accuracy(at_random),
        f"chosen prompts after {chosen[0].trial.iterations}": _mean_accuracy(chosen),
        "speed-up in samples": _speedup(progress, "samples"),
        "in cost": _speedup(progress, "cost"),
        "in cost, to 75 % of the gain": _speedup(progress, "cost", share=0.75),
    }


def _speedup(progress: Progress, measure: str, prices: Prices = MEDIAN, *, share: float = 1.0) -> str:
    """To this share of what the reference has gained."""
    theirs, ours = (curves_of(progress.longest[name], prices) for name in (progress.reference, _ours(progress)))
    start = float(theirs[:, 0, -1].mean())
    target = None if share == 1 else start + share * (accuracy_reached(theirs) - start)
    return with_interval(theirs, ours, target)[MEASURES.index(measure)]


def _lead_row(progress: Progress, tasks: Mapping[str, Progress]) -> Row:
    """The tasks with other levels of rewards have the plain GRPO of arithmetic."""
    with_plain = tasks.get(_ARITHMETIC) if progress.reference == CHOSEN_GROUPS else progress
    rivals = {
        "plain GRPO": with_plain.runs[with_plain.reference] if with_plain else [],
        "groups chosen by `gvm_auto`": progress.runs.get(CHOSEN_GROUPS, []),
        "single samples": list(read_records(_SINGLE_SAMPLES / f"{progress.study.name}.jsonl").values()),
    }
    ours = progress.runs[RECIPE]
    leads = {f"lead over {name}": lead_at_equal_cost(ours, runs) if runs else "" for name, runs in rivals.items()}
    return {"accuracy": _with_deviation([run.accuracy for run in ours])} | leads


def lead_at_equal_cost(ours: Sequence[Record], theirs: Sequence[Record]) -> str:
    """The lead on the seeds that both have, at the final cost of the cheaper side."""
    by_seed = {run.trial.seed: run for run in theirs}
    pairs = [(run, by_seed[run.trial.seed]) for run in ours if run.trial.seed in by_seed]
    cost = min(map(_final_cost, zip(*pairs, strict=True)))
    return lead([(_accuracy_at(cost, first), _accuracy_at(cost, second)) for first, second in pairs])


def _probe_rows(tasks: Mapping[str, Progress]) -> Iterator[Row]:
    savings = read_savings()
    for task, progress in tasks.items():
        if progress.study.name in savings:
            saving, rival = savings[progress.study.name], progress.runs.get(CHOSEN_GROUPS)
            yield {
                "task": task,
                "saving": format_saving(saving) if saving else "none",
                "verdict": _VERDICTS[choice_of(saving)],
                "lead over groups in training, in points": lead_at_equal_cost(
                    progress.runs[RECIPE], rival or progress.runs[progress.reference]
                ),
            }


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
            "cost": f"{_final_cost(runs) / 1000:.0f}k",
        }


def _part_rows(tasks: Mapping[str, Progress]) -> list[Row]:
    """A task's columns have the same seeds in every row, and its equal cost is that of its cheapest row."""
    rows: dict[str, Row] = {}
    for task, progress in tasks.items():
        labels = {progress.reference: "plain GRPO"} | _PARTS
        compared = {label: progress.runs[name] for name, label in labels.items() if name in progress.runs}
        compared = {label: runs[: min(map(len, compared.values()))] for label, runs in compared.items()}
        cost = min(map(_final_cost, compared.values()))
        for label, runs in compared.items():
            after = [point[-1] for run in runs for point in run.curve if point[0] == ITERATIONS]
            rows[label] = rows.get(label, {"job": label}) | {
                f"{task} at a cost of {cost / 1000:.0f}k": _with_deviation([_accuracy_at(cost, run) for run in runs]),
                f"{task} after {ITERATIONS} iterations": _with_deviation(after),
            }
    return list(rows.values())


def _accuracy_at(cost: float, run: Record) -> float:
    *_, costs, accuracies = curves_of([run])[0].T
    return float(np.interp(cost, costs, accuracies))


def _final_cost(runs: Sequence[Record]) -> float:
    return fmean(run.curve_at(MEDIAN)[-1][2] or 0 for run in runs)


def _mean_accuracy(runs: Sequence[Record]) -> str:
    return f"{fmean(run.accuracy for run in runs):.2f}"


def _with_deviation(values: Sequence[float]) -> str:
    return f"{fmean(values):.3f} ± {stdev(values):.3f}"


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
