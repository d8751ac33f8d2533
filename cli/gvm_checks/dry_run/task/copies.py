"""Responses that only repeat the question, or a formula in it."""

import re
from collections.abc import Iterator, Sequence

from gvm_api.spec.reward import RewardPart
from gvm_checks.dry_run.task.forms import Form
from gvm_checks.dry_run.task.sample import TaskRow
from gvm_tasks.rewards.built_in import references
from gvm_tasks.rewards.math import tex
from gvm_tasks.rewards.math.answers import expected_answer
from gvm_tasks.rewards.math.formulas import FUNCTIONS

_BETWEEN_FORMULAS = re.compile(
    rf"(?<![\\\w{{])(?!(?:{FUNCTIONS}|sqrt|[a-d]+|[x-z]+)\b)[^\W\d_]{{2,}}(?:'s)?|[$?=\n。？一-鿿]|\\[()\[\]]|[.:](?!\S)"
)
_MORE_THAN_AN_INTEGER = re.compile(r"[\w)}][-+*/^!%(]|\\[a-z]|\||\d,(?!\d{3})|\.\d*[1-9]$")
_CALCULATION = re.compile(r"[\d)] *(?:[-+*/×÷]|\\times|\\cdot|\\div) *[\d(]")
_NUMBER = re.compile(r"-?\d+(?:\.\d+)?")
_MAX_FORMULAS, _MAX_QUESTION_CHARACTERS = 8, 4000


def copies_of_question(row: TaskRow, part: RewardPart, forms: Sequence[Form]) -> Iterator[str]:
    """The question and, for `math`, its formulas. A choice, or a formula spelt like the answer, is no copy.

    If the answer is a calculation, the prompt's numbers count too, because one of them may be its target.
    """
    question = row.problem.question
    if not isinstance(question, str):
        question = next((message["content"] for message in reversed(question) if message["role"] == "user"), "")
    question = question[-_MAX_QUESTION_CHARACTERS:]
    if part.type == "regex" or not (row.choices or (row.form and row.form.before)):  # else it shows examples of answers
        yield question
    copies = [] if row.choices else [question]
    if part.type == "math":
        answers = {_spelling(expected_answer(answer)) for answer in references(row.problem.answer)}
        answers.add(_spelling(", ".join(references(row.problem.answer))))
        pieces = [] if row.choices else filter(None, (piece.strip(" ,") for piece in _BETWEEN_FORMULAS.split(question)))
        copies = [
            piece for piece in pieces if _MORE_THAN_AN_INTEGER.search(text := _spelling(piece)) and text not in answers
        ]
    yield from (form.around(copy) for form in forms[:1] for copy in copies[-_MAX_FORMULAS:])
    if part.type == "math" and not row.choices and _CALCULATION.search(row.final):
        numbers = list(dict.fromkeys(_NUMBER.findall(row.text)))[-2 * _MAX_FORMULAS :]
        yield from (form.around(number) for form in forms[:1] for number in numbers)


def _spelling(formula: str) -> str:
    return tex.normalise(formula[:200]).replace(" ", "")
