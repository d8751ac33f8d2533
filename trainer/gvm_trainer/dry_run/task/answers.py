"""Tries a built-in reward on the rows themselves: it must accept their answers in the form that they ask for."""

import re
from collections.abc import Iterator, Sequence
from importlib.util import find_spec

from gvm_api.errors import SpecWarning
from gvm_api.spec.reward import RewardPart
from gvm_trainer.dry_run.task.answer_kinds import AnswerKind, need_all_items
from gvm_trainer.dry_run.task.copies import copies_of_question
from gvm_trainer.dry_run.task.forms import BARE, BOX, HASHES, Form, pattern_for
from gvm_trainer.dry_run.task.sample import Task, TaskRow
from gvm_trainer.rewards.built_in import references
from gvm_trainer.rewards.math import reference_remarks
from gvm_trainer.rewards.math.answers import expected_answer
from gvm_trainer.rewards.math.calculus import has_operation
from gvm_trainer.rewards.regex import PLACEHOLDER
from gvm_trainer.rewards.worker import build_reward

_USUAL_FORMS = (BARE, BOX, HASHES, Form("<answer>", "</answer>"), Form("Answer: "))
_CAPTURING_GROUP = re.compile(r"(?<!\\)\((?!\?[^P])(?:\\.|[^()\\]|\((?:\\.|[^()\\])*\))*\)")
_CHANCE = 0.05
"""The share of rows in which a rule may apply by chance, as when a question's last number is its answer."""


def reward_warnings(part: RewardPart, task: Task) -> Iterator[str]:
    """Warnings about rows in which a right response gets no reward, or a response needs no solving to get it."""
    if task.problems.first_object:  # reading the rows has reported that
        return
    yield from _kind_warnings(part, task)
    rows, reward, forms = judgeable_rows(part, task.rows), build_reward(part), _accepted_forms(part)
    name = part.type + (f" with the pattern {part.pattern!r:.80}" if part.pattern else "")
    rejected = [
        row
        for row in rows
        if (forms or _matches(part, references(row.problem.answer)[0]))
        and not any(reward(text, row.problem.answer) for text in _solutions(row, part, forms))
    ]
    if rejected:
        yield SpecWarning(
            "spec.reward",
            f"{name} rejects the row's own answer {task.where(rejected)} ({rejected[0].problem.answer!r:.60})",
            f"keep only the final answer in the column {task.problems.data.answer_field!r}, or change the reward's "
            "pattern or type",
        )
    asking = [row for row in rows if row.form and not _is_in_pattern(row.form, part) and row not in rejected]
    obeying = [row for row in asking if not reward(right_response(row, part), row.problem.answer)]
    if len(obeying) > _CHANCE * len(rows):
        pattern = pattern_for([row.form or (BOX if part.type == "math" else BARE) for row in rows])
        fix = f"set its pattern to '{pattern}'" if pattern else "remove its pattern"
        yield SpecWarning(
            "spec.reward",
            f"{name} rejects a right response in the form that the prompt asks for {task.where(obeying)} "
            f"({right_response(obeying[0], part)!r:.80})",
            "change the pattern or the prompt" if part.type == "regex" else fix,
        )
    copies = [
        (row, text) for row in rows for text in copies_of_question(row, part, forms) if reward(text, row.problem.answer)
    ]
    copied = list({row.problem.number: row for row, _ in copies}.values())
    if len(copied) > (_CHANCE * len(rows) if part.pattern else 0):
        yield SpecWarning(
            "spec.reward",
            f"{name} accepts a copy of the question {task.where(copied)} ({copies[0][1]!r:.60}), so the model can "
            "learn to repeat it",
            "use type exact with a pattern for a marked answer, or remove such rows",
        )


def judgeable_rows(part: RewardPart, rows: Sequence[TaskRow]) -> list[TaskRow]:
    """The rows that a built-in reward can judge in this process, in which SymPy would have no time limit."""
    rows = [row for row in rows if row.final]
    if part.type != "math":
        return rows
    if find_spec("mpmath") is None:
        return []
    return [row for row in rows if not any(map(has_operation, map(expected_answer, references(row.problem.answer))))]


def right_response(row: TaskRow, part: RewardPart) -> str:
    """The row's answer in the form that its prompt asks for, or else that the reward needs. Empty without either."""
    form = row.form or next(iter(_accepted_forms(part) if part.is_built_in else ()), None)
    return form.around(row.final) if form and row.final else ""


def _kind_warnings(part: RewardPart, task: Task) -> Iterator[str]:
    """Warnings about answers for which the reward's type is not made. Any text equals itself, so trying cannot tell."""
    rows, column = [row for row in task.rows if row.final], task.problems.data.answer_field
    answers = [row.problem.answer for row in rows]
    if len(unequal := [row for row in rows if not row.kind.is_comparable]) > _CHANCE * len(rows):
        kind = unequal[0].kind
        yield SpecWarning(
            "spec.reward",
            f"a right response will hardly equal the answer {task.where(unequal)}, because the column {column!r} has "
            f"{kind}, such as {unequal[0].final!r:.60}",
            f"set answerField: {column}.items to accept any of their items"
            if kind == AnswerKind.LIST
            else "remove such rows, or use a reward of your own (--reward for gvm init)",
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
    arrays = [answer if isinstance(answer, list) else None for answer in answers]
    if part.type != "math" and need_all_items(arrays, [row.text for row in rows]):
        yield SpecWarning(
            "spec.reward",
            f"the prompts ask for a list, but {part.type} accepts any one item of an answer such as "
            f"{next(filter(None, arrays))!r:.60}, and not the whole list",
            "write each list as one text, or use a reward of your own (--reward for gvm init)",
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


def _accepted_forms(part: RewardPart) -> list[Form]:
    """Forms in which the reward finds an answer. Empty if none is known."""
    if part.pattern is None:
        return [BOX if part.type == "math" else BARE]
    literal = part.pattern if part.type == "regex" else _CAPTURING_GROUP.sub(PLACEHOLDER, part.pattern)
    escapes = {"s": " ", "n": "\n", "b": "", "A": "", "Z": ""}
    literal = re.sub(
        r"\(\?[a-z]+\)|(?:\\.|[^\\])[*?]\??|[$^+]|\\(.)", lambda match: escapes.get(match[1], match[1] or ""), literal
    )
    before, has_answer, after = literal.partition(PLACEHOLDER)
    is_readable = has_answer and "(?" not in part.pattern.removeprefix("(?")
    forms = dict.fromkeys([*[Form(before, after)] * bool(is_readable), *_USUAL_FORMS])
    return [form for form in forms if any(_matches(part, form.around(value)) for value in ("1", "A", "yes"))]


def _matches(part: RewardPart, text: str) -> bool:
    return part.pattern is not None and re.search(part.pattern.replace(PLACEHOLDER, ".{1,200}"), text) is not None


def _is_in_pattern(form: Form, part: RewardPart) -> bool:
    """Whether the pattern has this form and needs more, such as thoughts before it, which no response here has."""
    pattern = (part.pattern or "").replace("\\", "")
    return form != BARE and form.before.strip().replace("\\", "") in pattern and not _matches(part, form.around("1"))


def _solutions(row: TaskRow, part: RewardPart, forms: Sequence[Form]) -> Iterator[str]:
    answers = references(row.problem.answer)
    for reference in [*answers, ", ".join(answers)] if part.require_order else answers:
        final = expected_answer(reference)
        if part.pattern is not None:
            yield reference
        if final != reference or not _matches(part, reference):  # no model writes the form twice
            yield from (form.around(final) for form in [*filter(None, [row.form]), *forms])
