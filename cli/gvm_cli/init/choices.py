"""The choices of multiple-choice rows, and the part of a template that labels them as the answers count them."""

import re
import string
from collections import Counter, defaultdict
from collections.abc import Collection, Iterator
from dataclasses import dataclass
from functools import cached_property
from typing import Literal

from gvm_checks.dry_run.task.labels import NEARLY_ALL, as_label, labels_in, offered_labels
from gvm_cli.init.table import Table
from gvm_tasks.prompts.cells import Row, as_listed, as_text, folded, is_empty, value_of
from gvm_tasks.prompts.template import OPTIONAL, own_labels

Naming = Literal["text", "own", "A", "0", "1", "column"]
MEANINGS: dict[Naming, str] = {
    "text": "the text of a choice",
    "own": "the label of a choice",
    "A": "the letter of a choice",
    "0": "a position, counted from 0",
    "1": "a position, counted from 1",
    "column": "the name of a column",
}
"""What an answer can be."""
_CONVENTIONAL = ("choices", "options", "answer_choices", "endings", "choice", "option", "op", "ending", "")
"""The name of a list of choices, or what the names of their columns begin with."""
_IN_SERIES = re.compile(r"(.*?)[ _.-]?\(?([a-j]|\d\d?)\)?")
_OWN_LETTER = re.compile(r"^\(?[A-Ja-j] ?[).:] *")


@dataclass(frozen=True)
class Choices:
    """A column of lists, or a series of columns such as A, B, C. They need not be choices."""

    table: Table
    name: str
    """In lower case, without the object that contains it, and without the suffixes."""
    columns: list[str]
    suffixes: list[str]
    """The letter or number in which each column's name ends. Empty for a single column."""

    @property
    def is_conventional(self) -> bool:
        """Whether its name says that these are choices."""
        return self.name in _CONVENTIONAL and bool(self.name or self.suffixes[:1] == ["A"])

    @cached_property
    def namings(self) -> list[Naming]:
        """The ways of naming a choice that fit nearly all answers. With more than one, the data is ambiguous."""
        answered = list(self.answered())
        counts = Counter(naming for row, answer in answered for naming in self._positions(answer, row))
        most = max(counts.values(), default=0)
        fitting = [naming for naming in MEANINGS if counts[naming] == most >= NEARLY_ALL * len(answered) > 0]
        by_picks = {self.picks(naming): naming for naming in reversed(fitting)}
        return [naming for naming in fitting if naming in by_picks.values()]

    def picks(self, naming: Naming | None = None) -> tuple[int | None, ...]:
        """The position of each answer under a naming, by default the first that fits."""
        return tuple(self._positions(answer, row).get(naming or self.namings[0]) for row, answer in self.answered())

    def answered(self) -> Iterator[tuple[Row, str]]:
        """Each row with each of its correct answers."""
        for row in self.table.sample if self.table.answer else ():
            cell = as_listed(value_of(row, self.table.answer))
            answers = cell if isinstance(cell, list) else [cell]
            yield from ((row, as_text(answer).strip()) for answer in answers if not is_empty(answer))

    def texts(self, row: Row) -> list[str]:
        """A row's choices. Empty if its cell is not a list."""
        cells = [value_of(row, name) for name in self.columns]
        items = cells if self.suffixes else as_listed(cells[0])
        items = [text for _, text in own_labels(items)] or items
        return ["" if is_empty(item) else as_text(item).strip() for item in items] if isinstance(items, list) else []

    def template(self, naming: Naming) -> str:
        """The lines that show them, and that ask for a label if the answers are labels."""
        columns, cells = self.columns, self.table.filled(self.columns[0])
        if naming in ("0", "1") and own_labels(cells[0]):  # a template cannot replace such labels
            entries = ["text"] if isinstance(cells[0], list) or "text" in cells[0] else max(cells, key=len)
            columns = [f"{columns[0]}.{entry}" for entry in sorted(entries)]
        if len(columns) > 1:
            numbers = [str(number) for number in range(len(columns) + 1)]
            labels = {"A": list(string.ascii_uppercase), "0": numbers, "1": numbers[1:], "column": columns}
            pairs = zip(labels.get(naming, self.suffixes), columns, strict=False)
            listing = "\n".join(f"{label}. {placeholder(self.table, column)}" for label, column in pairs)
        else:
            listing = f"{{{columns[0]}:{naming}}}" if naming in ("A", "0", "1") else placeholder(self.table, columns[0])
        return listing + self._request(naming)

    def _request(self, naming: Naming) -> str:
        if naming == "text":
            return ""
        answers = [answer for _, answer in self.answered()]
        are_letters = naming == "A" or (naming == "own" and all(as_label(answer).isalpha() for answer in answers))
        kind = "letter" if are_letters else "number" if naming in ("0", "1") else "label"
        if any(len(labels_in(answer)) > 1 and answer.isalpha() for answer in answers):
            return "\n\nAnswer with the letters of all correct choices, in alphabetical order and in the form XY."
        if len(answers) > len(self.table.sample) or any(len(labels_in(answer)) > 1 for answer in answers):
            return f"\n\nAnswer with the {kind}s of the correct choices."
        return f"\n\nAnswer with the {kind} of the correct choice."

    def _positions(self, answer: str, row: Row) -> dict[Naming, int]:
        """Where the answer is among the row's choices, under each naming that fits it."""
        texts, named = self.texts(row), labels_in(answer) or [answer.upper()]
        cell = "" if self.suffixes else as_listed(value_of(row, self.columns[0]))
        fixed = [str(own).upper() for own, _ in own_labels(cell)]
        numbers = [str(number) for number in range(len(texts) + 1)]
        written = "\n".join(text[:4] for text in texts) if isinstance(cell, list) else str(cell)
        labels: dict[Naming, list[str]] = {
            "own": fixed or offered_labels(written),
            "A": [] if fixed else list(string.ascii_uppercase[: len(texts)]),
            "0": numbers[:-1],
            "1": numbers[1:],
            "column": [name.upper() for name in self.columns],
        }
        positions = {naming: each.index(named[0]) for naming, each in labels.items() if set(named) <= set(each)}
        return positions if (at := _index(answer, texts)) is None else positions | {"text": at}


def placeholder(table: Table, column: str) -> str:
    """The column in a template, which leaves its line out in the rows that lack it."""
    return f"{{{column}{OPTIONAL if table.has_gaps(column) else ''}}}"


def lists_and_series(table: Table, taken: Collection[str]) -> list[Choices]:
    """All of them among the columns that are not `taken`."""
    found, by_stem = [], defaultdict[tuple[str, bool], dict[str, str]](dict)
    for column in (column for column in table.columns if column not in taken):
        name, cells = folded(column).rpartition(".")[2].replace(" ", "_"), map(as_listed, table.filled(column))
        if name in _CONVENTIONAL[:4] or any(isinstance(cell, list | dict) and len(cell) > 1 for cell in cells):
            found.append(Choices(table, name, [column], []))
        elif match := _IN_SERIES.fullmatch(folded(column)):
            by_stem[match[1], match[2].isdigit()][match[2].upper()] = column
    for (stem, _), columns in by_stem.items():
        in_order = sorted(columns, key=lambda suffix: (len(suffix), suffix))
        if suffixes := offered_labels(" ".join(f"{suffix})" for suffix in in_order)):
            found.append(Choices(table, stem.rpartition(".")[2], [columns[suffix] for suffix in suffixes], suffixes))
    return found


def conventional_choices(table: Table, taken: Collection[str]) -> list[Choices]:
    """The lists and series of columns that have a conventional name for choices."""
    return [choices for choices in lists_and_series(table, [*taken, table.answer]) if choices.is_conventional]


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
