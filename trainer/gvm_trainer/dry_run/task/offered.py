"""Checks that answers which are labels of choices are among the labels that their prompts offer."""

import re
import string
from collections.abc import Sequence

from gvm_trainer.dry_run.task.labels import NEARLY_ALL, as_label, labels_in, offered_labels
from gvm_trainer.dry_run.task.sample import Task, TaskRow

_MOST_LETTERS = 10


def with_other_labels(rows: Sequence[TaskRow]) -> list[TaskRow]:
    """The rows whose prompts label their choices, but none with the answer."""
    pairs = [(row, offered_labels(row.text)) for row in rows if as_label(row.final)]
    # A task with numbered steps has answers beyond their number.
    pairs = [(row, labels) for row, labels in pairs if labels and _may_count(as_label(row.final), len(labels))]
    if len(pairs) < NEARLY_ALL * len(rows) or all(_is_text_of_choice(row) for row, _ in pairs):
        return []
    unoffered = [row for row, labels in pairs if as_label(row.final) not in labels]
    explained = {final for final in {row.final for row in unoffered} if all(_mentions(row, final) for row in rows)}
    return [row for row in unoffered if row.final not in explained]


def without_labels(rows: Sequence[TaskRow]) -> list[TaskRow]:
    """The rows whose answers refer to choices that the prompt does not show, or does not label."""
    labelled = [row for row in rows if labels_in(row.final)]
    if not rows or len(labelled) < NEARLY_ALL * len(rows):
        return []
    labels = sorted({label for row in labelled for label in labels_in(row.final)})
    bare = [
        row
        for row in labelled
        if not (row.problem.images or offered_labels(row.text) or all(_mentions(row, label) for label in labels))
    ]
    if 2 * len(bare) <= len(rows):
        return []
    if len(labels) > 1 and string.ascii_uppercase[:_MOST_LETTERS].startswith("".join(labels)):
        return [] if all(_mentions(row, row.final) for row in bare) else bare
    return bare if all(map(_may_be_a_position, bare)) else []


def offers_its_answer(row: TaskRow) -> bool:
    """Whether the prompt has the answer, or a choice with its label."""
    labels = labels_in(row.final)
    return (bool(labels) and set(labels) <= set(offered_labels(row.text))) or _mentions(row, row.final, re.IGNORECASE)


def with_placeholder(task: Task, *, are_classes: bool) -> list[TaskRow]:
    """The rows that have a sign such as ? among named classes, or -1 among classes or choices that count from 0."""
    odd = [label for label in task.labels if not any(map(str.isalnum, label))]
    counts = {*task.labels} == set(map(str, range(-1, len(task.labels) - 1)))
    if counts and (are_classes or all(offered_labels(row.text) for row in task.rows)):
        odd = ["-1"]
    rows = [row for row in task.rows if [row.final] == odd and len(task.labels) > 2]
    return [] if all(_mentions(row, row.final) for row in rows) else rows


def _may_be_a_position(row: TaskRow) -> bool:
    """Whether the answer is no item of a list that the template shows, but a number that could count its items."""
    lists = [lines for value in row.problem.values if len(lines := value.split("\n")) > 1]
    return row.final.isdigit() and any(int(row.final) <= len(lines) and row.final not in lines for lines in lists)


def _may_count(label: str, num_choices: int) -> bool:
    return label.isalpha() or int(label) <= num_choices


def _is_text_of_choice(row: TaskRow) -> bool:
    return re.search(rf"\w[.):] +{re.escape(row.final)}(?![\w.):])", row.text) is not None


def _mentions(row: TaskRow, label: str, flags: int = 0) -> bool:
    return re.search(rf"(?<!\w){re.escape(label)}(?!\w)", row.text, flags) is not None
