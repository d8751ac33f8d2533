"""Checks that answers which are labels are among the labels that their prompts offer."""

import re
import string

from gvm_checks.dry_run.task.labels import NEARLY_ALL, labels_in, offered_labels
from gvm_checks.dry_run.task.sample import Task, TaskRow
from gvm_tasks.prompts.cells import folded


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
