"""Warns of kinds of answers that a built-in reward misreads, such as arrays, JSON and padded digits."""

import re
from collections.abc import Iterator, Sequence
from typing import Any

from gvm_api.errors import SpecWarning
from gvm_api.figures.wording import quoted
from gvm_api.spec.reward import RewardPart
from gvm_trainer.dry_run.task.answer_kinds import AnswerKind, are_padded_digits, has_free_wording, need_all_items
from gvm_trainer.dry_run.task.sample import Task, TaskRow
from gvm_trainer.prompts.cells import ITEMS
from gvm_trainer.rewards.built_in import references
from gvm_trainer.rewards.math import reference_remarks

_JSON = re.compile(r"""(?s)\{\s*["'].*:.*\}|\[.*,.*\]""")
CHANCE = 0.05
"""The share of rows in which a rule may apply by chance, as when a question's last number is its answer."""


def kind_warnings(part: RewardPart, task: Task) -> Iterator[str]:
    """Warnings about answers for which the reward's type is not made. Any text equals itself, so trying cannot tell."""
    rows, column = [row for row in task.rows if row.final], task.problems.data.answer_field
    answers = [row.problem.answer for row in rows]
    if len(unequal := [row for row in rows if not row.kind.is_comparable]) > CHANCE * len(rows):
        kind = unequal[0].kind
        yield SpecWarning(
            "spec.reward",
            f"a correct response will hardly equal the answer {task.where(unequal)}, because the column {column!r} has "
            f"{kind}, such as {quoted(unequal[0].final, 60)}",
            f"set answerField: {column}.items to accept any of their items"
            if kind == AnswerKind.LIST
            else "remove such rows, or use a reward of your own (--reward for gvm init)",
        )
    elif part.type != "math" and not task.labels:
        worded = [row for row in rows if row.kind == AnswerKind.PLAIN and has_free_wording(row.final, row.text)]
        if 3 * len(worded) > len(rows):
            yield SpecWarning(
                "spec.reward",
                f"the answer has several words {task.where(worded)} ({quoted(worded[0].final, 60)}), and "
                f"{part.type} gives 0 to any other wording",
                "if another can be correct, use a reward of your own (--reward for gvm init)",
            )
    words = [row for row in rows if row.kind == AnswerKind.PLAIN and row.final == references(row.problem.answer)[0]]
    if part.type == "math" and 2 * len(words) > len(rows):
        yield SpecWarning(
            "spec.reward",
            f"type math is for numbers and formulas, but most answers in {task.problems.rows.source} are not, such as "
            f"{words[0].final[:40]!r}",
            "use type exact, or a function of your own",
        )
    yield from reference_remarks(answers, part)
    if part.type != "math" and (fault := partial_list_fault(part, rows)):
        fix = "write each list as one text, or use a reward of your own (--reward for gvm init)"
        yield SpecWarning("spec.reward", fault, fix)
    if part.type == "math" and are_padded_digits([row.final for row in rows]):
        padded = max((row.final for row in rows if int(row.final[0]) == 0), key=len)
        yield SpecWarning("spec.reward", f"math ignores the leading zeros of {quoted(padded, 60)}", "use type exact")
    in_json = [row for row in rows if row.kind.is_comparable and _JSON.fullmatch(row.final)]
    if part.type != "math" and 2 * len(in_json) > len(rows):
        yield SpecWarning(
            "spec.reward",
            f"{part.type} compares JSON such as {quoted(in_json[0].final, 60)} as text, so a correct response with "
            "other spaces, quotes or order of keys gets 0",
            "show the exact layout in the prompt, or use a reward of your own (--reward for gvm init)",
        )
    for row in rows[:1] if part.type != "regex" and part.pattern is None else ():
        tag = re.search(r"(?i)</(\w*(?:answer|solution|result|final)\w*)>\Z", row.final)
        if tag and f"<{tag[1]}>" not in row.text:
            yield SpecWarning(
                "spec.reward",
                f"the answer in {task.problems.rows.where(row.problem.number)} is inside <{tag[1]}> tags, which a "
                "response would have to repeat, and the prompt does not ask for them",
                f"remove them from the column {column!r}, or rename them to <answer>",
            )


def alternatives_remarks(task: Task, parts: Sequence[RewardPart]) -> Iterator[str]:
    """Says that any item of an array counts. For `math`, a warning says so."""
    array, column = next(filter(None, map(as_array, task.rows)), None), task.problems.data.answer_field
    if array and not column.endswith(ITEMS) and any(part.needs_answer and part.type != "math" for part in parts):
        yield (
            f"answers such as {quoted(array, 60)} are arrays, and any one of their items counts as correct; to ask "
            "for all of them, write each array as one text, or use a reward of your own"
        )


def as_array(row: TaskRow) -> list[Any] | None:
    """The row's answer, if it is an array of several items."""
    return answer if isinstance(answer := row.problem.answer, list) and len(answer) > 1 else None


def partial_list_fault(part: RewardPart, rows: Sequence[TaskRow]) -> str:
    """The fault of accepting one item where the prompts ask for all. Empty if the reward does not have it."""
    arrays = list(map(as_array, rows))
    # A prompt that asks for the answer under a key in JSON does not ask for a list.
    prompts = ["" if row.form and row.form.before.startswith("{") else row.text for row in rows]
    if part.require_order or not need_all_items(arrays, prompts):
        return ""
    return (
        f"the prompts ask for a list, but {part.type} accepts any one item of an answer such as "
        f"{quoted(next(filter(None, arrays)), 60)}, and not the whole list"
    )
