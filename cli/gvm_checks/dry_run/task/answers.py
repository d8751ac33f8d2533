"""Tries a built-in reward on the rows: it must accept their answers as asked for, and no copy of their questions."""

import re
from collections.abc import Iterator, Sequence
from importlib.util import find_spec

from gvm_api.errors import SpecProblem
from gvm_api.spec.reward import RewardPart
from gvm_api.wording import quoted
from gvm_checks.dry_run.task.answer_kinds import are_padded_digits
from gvm_checks.dry_run.task.forms import BARE, BOX, HASHES, Form, pattern_for
from gvm_checks.dry_run.task.parts import is_array
from gvm_checks.dry_run.task.sample import CHANCE, Task, TaskRow
from gvm_tasks.rewards.built_in import as_one_list, references
from gvm_tasks.rewards.math import tex
from gvm_tasks.rewards.math.answers import expected_answer
from gvm_tasks.rewards.math.calculus import has_operation
from gvm_tasks.rewards.math.formulas import FUNCTIONS
from gvm_tasks.rewards.math.references import is_written_list
from gvm_tasks.rewards.regex import PLACEHOLDER
from gvm_tasks.rewards.worker import build_reward

USUAL_FORMS = (BARE, BOX, HASHES, Form("<answer>", "</answer>"), Form("Answer: "))
_FIELD = "spec.reward"
_FEWEST_ROWS = 10
_CAPTURING_GROUP = re.compile(r"(?<!\\)\((?!\?[^P])(?:\\.|[^()\\]|\((?:\\.|[^()\\])*\))*\)")
_BETWEEN_FORMULAS = re.compile(
    rf"(?<![\\\w{{])(?!(?:{FUNCTIONS}|sqrt|[a-d]+|[x-z]+)\b)[^\W\d_]{{2,}}(?:'s)?|[$?=\n。？一-鿿]|\\[()\[\]]|[.:](?!\S)"
)
_MORE_THAN_AN_INTEGER = re.compile(r"[\w)}][-+*/^!%(]|\\[a-z]|\||\d,(?!\d{3})|\.\d*[1-9]$")
_CALCULATION = re.compile(r"[\d)] *(?:[-+*/×÷]|\\times|\\cdot|\\div) *[\d(]")
_NUMBER = re.compile(r"-?\d+(?:\.\d+)?")
_MAX_FORMULAS, _MAX_QUESTION_CHARACTERS = 8, 4000


def reward_warnings(part: RewardPart, task: Task) -> Iterator[SpecProblem]:
    """Warnings about rows in which a correct response gets no reward, or a response needs no solving to get it."""
    if task.problems.first_object:  # reading the rows has reported that
        return
    if len(rows := [row for row in task.rows if row.final and row.kind == "open"]) > CHANCE * len(task.rows):
        reason = f"a correct response may differ from the answer {task.where(rows)} ({quoted(rows[0].final, 60)})"
        yield SpecProblem(_FIELD, reason, "unless it must equal that text, use a reward of your own")
    if len(task.rows) >= _FEWEST_ROWS and len(finals := {row.final for row in task.rows}) == 1:
        reason = f"all {len(task.rows)} rows tried have the answer {quoted(finals.pop(), 60)}"
        yield SpecProblem(f"{task.problems.field_name}.answerField", reason, "check the column")
    yield from (problem for _, problem in misjudged_rows(part, task))


def misjudged_rows(part: RewardPart, task: Task) -> Iterator[tuple[list[TaskRow], SpecProblem]]:
    """Each fault of a built-in reward, with its rows."""
    rows, reward, forms = _judgeable_rows(part, task.rows), build_reward(part), accepted_forms(part)
    name = part.type + (f" with the pattern {quoted(part.pattern, 80)}" if part.pattern else "")
    if part.type == "math" and are_padded_digits([row.final for row in rows]):
        yield rows, SpecProblem(_FIELD, "math ignores the leading zeros of the answers", "use type exact")
    words = [row for row in rows if row.kind == "plain" and row.final == references(row.problem.answer)[0]]
    if part.type == "math" and 2 * len(words) > len(rows):
        reason = f"type math is for numbers and formulas, but most answers in {task.problems.rows.source} are not"
        fix = "use type exact, or a function of your own"
        yield words, SpecProblem(_FIELD, f"{reason}, such as {words[0].final[:40]!r}", fix)
    tried = [row for row in rows if forms or _matches(part, references(row.problem.answer)[0])]
    rejected = [row for row in tried if not any(reward(t, row.problem.answer) for t in _solutions(row, part, forms))]
    if rejected:
        answer = quoted(rejected[0].problem.answer, 60)
        reason = f"{name} rejects the row's own answer {task.where(rejected)} ({answer})"
        fix = f"keep only the final answer in the column {task.problems.data.answer_field!r}"
        yield rejected, SpecProblem(_FIELD, reason, f"{fix}, or change the reward's pattern or type")
    asking = [row for row in rows if row.form and not _is_in_pattern(row.form, part) and row not in rejected]
    obeying = [row for row in asking if not reward(right_response(row, part), row.problem.answer)]
    if len(obeying) > CHANCE * len(rows):
        reason = f"{name} rejects a correct response in the form that the prompt asks for {task.where(obeying)}"
        pattern = pattern_for([row.form or (BOX if part.type == "math" else BARE) for row in rows])
        fix = f"set its pattern to '{pattern}'" if pattern else "remove its pattern"
        fix = "change the pattern or the prompt" if part.type == "regex" else fix
        yield obeying, SpecProblem(_FIELD, f"{reason} ({quoted(right_response(obeying[0], part), 80)})", fix)
    yield from _paid_copies(part, name, task, rows)


def _paid_copies(
    part: RewardPart, name: str, task: Task, rows: Sequence[TaskRow]
) -> Iterator[tuple[list[TaskRow], SpecProblem]]:
    """The rows in which a copy of the question is accepted. A new run is refused if that is more than chance."""
    reward, forms = build_reward(part), accepted_forms(part)
    copies = [
        (row, text)
        for row in rows
        for text in _copies_of_question(row, part, forms)
        if reward(text, row.problem.answer) and row.text.strip() != row.final  # a correction may change nothing
    ]
    copied = list({row.problem.number: row for row, _ in copies}.values())
    misordered = set[int]()
    if part.type in ("math", "exact") and not part.require_order:
        in_order = build_reward(part.model_copy(update={"require_order": True}))
        misordered = {row.problem.number for row, text in copies if not in_order(text, row.problem.answer)}
    may_be_any_order = part.require_order is False or part.needs_all_parts
    needs_order = len(misordered) > 1 and not may_be_any_order
    if not needs_order and len(copied) <= (CHANCE * len(rows) if part.pattern else 0):
        return
    reason = f"{name} accepts a copy of the question {task.where(copied)} ({quoted(copies[0][1], 60)})"
    fix = "use a reward of your own, or type exact with a pattern for a marked answer, or remove such rows"
    if misordered:
        fix = "set spec.reward.requireOrder to true, or to false if the answer's parts may have any order"
    is_proved = needs_order or len(copied) - len(misordered) > max(CHANCE * len(rows), 1)
    yield copied, SpecProblem(_FIELD, f"{reason}, so the model can learn to repeat it", fix, is_proved=is_proved)


def _judgeable_rows(part: RewardPart, rows: Sequence[TaskRow]) -> list[TaskRow]:
    """The rows that a built-in reward can judge in this process, in which SymPy would have no time limit."""
    rows = [row for row in rows if row.final]
    if part.type != "math":
        return rows
    if find_spec("mpmath") is None:
        return []
    return [row for row in rows if not any(map(has_operation, map(expected_answer, references(row.problem.answer))))]


def right_response(row: TaskRow, part: RewardPart) -> str:
    """The row's answer in the form that its prompt asks for, or else that the reward needs. Empty without either."""
    form = row.form or next(iter(accepted_forms(part) if part.is_built_in else ()), None)
    is_whole = part.needs_all_parts and is_array(row) and not is_written_list(row.problem.answer)
    answer = as_one_list(row.problem.answer) if is_whole else row.final
    return form.around(answer) if form and row.final else ""


def wrong_response(row: TaskRow, part: RewardPart, task: Task) -> str:
    """Another row's answer in the form of `right_response`, for a built-in reward. Empty if there is none."""
    if not (part.is_built_in and part.needs_answer and row.final):
        return ""
    correct = {expected_answer(answer).strip().casefold() for answer in references(row.problem.answer)}
    other = next((each for each in task.rows if each.final and each.final.casefold() not in correct), None)
    return right_response(other._replace(form=row.form), part) if other else ""


def accepted_forms(part: RewardPart) -> list[Form]:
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
    forms = dict.fromkeys([Form(before, after), *USUAL_FORMS] if is_readable else USUAL_FORMS)
    return [form for form in forms if any(_matches(part, form.around(value)) for value in ("1", "A", "yes"))]


def _matches(part: RewardPart, text: str) -> bool:
    return part.pattern is not None and re.search(part.pattern.replace(PLACEHOLDER, ".{1,200}"), text) is not None


def _is_in_pattern(form: Form, part: RewardPart) -> bool:
    """Whether the pattern has this form and needs more, such as reasoning before it, which no response here has."""
    pattern = (part.pattern or "").replace("\\", "")
    return form != BARE and form.before.strip().replace("\\", "") in pattern and not _matches(part, form.around("1"))


def _solutions(row: TaskRow, part: RewardPart, forms: Sequence[Form]) -> Iterator[str]:
    answers = references(row.problem.answer)
    for reference in [*answers, as_one_list(answers)] if part.needs_all_parts else answers:
        final = expected_answer(reference)
        if part.pattern is not None:
            yield reference
        if final != reference or not _matches(part, reference):  # no model writes the form twice
            yield from (form.around(final) for form in [*filter(None, [row.form]), *forms])


def _copies_of_question(row: TaskRow, part: RewardPart, forms: Sequence[Form]) -> Iterator[str]:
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
