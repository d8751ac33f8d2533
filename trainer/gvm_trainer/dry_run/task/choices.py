"""The choices of multiple-choice rows, their labels in prompts, and the way in which the answers name one."""

import re
import string
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass
from functools import cached_property
from typing import Literal

from gvm_trainer.prompts.cells import Row, as_listed, as_text, folded, is_empty, value_of
from gvm_trainer.prompts.rows import Rows
from gvm_trainer.prompts.template import own_labels

Naming = Literal["text", "own", "A", "0", "1", "column"]
"""An answer is a choice's text, the label that it has in its cell, its position from A, 0 or 1, or its column."""
_NAMINGS: tuple[Naming, ...] = ("text", "own", "A", "0", "1", "column")
NEARLY_ALL = 0.9
"""Real files have a few rows with a faulty answer."""

_LABEL = re.compile(r"(?:^|(?<=[\s,;(\[（]))([A-Za-z]|\d\d?)(?: ?[)\]）、．：]|[.:](?!\d)|(?<=\D)[.:]| - )")
_ONE_LETTER = re.compile(r"(?:Option|Choice) ([A-J])|\(?([A-J])[).:] +\S.*")
_OWN_LETTER = re.compile(r"^\(?[A-Ja-j] ?[).:] *")
_SEVERAL_LETTERS = re.compile(r"[A-J](?:[,;]? ?[A-J])+")


def offered_labels(text: str) -> list[str]:
    """The labels in a prompt that count up from A, a, 0 or 1, in upper case. One alone does not count."""
    found = _LABEL.findall(text)
    numbers = [str(number) for number in range(100)]
    offered: list[str] = []
    for series in (string.ascii_uppercase, string.ascii_lowercase, numbers, numbers[1:]):
        length = 0
        for label in found:
            length += length < len(series) and label == series[length]
        offered += [label.upper() for label in series[:length]] if length > 1 else []
    return list(dict.fromkeys(offered))


def as_label(answer: str) -> str:
    """B for "(b)", and 2 for "2.0". Empty if the answer is no single letter and no small number."""
    label = answer.strip().removesuffix(".0").strip("(). ").upper()
    return label if re.fullmatch(r"[A-Z]|\d\d?", label) else ""


def labels_in(answer: str) -> list[str]:
    """The labels that an answer names: its `as_label`, B for "Option B" and "B. Oslo", or A and C for "AC"."""
    if label := as_label(answer):
        return [label]
    if match := _ONE_LETTER.fullmatch(answer):
        return [match[1] or match[2]]
    letters = re.findall(r"[A-J]", answer) if _SEVERAL_LETTERS.fullmatch(answer) else []
    return letters if letters == sorted(set(letters)) else []


@dataclass(frozen=True, kw_only=True)
class Choices:
    """One column with all choices of a row, or a column for each."""

    rows: Rows
    answer: str
    """The column with the answers. Empty if there is none."""
    columns: list[str]
    suffixes: list[str]
    """The letter or number in which each column's name ends. Empty for a single column."""
    has_usual_name: bool

    @cached_property
    def namings(self) -> list[Naming]:
        """Those that fit the most answers, if that is nearly all. Several mean that the answers do not tell."""
        counts, num_answers = self._counts
        most = max(counts.values(), default=0)
        return [naming for naming in _NAMINGS if counts[naming] == most >= NEARLY_ALL * num_answers > 0]

    @property
    def has_other_answers(self) -> bool:
        """Whether no naming fits all answers."""
        counts, num_answers = self._counts
        return max(counts.values(), default=0) < num_answers

    @property
    def needs_labels(self) -> bool:
        """Whether the answers are labels, and so mean nothing unless the prompt has them."""
        return bool(self.namings) and "text" not in self.namings

    def answered(self) -> Iterator[tuple[Row, str]]:
        """Each row with each of its correct answers."""
        for row in self.rows.rows if self.answer else ():
            cell = value_of(row, self.answer)
            answers = cell if isinstance(cell, list) else [cell]
            yield from ((row, as_text(answer).strip()) for answer in answers if not is_empty(answer))

    def texts(self, row: Row) -> list[str]:
        """A row's choices. Empty if its cell is not a list."""
        cells = [value_of(row, name) for name in self.columns]
        items = cells if self.suffixes else as_listed(cells[0])
        items = [text for _, text in own_labels(items)] or items
        return ["" if is_empty(item) else as_text(item).strip() for item in items] if isinstance(items, list) else []

    def has_gaps(self, column: str) -> bool:
        """Whether one of the `columns` is empty in a row that has an answer, because that row has fewer choices."""
        rows = (row for row, _ in self.answered()) if self.answer else self.rows.rows
        return any(is_empty(value_of(row, column)) for row in rows)

    def position(self, answer: str, row: Row) -> int | None:
        """Where the answer is among the row's choices under the first of the `namings`, counted from 0."""
        naming, label = self.namings[0], next(iter(labels_in(answer)), "")
        if naming not in self._namings_of(answer, row):
            return None
        if naming in ("text", "column"):
            return _index(answer, self.texts(row) if naming == "text" else self.columns)
        return int(label) - (naming != "0") if label.isdigit() else string.ascii_uppercase.find(label)

    @cached_property
    def _counts(self) -> tuple[Counter[Naming], int]:
        counts, num_answers = Counter[Naming](), 0
        for row, answer in self.answered():
            counts.update(self._namings_of(answer, row))
            num_answers += 1
        return counts, num_answers

    def _namings_of(self, answer: str, row: Row) -> list[Naming]:
        texts, label = self.texts(row), as_label(answer)
        cell = "" if self.suffixes else as_listed(value_of(row, self.columns[0]))
        fixed = [str(own).upper() for own, _ in own_labels(cell)]
        positions = range(0 if fixed else len(texts))  # a template cannot replace such labels
        written = "\n".join(text[:4] for text in texts) if isinstance(cell, list) else str(cell)
        answered, offered = labels_in(answer), fixed or offered_labels(written)
        fits: dict[Naming, bool] = {
            "text": _index(answer, texts) is not None,
            "own": all(each in offered for each in answered or [answer.upper()]),
            "A": bool(answered) and all(each in string.ascii_uppercase[: len(positions)] for each in answered),
            "0": label.isdigit() and int(label) in positions,
            "1": label.isdigit() and int(label) - 1 in positions,
            "column": not label and folded(answer) in map(folded, self.columns),
        }
        return [naming for naming in _NAMINGS if fits[naming]]


def _index(answer: str, texts: list[str]) -> int | None:
    """Which text the answer is, with or without the letters that all of them begin with."""
    spellings = [texts]
    if all(map(_OWN_LETTER.match, texts)):
        spellings.append([_OWN_LETTER.sub("", text) for text in texts])
    for spelt in spellings:
        if answer in spelt:
            return spelt.index(answer)
        if not as_label(answer) and folded(answer) in (in_any_case := list(map(folded, spelt))):
            return in_any_case.index(folded(answer))
    return None
