"""Finds a job's prompts in a log, by their text or their ID. A prompt without a certain match gets none."""

import itertools
import re
from collections.abc import Iterator, Sequence
from functools import cached_property

from gvm_tasks.prompts.logged_text import TextMatcher, contains, words_of
from gvm_tasks.prompts.problems import Problem, Problems
from gvm_tasks.rollout_logs.log import RolloutLog, key_of

Keys = list[int | None]
"""For each problem, the key of its prompt in the log."""
_ID_COLUMN = re.compile(r"(?i)(?:\w+[_ ])?(?:u?id|idx|index|number)")


class LogMatcher:
    """Matches verl and TRL by text, a gvm run by ID and text, and a table by what its column prompt contains."""

    def __init__(self, sets: Sequence[Problems]) -> None:
        self.sets = sets
        self.matched_by = "text"
        self.warnings: list[str] = []
        self._has_texts = False
        self._is_same_question: dict[int, bool] = {}
        self._foreign_numbers: set[tuple[str, int]] = set()
        """Source and number of the logged IDs that no problem has."""

    def add(self, key: int, text: str) -> None:
        """The `on_prompt` of `read_log`. The key of a gvm run's prompt is that of its ID."""
        source, _, number = text.rpartition("/")
        if key != key_of(text):
            if key in self._rows and key not in self._is_same_question:
                problems, row = self._rows[key]
                problem = problems.at(row)
                self._is_same_question[key] = problem is not None and contains(text, problem.written)
        elif number.isdecimal() and len(number) < 19 and any(data.source == source for data in self.sets):
            if key not in self._rows:
                self._foreign_numbers.add((source, int(number)))
        else:
            self._has_texts = True
            for matcher in self._by_text:
                matcher.add(key, text)

    def keys(self, log: RolloutLog) -> Keys:
        """Match the log whose prompts have been added, and set `matched_by` and `warnings`.

        Raises:
            ValueError: the log belongs to other prompts, or numbers them differently.
        """
        if log.kind in ("verl", "TRL"):
            if any(problems.images for problems in self.sets):
                raise ValueError(f"a log of {log.kind} does not tell prompts apart by their images; use a column")
            return self._keys_by_text(log)
        logged = set(log.keys.tolist())
        if log.kind == "table" and self._has_texts:
            by_text = self._keys_by_text(log)
            if len(logged.intersection(by_text)) > len(logged & self._rows.keys()):
                return by_text
        self.matched_by = "ID: dataset.idField, or else the row's number from 1"
        for problems in self.sets:
            self._check_numbering(problems, log, logged)
        differing = [key for key, is_same in self._is_same_question.items() if not is_same]
        if differing:
            problems, row = self._rows[differing[0]]
            message = (
                f"{len(differing):,} of {len(self._is_same_question):,} prompts had another question in that run, "
                f"first {problems.rows.where(row)}"
            )
            if 10 * len(differing) > len(self._is_same_question):
                raise ValueError(f"{message}; use the same rows in the same order, or the same dataset.idField")
            self.warnings.append(f"{message}; their results are not used")
        keys = (key_of(problem.id) for problem in self._problems())
        return [key if self._is_same_question.get(key, True) else None for key in keys]

    def _problems(self) -> Iterator[Problem]:
        return itertools.chain.from_iterable(self.sets)

    @cached_property
    def _rows(self) -> dict[int, tuple[Problems, int]]:
        return {key_of(problem.id): (problems, problem.number) for problems in self.sets for problem in problems}

    @cached_property
    def _by_text(self) -> list[TextMatcher]:
        """A matcher for whole problems, and one that ignores their system messages, which trainers often replace."""
        matchers = [TextMatcher(problem.written for problem in self._problems())]
        if any(_without_system(problem) != problem.written for problem in self._problems()):
            matchers.append(TextMatcher(map(_without_system, self._problems())))
        return matchers

    def _keys_by_text(self, log: RolloutLog) -> Keys:
        matches = zip(*(matcher.keys() for matcher in self._by_text), strict=True)
        found = [next(((at, key) for at, key in enumerate(each) if key is not None), (0, None)) for each in matches]
        rivals: dict[int, dict[int, set[int]]] = {}
        """By key and by completeness of the match, the different problems that claim a logged prompt."""
        for problem, (level, key) in zip(self._problems(), found, strict=True):
            if key is not None:
                identity = hash((tuple(map(words_of, problem.texts)), str(problem.answer)))
                rivals.setdefault(key, {}).setdefault(level, set()).add(identity)
        keys, num_ambiguous = [key for _, key in found], 0
        for at, (level, key) in enumerate(found):
            if key is not None and (key in log.ambiguous or level > min(rivals[key]) or len(rivals[key][level]) > 1):
                keys[at] = None
                num_ambiguous += 1
        if num_ambiguous:
            self.warnings.append(
                f"prompts that get no rate, because the logged text also fits a prompt with another answer, image or "
                f"system message: {num_ambiguous:,}"
            )
        return keys

    def _check_numbering(self, problems: Problems, log: RolloutLog, logged: set[int]) -> None:
        rows, data = problems.rows, problems.data
        foreign = {number for source, number in self._foreign_numbers if source == problems.source}
        is_whole = data.limit is None and "[" not in data.split
        if data.id_field is not None:
            ids = {rows.text(number, data.id_field) for number in rows.numbers}
            if is_whole and 0 in foreign and "0" not in ids and max(foreign) < len(ids) == len(logged):
                raise ValueError(
                    f"its IDs count from 0, unlike those in the column {data.id_field!r}; write that column's IDs, or "
                    "the questions, in its column prompt"
                )
            if strays := sorted(number for number in foreign if is_whole and str(number) not in ids):
                self.warnings.append(
                    f"it has IDs such as {strays[0]} that the column {data.id_field!r} lacks; if they are row numbers, "
                    "the other rates go to the wrong prompts, so write the questions in its column prompt"
                )
            return
        fix = "write the questions in its column prompt, or set dataset.idField to a column with the same IDs"
        if 0 in foreign:
            raise ValueError(f"its IDs count from 0, but the rows of {rows.source} count from 1; add 1, {fix}")
        if is_whole and max(foreign, default=0) > len(rows.rows):
            raise ValueError(f"it has the ID {max(foreign)}, but {rows.source} has {len(rows.rows):,} rows; {fix}")
        last = f"{problems.source}/{len(rows.rows)}".removeprefix("/")
        if log.kind == "table" and (column := _column_of_other_ids(problems, logged)):
            self.warnings.append(
                f"its IDs are taken for row numbers from 1, but the column {column!r} has the same IDs for other rows; "
                f"if it means those, set dataset.idField: {column}"
            )
        elif log.kind == "table" and key_of(last) not in logged:
            self.warnings.append(f"its IDs are taken for row numbers from 1, but may count from 0; to be sure, {fix}")
        if log.kind == "gvm" and (problems.images or not self._is_same_question):
            self.warnings.append(
                f"that run's {'images' if problems.images else 'questions'} cannot be compared with {rows.source}, so "
                "its rates are only right if the rows are still in the same order"
            )


def _column_of_other_ids(problems: Problems, logged: set[int]) -> str | None:
    """A column that is named like IDs and has all the logged row numbers, but in other rows."""
    rows, prefix = problems.rows, f"{problems.source}/".removeprefix("/")
    numbers = {str(number) for number in range(1, len(rows.rows) + 1) if key_of(f"{prefix}{number}") in logged}
    for column in filter(_ID_COLUMN.fullmatch, rows.columns):
        ids = [str(row.get(column)) for row in rows.rows]
        if numbers <= set(ids) and any(ids[int(number) - 1] != number for number in numbers):
            return column
    return None


def _without_system(problem: Problem) -> Sequence[str]:
    has_system = problem.messages and problem.messages[0]["role"] in ("system", "developer")
    return problem.written[1:] if has_system and len(problem.written) > 1 else problem.written
