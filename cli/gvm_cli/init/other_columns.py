"""Says what the columns besides question and answer mean for the prompt, by their names and their values."""

import random
import re
from collections import Counter
from itertools import pairwise

from gvm_cli.init.columns import agrees, has_long_texts, last_word, states_the_answer
from gvm_cli.init.plan import ANSWERS, CATEGORIES, IDS, ONLY_ANSWERS
from gvm_cli.init.table import Table, has_word, is_one_of, text_of, texts_in
from gvm_tasks.prompts.cells import value_of

_PLAIN_SOLUTIONS = (*ONLY_ANSWERS, "solution", "rationale", "reasoning", "cot")
SOLUTIONS = (*ANSWERS, *_PLAIN_SOLUTIONS, "explanation", "response", "completion")
"""A question may also be about a text with one of the further names."""


def cannot_matter(table: Table, column: str, question: str) -> bool:
    """Whether the column is a short constant, metadata, a worked solution, or a part of the question already."""
    is_short = not has_long_texts(table, column) and all(len(texts_in(cell)) == 1 for cell in table.filled(column))
    if is_short and table.num_values(column) == 1 and not table.has_gaps(column):
        return True
    if is_one_of(column, ANSWERS if is_short else _PLAIN_SOLUTIONS) and not is_one_of(column, ["answers"]):
        is_class = is_short and table.recurs(column) and is_one_of(column, ["label"])
        return is_class or states_the_answer(table, column) or (is_short and agrees(table, column, question))
    return is_metadata(table, column, question) or is_in_question(table, [column], question)


def is_metadata(table: Table, column: str, question: str) -> bool:
    """Whether it is called an ID and has single words, or a category and has a few values that decide nothing."""
    name, texts = last_word(column), texts_in(table.filled(column))
    if name not in IDS | CATEGORIES or any(len(text) > 200 for text in texts) or _is_named(table, column, question):
        return False
    if name in IDS:
        return len(texts) == len(table.filled(column)) and not any(re.search(r"[^\W\d] [a-z]", text) for text in texts)
    most = max(len(texts) / 3, 0 if has_long_texts(table, column) else min(10, 0.75 * len(texts)))
    return len(set(texts)) <= most and not _decides_the_answer(table, column)


def gives_the_answer_away(table: Table, column: str) -> bool:
    """Whether a good share of its cells state their row's answer."""
    return states_the_answer(table, column) or states_the_answer(table, column, least=0.2)


def is_likely_needed(table: Table, column: str, question: str) -> bool:
    """Whether a prompt with the column is likelier to be right than one without. This only orders the replies."""
    are_codes = all(re.fullmatch(r"[\w:.+/-]+", text) for text in texts_in(table.filled(column)))
    is_text = has_long_texts(table, column) or not (are_codes or table.recurs(column))
    is_usual = 2 * len(table.filled(column)) > len(table.sample)
    return (is_text and is_usual) or _is_named(table, column, question) or _decides_the_answer(table, column)


def _is_named(table: Table, column: str, question: str) -> bool:
    """Whether the questions refer to it, as in "Name an animal of this type"."""
    name = last_word(column)
    naming = [row for row in table.sample if question and name and has_word(text_of(row, question).lower(), name)]
    return 2 * len(naming) > len(table.sample)


def _decides_the_answer(table: Table, column: str) -> bool:
    """Whether the answer changes less than half as often as by chance, if the rows are sorted by the column."""
    rows = [row for row in table.sample if text_of(row, column)] if table.answer else []
    random.Random(0).shuffle(rows)  # the file may be sorted by its answers
    are_numbers = all(re.fullmatch(r"-?[0-9]+(\.[0-9]+)?", text_of(row, column)) for row in rows)
    rows.sort(key=lambda row: float(text_of(row, column)) if are_numbers else text_of(row, column))
    answers = [text_of(row, table.answer) for row in rows]
    by_chance = sum(count * (1 - count / len(answers)) for count in Counter(answers).values())
    return len(set(answers)) > 1 and 2 * sum(one != other for one, other in pairwise(answers)) < by_chance


def is_in_question(table: Table, columns: list[str], question: str) -> bool:
    """Whether each row's question contains all that these columns have."""
    return bool(question) and all(
        has_word(text_of(row, question), text)
        for row in table.sample
        for text in texts_in([value_of(row, name) for name in columns])
    )
