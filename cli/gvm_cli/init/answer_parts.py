"""Whether the parts of a new job's answers are alternatives, all required, or ordered."""

import re
from collections.abc import Sequence
from dataclasses import replace
from typing import Any

from gvm_api.wording import quoted
from gvm_checks.dry_run.task.labels import as_label, offered_labels
from gvm_checks.dry_run.task.parts import are_many, is_array, with_parts
from gvm_checks.dry_run.task.sample import Task, TaskRow
from gvm_cli.init.plan import ANSWER_PARTS
from gvm_cli.init.question import OpenQuestionError
from gvm_tasks.prompts.cells import ALTERNATIVES, ITEMS, as_listed
from gvm_tasks.prompts.problems import Problems
from gvm_tasks.rewards.built_in import references
from gvm_tasks.rewards.math.references import decimal_comma_example


def read_parts(problems: Problems, stated: str) -> tuple[Problems, str]:
    """The problems with the `answerField` that reads their lists, and one of ANSWER_PARTS, or "" without any parts.

    Raises:
        OpenQuestionError: the answers have parts, and nothing is `stated`.
    """
    task = Task(problems)
    written = [as_listed(answer) for row in task.rows if isinstance(answer := row.problem.answer, str)]
    lists = [items for items in written if isinstance(items, list) and not any(isinstance(i, dict) for i in items)]
    tuples = list(filter(_may_be_a_tuple, lists))
    intervals = [items for items in tuples if len(items) == 2 and items[0] < items[1]]
    has_lists = 2 * len({"": tuples, "ordered": intervals}.get(stated, [])) < len(lists)
    if stated == "alternatives" and (tuples or any(map(_is_written, task.rows))):
        return _with_entry(problems, ALTERNATIVES), stated
    problems = _with_entry(problems, ITEMS * has_lists)
    return problems, stated or _only_reading(Task(problems) if has_lists else task)


def _only_reading(task: Task) -> str:
    rows = task.rows
    if 2 * sum(row.kind != "open" for row in rows) <= len(rows):
        return ""  # no built-in reward will judge them
    is_mathematics = 2 * sum(row.kind == "mathematics" for row in rows) > len(rows)
    arrays = list(filter(is_array, rows))
    if is_mathematics:
        several = with_parts(rows, is_mathematics=True)
        several += [row for row in rows if row not in several and _may_be_a_tuple(as_listed(row.problem.answer))]
    else:  # a name may have a comma too
        written = [] if task.labels and not all(map(_are_choices, rows)) else list(filter(_is_written, rows))
        several = arrays + (written if 2 * len(written) > len(rows) or all(map(_are_choices, written)) else [])
    if several and all(map(_are_choices, several)):
        return "all"
    if not several or (is_mathematics and not are_many(several, rows)):
        return "all" if arrays else ""
    raise _question(task, several)


def _question(task: Task, several: Sequence[TaskRow]) -> OpenQuestionError:
    row, data = several[0], task.problems.data
    doubt = [
        f"the answer has several parts {task.where(several)}:",
        f"  {data.prompt_field}: {quoted(row.messages[-1]['content'], 160)}",
        f"  {data.answer_field.removesuffix(ITEMS)}: {quoted(row.problem.answer, 160)}",
    ]
    if is_array(row):
        doubt.append("If these are choices, name the column with the correct one in --answer-field instead.")
    elif decimal_comma_example([row.final for row in several]):
        doubt.append("If that is a decimal comma, write points in the data, or reply ordered to accept only commas.")
    return OpenQuestionError("--answer-parts", doubt, ANSWER_PARTS)


def _with_entry(problems: Problems, entry: str) -> Problems:
    column = problems.data.answer_field
    column += "" if column.endswith((ITEMS, ALTERNATIVES)) else entry
    return replace(problems, data=problems.data.model_copy(update={"answer_field": column}))


def _may_be_a_tuple(items: Any) -> bool:
    """As text, [0, 1] may be an interval or a vector."""
    return isinstance(items, list) and len(items) > 1 and all(isinstance(item, int | float) for item in items)


def _is_written(row: TaskRow) -> bool:
    """Whether the answer is one text with separators."""
    is_text = isinstance(row.problem.answer, str) and row.kind != "open"
    return is_text and bool(re.search(r"[,;]| or ", row.final))


def _are_choices(row: TaskRow) -> bool:
    """Whether the answer has only labels that the prompt offers, in the prompt's order, so that it ranks nothing."""
    labels = [as_label(part) for text in references(row.problem.answer) for part in re.split(r"[,;]", text)]
    return labels == [label for label in offered_labels(row.text) if label in labels]
