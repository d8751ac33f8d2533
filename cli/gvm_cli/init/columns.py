"""Finds the columns with the questions and the answers by their conventional names, or asks."""

import re
from collections.abc import Sequence
from typing import Any

from gvm_checks.dry_run.task.answer_kinds import final_answer
from gvm_checks.dry_run.task.labels import as_label
from gvm_checks.dry_run.task.sample import CHANCE
from gvm_cli.init.choices import conventional_choices
from gvm_cli.init.plan import ANSWERS, CATEGORIES, IDS, ONLY_ANSWERS, QUESTIONS
from gvm_cli.init.question import OpenQuestionError
from gvm_cli.init.table import Table, is_one_of, text_of, texts_in
from gvm_tasks.prompts.cells import as_listed, folded, plain, value_of
from gvm_tasks.rewards.math import is_mathematics

VERL_ANSWER = "reward_model.ground_truth"
_LONG = re.compile(
    r"(?s)(?![!-~]*/[!-~]*\Z|[\da-fA-F-]+\Z).{40}|.+\n.|(?:.*?[^\W\d_] ){4}|(?:\S+ ){2,}\S*[.?!]\Z|.*[\u3040-\u9fff]{8}"
)
"""A long text: 40 characters that are neither a path nor a hash, several lines, five words, or a sentence."""
_MOST_LISTED = 30
_LONGEST_ANSWER = 300


def has_long_texts(table: Table, column: str) -> bool:
    """Whether the column has more than names, numbers and categories."""
    cells = table.filled(column)
    texts = (cell.strip() if isinstance(cell, str) else " ".join(texts_in(cell)) for cell in cells)
    return 4 * sum(bool(_LONG.match(text[:100])) for text in texts) > len(cells)


def last_word(column: str) -> str:
    """The word in a column's name that says what kind of thing it has, in lower case."""
    words = re.findall(r"[A-Z]?[a-z]+|[A-Z]+", re.sub(r"[ _]?name$|_level_0__$", "", column) or column)
    return "".join(words[-1:]).lower()


def question_column(table: Table, given: str) -> str:
    """The column that is `given`, or else the first with a conventional name. Empty if there is none."""
    if given:
        return _existing(table, "--prompt-field", given)
    if (conversation := table.rows.conversation_column) and not table.named(QUESTIONS[:-1]):
        return f"{conversation}.prompt"
    column = next(iter(table.named(QUESTIONS)), "")
    if not column or not isinstance(cell := table.filled(column)[0], dict):
        return column
    texts = [f"{column}.{entry}" for entry, value in cell.items() if isinstance(value, str)]
    texts = [name for name in texts if has_long_texts(table, name)]
    return texts[0] if len(texts) == 1 else ""  # such as a question beside its choices


def answer_column(table: Table, given: str | None, *, question: str, is_needed: bool) -> str:
    """The column that is `given`, or else the first with a conventional name. Empty if none is there and needed.

    Raises:
        OpenQuestionError: there is none, or two that disagree.
    """
    if given:
        return _existing(table, "--answer-field", given)
    if given is not None:
        if is_needed:
            raise ValueError(f"--answer-field is empty, but a built-in reward needs answers; {_listing(table)}")
        return ""
    if table.rows.has(VERL_ANSWER):
        return VERL_ANSWER
    if not (names := table.named(ANSWERS)):
        if (conversation := table.rows.conversation_column) and question == f"{conversation}.prompt":
            return f"{conversation}.answer"
        if is_needed:
            raise which_column(table, "--answer-field", [name for name in table.columns if name != question])
        return ""
    first, *others = names
    if is_needed and f"{first}.text" in table.columns:  # beside its position in a passage
        first += ".text"
    answered = Table(table.rows, first)
    rivals = [name for name in others if not agrees(answered, name, question)]
    if rivals := [name for name in rivals if has_final_answers(table, name) or not is_one_of(names[0], ONLY_ANSWERS)]:
        reason = f"{' and '.join([first, *rivals])} are usual names for the answers, and their values differ"
        likeliest = sorted([first, *rivals], key=lambda name: isinstance(as_listed(table.filled(name)[0]), list))
        raise which_column(table, "--answer-field", likeliest, reason)
    return first


def has_final_answers(table: Table, column: str) -> bool:
    """Whether its cells are short, or mark a final answer, as with a box."""
    cells = table.filled(column)
    return not has_long_texts(table, column) or 2 * sum(bool(_marked(cell)) for cell in cells) > len(cells)


def may_be_a_solution(table: Table, column: str) -> bool:
    """Whether a text before the question may give its answer away.

    A passage contains its answer too. It only counts as one if it is called so, or serves different answers.
    """
    rows = [row for row in table.sample if text_of(row, column)] if table.answer else []
    pairs = [(_marked(value_of(row, column)), plain(value_of(row, table.answer))) for row in rows]
    if sum(_contains(marked, final_answer(answer)) for marked, answer in pairs) > CHANCE * len(pairs):
        return True
    first = {(text_of(row, column), text_of(row, table.answer)) for row in table.rows.rows[:1000] if pairs}
    first = {(text, answer) for text, answer in first if text}
    if 3 * len({text for text, _ in first}) <= 2 * len(first):
        return False
    are_calculated = 2 * sum(is_mathematics(answer) for _, answer in pairs) > len(pairs)
    is_doubtful = len(pairs) > 1 and (folded(column) in ("context", "body") or are_calculated)
    return is_doubtful and states_the_answer(table, column, least=0.2)


def _marked(cell: Any) -> str:
    """The final answer in a longer text. Empty if it marks none."""
    return final if isinstance(cell, str) and (final := final_answer(cell)) != cell.strip() else ""


def which_column(table: Table, option: str, columns: Sequence[str], reason: str = "") -> Exception:
    """The question for the column that `option` names. Without a `reason`, none has a usual name, so it ranks them."""
    kind, usual = ("answers", (*ANSWERS, "gold", "result")) if option == "--answer-field" else ("questions", QUESTIONS)
    if not columns:
        return ValueError(f"{option} is required here; {_listing(table)}")

    def doubts(name: str) -> tuple[bool, ...]:
        is_alike = any(word.replace("_", "") in folded(name).replace("_", "") for word in usual)
        fits = has_final_answers(table, name) if kind == "answers" else has_long_texts(table, name)
        return last_word(name) in IDS | CATEGORIES, table.num_values(name) == 1, not is_alike, not fits

    columns = (columns if reason else sorted(columns, key=doubts))[:_MOST_LISTED]
    shown = table.shown([*table.named(QUESTIONS)[:1], *columns] if reason else columns)
    doubt = [f"{reason or f'no column has a usual name for the {kind}'}:", *shown]
    return OpenQuestionError(option, doubt, dict.fromkeys(columns, f"if this has the {kind}"))


def states_the_answer(table: Table, column: str, *, least: float = 0.5) -> bool:
    """Whether more than the share `least` of the cells contain their row's answer, and not by chance.

    Any long text has a 0 or a 1. An explanation of choices, however, may name the letters of all of them.
    """
    rows = [row for row in table.sample if text_of(row, column)] if table.answer else []
    texts = [text_of(row, column) for row in rows]
    finals = [final_answer(plain(value_of(row, table.answer))).removesuffix(".0").strip("$") for row in rows]
    others = [next((other for other in finals[at : at + 20] if other != final), "") for at, final in enumerate(finals)]
    num_own = sum(map(_contains, texts, finals, strict=True))
    names_all = least >= 0.5 and all(as_label(final).isalpha() for final in finals)
    return num_own > max(least * len(rows), 0 if names_all else 1.5 * sum(map(_contains, texts, others, strict=True)))


def _contains(text: str, answer: str) -> bool:
    spelt = " ?".join(map(re.escape, "".join(answer.split())[:_LONGEST_ANSWER]))
    return bool(spelt and re.search(rf"(?a)(?<!\w){spelt}(?!\w)", text, re.IGNORECASE if answer[1:] else 0))


def agrees(table: Table, column: str, question: str) -> bool:
    """Whether the column gives the same answers, perhaps as a choice's label instead of its text."""
    if any(isinstance(as_listed(cell), list) for cell in table.filled(column)):
        return has_long_texts(table, column) and states_the_answer(table, column)
    if states_the_answer(table, column) or states_the_answer(Table(table.rows, column), table.answer):
        return True
    one, other = (conventional_choices(each, [question]) for each in (table, Table(table.rows, column)))
    return bool(one and other and one[0].namings and other[0].namings) and one[0].picks() == other[0].picks()


def _existing(table: Table, option: str, column: str) -> str:
    if column in table.rows.columns or ("." in column and table.rows.has(column)):
        return column
    raise ValueError(f"{option}: {column!r} is not a column of the file; {_listing(table)}")


def _listing(table: Table) -> str:
    return f"choose one of the columns {', '.join(table.columns[:_MOST_LISTED])}"
