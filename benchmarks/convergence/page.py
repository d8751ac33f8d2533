"""Writes the tables and pictures of docs/convergence.md from the records: python -m benchmarks.convergence.page

In the page, a table stands between `<!-- KIND: STUDY … -->` and `<!-- end -->`.
"""

import re
from functools import cache

from benchmarks.convergence import tables
from benchmarks.convergence.plots import draw
from benchmarks.convergence.published import RECORDS, published_run, published_scores
from benchmarks.convergence.results import Cost, Results, by_design, read_curve, shared_tokens
from benchmarks.convergence.studies import load_studies

PAGE = RECORDS.with_suffix(".md")
_TABLE = re.compile(r"(<!-- (\w+): ([\w -]+) -->).*?(<!-- end -->)", re.DOTALL)
_PICTURES: dict[str, list[Cost]] = {
    "arithmetic": ["tokens"],
    "arithmetic-stronger": ["tokens"],
    "countdown": ["tokens"],
    "sorting": ["tokens"],
    "wall-time": ["tokens", "seconds"],
    "wall-time-countdown": ["tokens", "seconds"],
    "wall-time-sorting": ["tokens", "seconds"],
}
_LABELS = {
    "gvm": "gvm",
    "uniform-replay": "uniform, same replay",
    "uniform-1": "uniform, 512 prompts × 1 sample",
    "uniform-1-small": "uniform, 170 prompts × 1 sample",
    "uniform-2": "uniform, 256 prompts × 2 samples",
    "uniform-4": "uniform, 128 prompts × 4 samples",
    "uniform-8": "uniform, 64 prompts × 8 samples",
}


@cache
def published_results(name: str) -> Results:
    """A study's results.

    Raises:
        ValueError: a record is missing, or its job is not the one that the study describes.
    """
    study, curves = load_studies()[name], {}
    for trial in study.trials(published_scores(name)):
        record = published_run(name, study, trial)
        if record is None:
            raise ValueError(
                f"{RECORDS / name} has no record with the job of {trial}; run python -m benchmarks.convergence "
                f"--study {name} --publish"
            )
        curves[trial] = read_curve(record)
    return by_design(curves)


def with_tables(page: str) -> str:
    """The page's text with all of its tables up to date."""
    return _TABLE.sub(lambda found: f"{found[1]}\n\n{_table(found[2], found[3])}\n\n{found[4]}", page)


def _table(kind: str, name: str) -> str:
    match kind:
        case "tokens":
            return tables.token_table(published_results(name))
        case "times":
            return tables.time_table(published_results(name))
        case "tuning":
            return tables.tuning_table(published_scores(name), published_results(name))
        case "summary":
            head = ["task", "saving over the best width", "saving over width 4", "best other design", "lead over it"]
            return tables.table(head, [_summary(each) for each in name.split()])
    raise ValueError(f"{PAGE} asks for a table of kind {kind!r}; use tokens, times, tuning or summary")


def _summary(name: str) -> list[str]:
    others = dict(published_results(name))
    tokens, gvm = shared_tokens(others), others.pop("gvm")
    width = max((1, 2, 4, 8), key=lambda width: others[f"uniform-{width}"].mean.accuracy.max())
    rival = max(others, key=lambda design: others[design].accuracy_at(tokens).mean())
    return [
        name,
        f"{tables.saving(gvm.saving_over(others[f'uniform-{width}']))}, width {width}",
        tables.saving(gvm.saving_over(others["uniform-4"])),
        rival,
        tables.lead(gvm.lead_over(others[rival], tokens)),
    ]


def main() -> None:
    """Update the page and its pictures."""
    PAGE.write_text(with_tables(PAGE.read_text()))
    for name, costs in _PICTURES.items():
        shown = {_LABELS[design]: result for design, result in published_results(name).items() if design in _LABELS}
        draw(shown, costs, PAGE.parent / f"images/convergence-{name}.png")


if __name__ == "__main__":
    main()
