"""A sample of a data set's columns, by name. It does not know what they mean."""

import random
import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from typing import Any

from gvm_api.wording import quoted
from gvm_tasks.prompts.cells import Row, as_listed, folded, is_empty, plain, value_of
from gvm_tasks.prompts.rows import Rows
from gvm_tasks.prompts.template import own_labels

_NUM_SAMPLED, _MOST_ENTRIES = 2000, 20


@dataclass(frozen=True)
class Table:
    """The rows of a data set. With an `answer` column, only those that have an answer, as in the job."""

    rows: Rows
    answer: str = ""
    _gaps: dict[str, bool] = field(default_factory=dict, init=False)

    @cached_property
    def sample(self) -> list[Row]:
        """Rows from all parts of the data set, in their order."""
        positions = random.Random(0).sample(range(len(self.rows.rows)), min(len(self.rows.rows), _NUM_SAMPLED))
        return list(filter(self._is_used, (self.rows.rows[at] for at in sorted(positions))))

    @cached_property
    def columns(self) -> list[str]:
        """The columns that have values, with the entries of objects in place of those. Not pandas' unnamed index."""
        names = []
        for name in filter(None, self.rows.columns):
            objects = [cell for cell in self.filled(name) if isinstance(cell, dict) and not own_labels(cell)]
            entries = list(dict.fromkeys(f"{name}.{entry}" for cell in objects for entry in cell))
            names += entries if 0 < len(entries) <= _MOST_ENTRIES else [name]
        return list(filter(self.filled, names))

    def filled(self, column: str) -> list[Any]:
        """The sample's cells that are not empty."""
        return [cell for row in self.sample if not is_empty(cell := value_of(row, column))]

    def named(self, names: Iterable[str]) -> list[str]:
        """The columns that have one of these names in any spelling, and values."""
        by_name = {_letters(name): name for name in reversed(self.rows.columns)}
        return [by_name[name] for name in map(_letters, names) if name in by_name and self.filled(by_name[name])]

    def num_values(self, column: str) -> int:
        """How many different values the sample has."""
        return len(set(map(str, self.filled(column))))

    def recurs(self, column: str) -> bool:
        """Whether the column has a few values, and not one for each question."""
        return 3 * self.num_values(column) <= len(self.filled(column))

    def has_gaps(self, column: str) -> bool:
        """Whether the column is empty in any row, also outside the sample."""
        if column not in self._gaps:
            self._gaps[column] = any(is_empty(value_of(row, column)) and self._is_used(row) for row in self.rows.rows)
        return self._gaps[column]

    def shown(self, columns: Sequence[str]) -> list[str]:
        """A line for each column, with its value in the row that has the most of them."""
        row = max(self.sample, key=lambda row: sum(not is_empty(value_of(row, name)) for name in columns))
        return [f"  {name}: {quoted(plain(value_of(row, name)), 160)}" for name in columns]

    def _is_used(self, row: Row) -> bool:
        return not (self.answer and is_empty(value_of(row, self.answer)))


def is_one_of(column: str, names: Iterable[str]) -> bool:
    """Whether the column, or the entry of an object, has one of these names in any spelling."""
    return _letters(column.rpartition(".")[2]) in map(_letters, names)


def _letters(name: str) -> str:
    """The same for "Correct Answer", correctAnswer and correct_answer."""
    return re.sub(r"[\s_-]", "", folded(name))


def texts_in(cell: Any) -> list[str]:
    """The values in a cell, at any depth. Of chat messages, only their content."""
    cell = as_listed(cell)
    if isinstance(cell, dict):
        cell = [cell["content"]] if {"role", "content"} <= cell.keys() else list(cell.values())
    if isinstance(cell, list):
        return [text for item in cell for text in texts_in(item)]
    return [] if is_empty(cell) else [" ".join(str(cell).split())]


def has_word(text: str, word: str) -> bool:
    """Whether the text contains it, and not only inside a longer word or number."""
    return word == text or (word in text and bool(re.search(rf"(?a)(?<!\w){re.escape(word)}(?!\w)", text)))


def text_of(row: Row, column: str) -> str:
    """All of a cell on one line."""
    return " ".join(texts_in(value_of(row, column)))
