"""Selects some samples for the report: every kind of result, from hard to easy prompts."""

from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any, get_args

from gvm_api.finite_json import read_object
from gvm_api.wording import counted
from gvm_cli.drawing.html import Card
from gvm_cli.records.sample_query import COLUMNS, OPTIONAL_COLUMNS, Outcome, Query, Row
from gvm_cli.records.samples import find, scores_of, texts_of
from gvm_cli.terminal import printable
from gvm_runs.directory import RunDirectory
from gvm_runs.display.before_and_after import BeforeAndAfter
from gvm_runs.figures.histogram import reward_histogram

_NUM_SAMPLES, _NUM_PAIRS = 8, 4
_MOST_CHARACTERS = 1500
_VERDICTS = {"accepted": "good", "rejected": "bad"}


def newest_samples(run_dir: Path) -> tuple[list[Row], int]:
    """Samples of the newest iteration that has any, and the number of newer files that are incomplete."""
    directory = RunDirectory(run_dir)
    preview = _read_preview(directory.latest_samples)
    if rows := [row for row in preview.get("samples") or [] if isinstance(row, dict)]:
        return [row | {"iteration": preview.get("iteration")} for row in rows], 0
    files = directory.find_samples()
    for num_torn, path in enumerate(reversed(files.values())):
        try:
            return list(find([path], Query(), (*COLUMNS, *OPTIONAL_COLUMNS))), num_torn
        except ValueError:  # incomplete after a kill; the previous one is used, and the caller reports it
            continue
    return [], len(files)


def newest_rewards(run_dir: Path, iteration: int) -> list[tuple[str, int]]:
    """The `reward_histogram` of the iteration of `newest_samples`. Empty if neither it nor its samples can be read."""
    directory = RunDirectory(run_dir)
    if recorded := _read_preview(directory.latest_samples).get("reward_histogram"):
        return [(label, count) for label, count in recorded]
    try:
        return reward_histogram(row["reward"] for row in find([directory.sample_file(iteration)], Query(), ("reward",)))
    except ValueError:  # missing, or incomplete after a kill
        return []


def pick_varied_samples(rows: Sequence[Row]) -> list[Row]:
    """A limited number of samples from many prompts: each kind of result in turn, hardest prompts first."""
    present = [group for outcome in get_args(Outcome) if (group := _one_per_prompt(rows, outcome))]
    chosen: list[Row] = []
    for place, group in enumerate(present):
        room = (_NUM_SAMPLES - len(chosen)) // (len(present) - place)
        chosen += _evenly_spaced(group, room)
    return chosen


def sample_card(row: Row) -> Card:
    """A sample for the page. Invisible characters are shown as escapes."""
    outcome = row.get("outcome") or "not judged"
    reward = row.get("reward")
    length = "– tokens" if row.get("num_tokens") is None else counted(row["num_tokens"], "token")
    facts = [
        length + (f" ({row['finish_reason']})" if row.get("finish_reason") else ""),
        *map(printable, scores_of(row)),
    ]
    return Card(
        heading=printable(str(row.get("prompt_id"))),
        verdict=_VERDICTS.get(outcome, ""),
        verdict_text=outcome if reward is None else f"{outcome}, reward {reward:g}",
        facts=" · ".join(facts),
        texts=[(printable(label), text and _truncate(label, printable(text))) for label, text in texts_of(row)],
    )


def before_and_after_cards(name: str, comparison: BeforeAndAfter) -> list[Card]:
    """For a few prompts of a set, the response in the first evaluation, and that in the last."""
    whens = [
        f"after iteration {iteration:,}" if iteration else comparison.start
        for iteration in (comparison.since, comparison.iteration)
    ]
    return [
        replace(sample_card(row), heading=printable(f"{name} {row.get('prompt_id')}, {when}"))
        for pair in comparison.pairs[:_NUM_PAIRS]
        for row, when in zip(pair, whens, strict=True)
    ]


def _read_preview(path: Path) -> dict[str, Any]:
    """The content of latest_samples.json. Empty if it is missing or incomplete."""
    try:
        return read_object(path.read_bytes()) or {}
    except OSError:
        return {}


def _one_per_prompt(rows: Sequence[Row], outcome: str) -> list[Row]:
    """The first sample of each prompt, lowest accept rate first."""
    first = {row.get("prompt_id"): row for row in reversed(rows) if row.get("outcome") == outcome}
    return sorted(first.values(), key=lambda row: (row.get("accept_rate") is None, row.get("accept_rate") or 0.0))


def _evenly_spaced(rows: Sequence[Row], num: int) -> list[Row]:
    """A limited number of evenly spaced items, including the first and the last."""
    if len(rows) <= num:
        return list(rows)
    return [rows[place * (len(rows) - 1) // max(num - 1, 1)] for place in range(num)]


def _truncate(label: str, text: str) -> str:
    if len(text) <= _MOST_CHARACTERS:
        return text
    kept = f"…{text[-_MOST_CHARACTERS:]}" if label == "traceback" else f"{text[:_MOST_CHARACTERS]}…"
    return f"{kept} ({len(text):,} characters)"
