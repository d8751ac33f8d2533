"""Checks that a job does not ignore a column that its task depends on: a passage, or which choice is correct."""

import re
from collections import defaultdict
from collections.abc import Iterator, Sequence
from statistics import median

from gvm_api.errors import SpecWarning
from gvm_api.figures.wording import quoted
from gvm_trainer.dry_run.task.choice_columns import pointing_columns, with_entries
from gvm_trainer.dry_run.task.sample import Task, TaskRow
from gvm_trainer.prompts.cells import ITEMS, as_listed, value_of

_TEXTS = (
    r"passages?|texts?|articles?|story|paragraphs?|excerpt|context|documents?|dialogue|conversation|table|report"
    r"|argument|author|narrator|writer|speaker"
)
_REFERENCE = re.compile(
    rf"(?i)\b(?:the|this|these|that|given) (?:\w+ )?(?:{_TEXTS})\b(?! of\b)|(?<!of the )\b(?:above|aforementioned)\b"
    r"|\b(?:dem|im|laut|des|le|du|el|del|o|do|il|nel) (?:texte?s?|te[sx]to|passage|pasaje|abschnitt|brano|trecho)\b"
    r"|\bтекст|\bотрыв|上述|上文|以上|文中|本文|短文|这段|文章|지문|윗글"
)
_OWN_PASSAGE = re.compile(rf"(?i)\b(?:{_TEXTS}) ?:")
_SHORTEST, _SHARE = 40, 0.2
"""The characters of a passage, and the share of the questions that have to depend on it."""


def choice_warnings(task: Task) -> Iterator[str]:
    """A warning if the job takes a list of choices for a list of correct answers."""
    problems, data = task.problems, task.problems.data
    if not any(isinstance(row.problem.answer, list) for row in task.rows):
        return
    listed = data.answer_field.removesuffix(ITEMS)
    for choices in pointing_columns(problems.rows, listed, question=data.prompt_field)[0][:1]:
        labels = f":{naming}" if (naming := choices.namings[0]) in ("A", "0", "1") else ""
        yield SpecWarning(
            f"{problems.field_name}.answerField",
            f"every item of {listed!r} counts as correct, but these are choices, and the column {choices.answer!r} "
            "says which one is",
            f"set answerField: {choices.answer}, and add {{{listed}{labels}}} to promptTemplate",
        )


def passage_warnings(task: Task) -> Iterator[str]:
    """A warning if the questions depend on a long text that the model does not see."""
    passages = {name: texts for name in _unused(task) if (texts := _passages(task, name))}
    # A worked solution is long too, but it is the shorter one.
    for name, texts in sorted(passages.items(), key=lambda item: -median(map(len, item[1]))):
        if evidence := _references(task, name, texts) or _recurrences(task, texts):
            yield SpecWarning(
                f"{task.problems.field_name}.promptTemplate",
                f"the model does not see the column {name!r}, although {evidence}",
                f"if the questions are about that text, write {{{name}}} before {{prompt}}",
            )
            return


def _unused(task: Task) -> list[str]:
    problems = task.problems
    used = {problems.data.prompt_field, problems.data.answer_field, problems.data.id_field}
    used |= {placeholder.column for placeholder in problems.placeholders}
    return [name for name in with_entries(problems.rows) if used.isdisjoint((name, name.partition(".")[0]))]


def _passages(task: Task, column: str) -> list[str]:
    """The column's text in each of the task's rows, empty where the prompt has it. None at all unless it is prose."""
    texts = []
    for row in task.rows:
        cell = as_listed(value_of(task.problems.rows.rows[row.problem.number - 1], column))
        parts = [part for part in (cell if isinstance(cell, list) else [cell]) if isinstance(part, str)]
        is_shown = all(" ".join(part.split())[:_SHORTEST] in " ".join(row.text.split()) for part in parts)
        texts.append("" if is_shown else " ".join(parts))
    prose = [text for text in texts if len(text) >= _SHORTEST and (" " in text or not text.isascii())]
    # Several questions may share a passage, but not as many as share a subject.
    return texts if len(prose) >= _SHARE * len(texts) and len(set(prose)) > max(1, len(prose) / 25) else []


def _references(task: Task, column: str, texts: Sequence[str]) -> str:
    by_name = re.compile(rf"(?i)\b(?:the|this) {re.escape(column)}\b")
    referring = [
        row
        for row, text in zip(task.rows, texts, strict=True)
        if (_REFERENCE.search(question := _question(row)) or (by_name.search(question) and row.final not in text[-20:]))
        and not _OWN_PASSAGE.search(question)
        and len(text) > len(question) + _shown_passage(task, row)
    ]
    if len(referring) < _SHARE * len(task.rows):
        return ""
    return f"the question refers to a text {task.where(referring)} ({quoted(_question(referring[0]), 80)})"


def _recurrences(task: Task, texts: Sequence[str]) -> str:
    by_question: dict[str, list[tuple[TaskRow, str]]] = defaultdict(list)
    for row, text in zip(task.rows, texts, strict=True):
        if text and not _shown_passage(task, row):
            by_question[_question(row)].append((row, text))
    recurring = [
        row
        for pairs in by_question.values()
        if len({row.final for row, _ in pairs}) > 1 and len({text for _, text in pairs}) > 1
        for row, _ in pairs
    ]
    if len(recurring) >= _SHARE * len(task.rows):
        return f"the same question recurs with other answers {task.where(recurring)}"
    is_frequent = len(task.repeats.conflicts) >= _SHARE * task.repeats.num_rows  # `task.rows` has no equal prompts
    return "the same prompt recurs with other answers" if is_frequent else ""


def _question(row: TaskRow) -> str:
    question = row.problem.question
    return question if isinstance(question, str) else " ".join(m["content"] for m in question if m["role"] == "user")


def _shown_passage(task: Task, row: TaskRow) -> int:
    """The number of characters that the template puts before the question."""
    before = task.problems.template.partition("{prompt}")[0]
    cells = zip(task.problems.placeholders, row.problem.values, strict=True)
    return sum(len(value) for placeholder, value in cells if f"{{{placeholder.name}}}" in before)
