"""The labels of choices, in prompts and in answers, and whether the prompts offer those of their answers."""

import re
import string

from gvm_checks.dry_run.task.sample import Task, TaskRow
from gvm_tasks.prompts.cells import folded

NEARLY_ALL = 0.9
"""Real files have a few rows with a faulty answer."""

_LABEL = re.compile(r"(?:^|(?<=[\s,;(\[（]))([A-Za-z]|\d\d?)(?: ?[)\]）、．：]|[.:](?!\d)|(?<=\D)[.:]| - )")
_ONE_LETTER = re.compile(r"(?:Option|Choice) ([A-J])|\(?([A-J])[).:] +\S.*")
_SEVERAL_LETTERS = re.compile(r"[A-J](?:[,;]? ?[A-J])+")


def offered_labels(text: str) -> list[str]:
    """The labels in a prompt that count up from A, a, 0 or 1, in upper case. One alone does not count."""
    found = _LABEL.findall(text)
    numbers = [str(number) for number in range(100)]
    offered: list[str] = []
    for series in (string.ascii_uppercase, string.ascii_lowercase, numbers, numbers[1:]):
        length = 0
        for label in found:
            length += length < len(series) and label == series[length]
        offered += [label.upper() for label in series[:length]] if length > 1 else []
    return list(dict.fromkeys(offered))


def as_label(answer: str) -> str:
    """B for "(b)", and 2 for "2.0". Empty if the answer is no single letter and no small number."""
    label = answer.strip().removesuffix(".0").strip("(). ").upper()
    return label if re.fullmatch(r"[A-Z]|\d\d?", label) else ""


def labels_in(answer: str) -> list[str]:
    """The labels that an answer names: its `as_label`, B for "Option B" and "B. Oslo", or A and C for "AC"."""
    if label := as_label(answer):
        return [label]
    if match := _ONE_LETTER.fullmatch(answer):
        return [match[1] or match[2]]
    letters = re.findall(r"[A-J]", answer) if _SEVERAL_LETTERS.fullmatch(answer) else []
    return letters if letters == sorted(set(letters)) else []


def offers_its_answer(row: TaskRow) -> bool:
    """Whether the prompt has a choice with the answer's label, or the answer itself."""
    labels = labels_in(row.final)
    has_answer = re.search(rf"(?<!\w){re.escape(row.final)}(?!\w)", row.text, 0 if labels else re.IGNORECASE)
    return bool(has_answer or (labels and set(labels) <= set(offered_labels(row.text))))


def with_unoffered_labels(task: Task) -> list[TaskRow]:
    """The rows whose answers stand for a choice or a class that the prompt does not show, or labels otherwise."""
    if [label.lower() for label in task.labels] == ["false", "true"]:
        return [row for row in task.rows if not offers_its_answer(row)]
    rows = [row for row in task.rows if labels_in(row.final) and not row.problem.images]
    labels = sorted({label for row in rows for label in labels_in(row.final)})
    if len(labels) < 2 or len(rows) < NEARLY_ALL * len(task.rows):
        return []
    are_letters = string.ascii_uppercase[:10].startswith("".join(labels))
    are_classes = bool(task.labels) and folded(task.problems.data.answer_field).endswith(("label", "class"))
    if not (are_letters or are_classes or all(map(_may_be_a_position, rows))):
        return []
    return [row for row in rows if not offers_its_answer(row)]


def _may_be_a_position(row: TaskRow) -> bool:
    """Whether the answer could count the prompt's choices. A task with numbered steps has answers beyond them."""
    lengths = [len(offered_labels(row.text)), *(value.count("\n") + 1 for value in row.problem.values)]
    return row.final.isdecimal() and max(int(row.final), 2) <= max(lengths)
