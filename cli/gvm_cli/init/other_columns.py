"""Says which columns besides question and answer cannot matter to the prompt, by their names and their values."""

import re

from gvm_cli.init.columns import agrees, has_long_texts, states_the_answer
from gvm_cli.init.plan import ANSWERS
from gvm_cli.init.table import Table, has_word, is_one_of, text_of, texts_in
from gvm_tasks.prompts.cells import value_of

SOLUTIONS = (*ANSWERS, "rationale", "explanation", "reasoning", "response", "completion", "cot")
_IDS = {"id", "idx", "index", "uid", "uuid", "qid", "url", "unnamed"}
_CATEGORIES = {"source", "dataset", "split", "license", "title", "author", "level", "difficulty", "grade", "type"}
_CATEGORIES |= {"subject", "category", "topic", "domain", "subfield", "ability"}
"""The last word in the name of metadata."""


def cannot_matter(table: Table, column: str, question: str) -> bool:
    """Whether the column is a short constant, metadata, a worked solution, or a part of the question already."""
    is_short = not has_long_texts(table, column) and all(len(texts_in(cell)) == 1 for cell in table.filled(column))
    if is_short and table.num_values(column) == 1 and not table.has_gaps(column):
        return True
    if is_one_of(column, SOLUTIONS) and not is_one_of(column, ["answers"]):
        is_class = is_short and table.recurs(column) and is_one_of(column, ["label"])
        return is_class or states_the_answer(table, column) or (is_short and agrees(table, column, question))
    return is_metadata(table, column, question) or is_in_question(table, [column], question)


def is_metadata(table: Table, column: str, question: str) -> bool:
    """Whether it is called an ID and has single words, or a category and has a few names or codes.

    It is neither if the questions refer to it, as in "Name an animal of this type".
    """
    words = re.findall(r"[A-Z]?[a-z]+|[A-Z]+", re.sub(r"[ _]?name$|_level_0__$", "", column) or column)
    name, texts = "".join(words[-1:]).lower(), texts_in(table.filled(column))
    if name not in _IDS | _CATEGORIES or any(len(text) > 200 for text in texts):
        return False
    if question and 2 * sum(has_word(text_of(row, question).lower(), name) for row in table.sample) > len(table.sample):
        return False
    are_codes = all(
        not re.search(r"[^\W\d] [a-z]", text) and (name in _IDS or re.search(r"\d", text)) for text in texts
    )
    are_few = 3 * len(set(texts)) <= len(texts) or (len(set(texts)) <= 10 and not has_long_texts(table, column))
    return (are_codes and len(texts) == len(table.filled(column))) or (name in _CATEGORIES and are_few)


def is_in_question(table: Table, columns: list[str], question: str) -> bool:
    """Whether each row's question contains all that these columns have."""
    return bool(question) and all(
        has_word(text_of(row, question), text)
        for row in table.sample
        for text in texts_in([value_of(row, name) for name in columns])
    )
