"""Finds the columns from which an environment makes its task, such as the seed of a game.

The rows of a game share their opening text, and differ in a column that the model does not read. Copies of a question
share their text too, and differ in where they come from. A column is taken for a setting of the task if it is named as
a seed, or if it tells apart rows with one question so often that they cannot be copies. IDs, sources and written
solutions never are.
"""

import re
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import replace
from functools import lru_cache
from typing import Any

from gvm_tasks.prompts.problems import Problem, Problems, cell_checksum, cells_by_path

_SEED = re.compile(r"(.*_)?seed")
_LABEL = re.compile(
    r"(.*_)?(id|idx|index|uid|uuid|source|origin|dataset|split|file|filename|timestamp)"
    r"|(.*_)?(solution|response|completion|generation|rationale|reasoning|explanation)s?"
)
_TASK_ID = re.compile(r"(.*_)?(seed|task|game|level|env|instance|scenario|puzzle|world|map)(_(id|idx|index))?")
"""IDs by which an environment looks its task up."""
_MANY_VALUES = 5
"""A question with so many values in a column is an opening text, even if most rows have other questions."""


def possible_settings(row: Mapping[str, Any], id_field: str | None) -> dict[str, Any]:
    """The cells that may decide a row's task, by their paths, such as "info.level". Empty cells are left out."""
    cells = cells_by_path(row)
    return {path: cell for path, cell in cells.items() if cell is not None and not _is_label(path, id_field)}


def setting_columns(problems: Problems) -> tuple[str, ...]:
    """The paths of the columns that make a set's rows different tasks, although they have the same question."""
    numbers_by_question: dict[int, list[int]] = defaultdict(list)
    paths: set[str] = set()
    for problem in _every_problem(problems):
        numbers_by_question[problem.question_gist].append(problem.number)
        paths.update(_hidden_cells(problems, problem.number))
    seeds = {path for path in paths if _SEED.fullmatch(_name(path))}
    return tuple(sorted(seeds.union(_telling_columns(problems, numbers_by_question.values()))))


def without_openings(evaluation: Mapping[str, Problems], training: Iterable[Problems]) -> dict[str, Problems]:
    """The evaluation sets without the rows whose text only opens a task, because it occurs with several settings.

    Such a text may be trained on, so it must not be searched for in other rows.
    """
    settings: dict[int, set[str]] = defaultdict(set)
    for problems in (*evaluation.values(), *training):
        for problem in _every_problem(problems) if problems.setting_columns else ():
            if problem.setting:
                settings[problem.question_gist].add(problem.setting)
    openings = {gist for gist, known in settings.items() if len(known) > 1}
    if not openings:
        return dict(evaluation)
    return {
        name: replace(problems, chosen=[each.number for each in problems if each.question_gist not in openings])
        for name, problems in evaluation.items()
    }


def _every_problem(problems: Problems) -> Iterator[Problem]:
    """Including those that are held out, or not chosen."""
    return filter(None, map(problems.at, problems.rows.numbers))


def _telling_columns(problems: Problems, questions: Collection[list[int]]) -> Iterator[str]:
    """The columns that have many values for one question, or several for the questions of most rows."""
    num_told_apart: dict[str, int] = defaultdict(int)
    for numbers in questions:
        values = _values_by_column(problems, numbers) if len(numbers) > 1 else {}
        for path, checksums in values.items():
            if len(checksums) > 1:
                num_told_apart[path] += len(numbers)
            if len(checksums) >= _MANY_VALUES:
                yield path
    num_rows = sum(map(len, questions))
    yield from (path for path, count in num_told_apart.items() if count > num_rows / 2)


def _values_by_column(problems: Problems, numbers: Iterable[int]) -> dict[str, set[int]]:
    values: dict[str, set[int]] = defaultdict(set)
    for number in numbers:
        for path, cell in _hidden_cells(problems, number).items():
            values[path].add(cell_checksum(cell))
    return values


def _hidden_cells(problems: Problems, number: int) -> dict[str, Any]:
    shown = {problems.data.prompt_field, *(placeholder.column for placeholder in problems.placeholders)}
    cells = possible_settings(problems.row(number), problems.data.id_field)
    return {path: cell for path, cell in cells.items() if path not in shown}


@lru_cache(maxsize=1024)
def _is_label(path: str, id_field: str | None) -> bool:
    name = _name(path)
    is_label = path == id_field or _LABEL.fullmatch(name) is not None
    return is_label and not _TASK_ID.fullmatch(name)


def _name(path: str) -> str:
    """The last part of a path in snake case: game_id for "info.gameId"."""
    last = path.rpartition(".")[2]
    return re.sub(r"(?<=[a-z])(?=[A-Z])|[ -]", "_", last).lower()
