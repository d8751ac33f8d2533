"""Chooses the pattern that finds a response's answer, and tells the model a form if its prompt asks for none."""

import re
from collections import Counter
from collections.abc import Sequence

from gvm_trainer.dry_run.task.answer_kinds import recurring_labels
from gvm_trainer.dry_run.task.form_requests import names_the_answer
from gvm_trainer.dry_run.task.forms import BARE, BOX, Form, pattern_for
from gvm_trainer.dry_run.task.parts import is_array
from gvm_trainer.dry_run.task.sample import TaskRow
from gvm_trainer.rewards.math.answers import readings

IN_A_BOX = r"Please reason step by step, and put your final answer within \boxed{}."
_OTHERWISE = "Unless the question asks for another form,"
_ASKS_FOR_REASONS = re.compile(r"(?i)step.by.step|\b(?:explain|justify|show) your\b|\bthink (?:carefully|first|about)")
_MOST_FORMS = 24
_FEW = 0.05
"""The share of rows that may differ from the others without changing the prompts of all."""


def math_form(rows: Sequence[TaskRow]) -> tuple[str, str]:
    """Pattern and instruction for `math`, which only needs a pattern for a form that it does not know."""
    forms, is_open = requested_forms(rows), _is_open(rows)
    marked = [form for form in forms if form != BARE]
    is_known = all("7" in (text.strip("()") for text in readings(f"So.\n{form.around('7')}")) for form in marked)
    pattern = "" if is_known else pattern_for([*forms, BOX] if is_open else forms)
    if not is_open:
        return pattern, ""
    return pattern, IN_A_BOX if set(marked) <= {BOX} else rf"{_OTHERWISE} put your final answer within \boxed{{}}."


def marked_pattern(rows: Sequence[TaskRow]) -> str:
    """The pattern with which `exact` finds an answer after the instruction of `math_form`."""
    forms = requested_forms(rows)
    return pattern_for([*forms, BOX] if _is_open(rows) else forms)


def exact_form(rows: Sequence[TaskRow], *, is_told: bool) -> tuple[str, str]:
    """Pattern and instruction for `exact`. Without `is_told`, there is no instruction."""
    forms, is_open = requested_forms(rows), _is_open(rows)
    pattern, labels = pattern_for([*forms, BARE] if is_open else forms), _listed_labels(rows)
    if not is_told or (pattern and not is_open):
        return pattern, ""
    if pattern:
        return pattern, f"{_OTHERWISE} reply with the answer, and nothing else."
    if is_open and 2 * sum(bool(_ASKS_FOR_REASONS.search(row.text)) for row in rows) > len(rows):
        expected = f"exactly one of these: {labels}" if labels else "the answer."
        return pattern_for([Form("Answer: "), BARE]), f'End with the line "Answer: X", where X is {expected}'
    if labels:
        return "", f"Reply with exactly one of these, and nothing else: {labels}"
    return "", "Reply with the answer, and nothing else."


def as_fallback(instruction: str) -> str:
    """The instruction, worded so that it cannot contradict the question."""
    return instruction if _OTHERWISE in instruction else f"{_OTHERWISE} {instruction[0].lower()}{instruction[1:]}"


def with_choice_texts(instruction: str, rows: Sequence[TaskRow]) -> str:
    """The instruction, which also asks for the text of a choice if the answers are such texts, and not letters."""
    are_texts = [row.final in row.choices.values() and row.final not in row.choices for row in rows]
    request = "Give the text of the correct choice, not its letter." if 2 * sum(are_texts) > len(rows) else ""
    return f"{request} {instruction}".strip()


def requested_forms(rows: Sequence[TaskRow]) -> list[Form]:
    """The forms that the prompts ask for, the most common first."""
    return [form for form, _ in Counter(row.form for row in rows if row.form).most_common(_MOST_FORMS)]


def _is_open(rows: Sequence[TaskRow]) -> bool:
    """Whether more than a few prompts may leave the form of the answer open."""
    return not rows or sum(not (row.form and names_the_answer(row.form)) for row in rows) > _FEW * len(rows)


def _listed_labels(rows: Sequence[TaskRow]) -> str:
    labels = [] if any(map(is_array, rows)) else recurring_labels([row.final for row in rows])
    return ("; " if "," in "".join(labels) else ", ").join(labels)
