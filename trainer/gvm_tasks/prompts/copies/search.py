"""The copies of a hold-out, and the size of a hold-out that its copies allow."""

import itertools
import math
from collections import Counter
from collections.abc import Sequence
from dataclasses import replace

from gvm_tasks.prompts.copies.cuts import Wording
from gvm_tasks.prompts.copies.question import FEW_COPIES, MOST_COPIES, MOST_FORMS, Question
from gvm_tasks.prompts.copies.rows import IndexedRows, clauses_of
from gvm_tasks.prompts.held_out import HeldOutQuestions
from gvm_tasks.prompts.problems import Problem, Problems

_ROWS_AT_ONCE = 1024
_NUM_TRIED = 8
_MOST_LOST = 1 / 3
"""The share of a data set that the default hold-out may take. It is not checked if `MOST_FORMS` cannot reach it."""


def copies_in(training: Problems, held_out: Sequence[Problems]) -> set[int]:
    """The numbers of the rows that ask one of the questions that have been held out."""
    questions = HeldOutQuestions((str(at), each) for at, each in enumerate(held_out))
    problems = [problem for each in held_out for problem in each]
    rows = IndexedRows(training, problems)
    asked_in: dict[int, set[tuple[str, int]]] = {}
    texts = {problem.texts for problem in problems}
    others = (problem for problem in training if problem.texts not in texts)  # `Problems` decides about equal ones
    for batch in itertools.batched(others, _ROWS_AT_ONCE, strict=False):
        rows.add(batch)
        for problem in batch:
            if asked := questions.in_conversation(problem):
                asked_in[problem.number] = {(each.set_name, each.number) for each in asked}
    # A question that many rows contain is a part of their template.
    counts = Counter(itertools.chain.from_iterable(asked_in.values()))
    most = max(MOST_COPIES * len(training.rows.numbers), FEW_COPIES)
    by_place = {(str(at), problem.number): problem for at, each in enumerate(held_out) for problem in each}
    copies = set[int]()
    for row in replace(training, chosen=sorted(asked_in)):
        contained = [by_place[place] for place in asked_in[row.number] if counts[place] <= most]
        if any(_adds_instruction(problem, row, rows) for problem in contained):
            copies.add(row.number)
    nearest = set[int]()
    for problem in problems if rows.numbers else ():
        question = Question(problem, rows)
        copies.update(question.copies())
        nearest.update(question.nearest)
    shorter = HeldOutQuestions([("", replace(training, chosen=sorted(nearest - copies)))])
    for problem in problems:
        inner_rows = filter(None, (training.at(inside.number) for inside in shorter.in_conversation(problem)))
        copies.update(row.number for row in inner_rows if _adds_instruction(row, problem, rows))
    return copies


def _adds_instruction(inner: Problem, outer: Problem, rows: IndexedRows) -> bool:
    """Whether a problem that contains another asks the same, and is not another question of their template."""
    return not rows.vocabulary.differ_in_series(Wording(clauses_of(inner)), Wording(clauses_of(outer)))


def affordable_hold_out(problems: Problems, num_rows: int) -> int:
    """How many rows to hold out, up to `num_rows`, so that their copies leave most of the data for training."""
    most = _MOST_LOST * len(problems.rows.numbers)
    if num_rows <= 1 or num_rows * MOST_FORMS < most:
        return num_rows
    if num_rows > _NUM_TRIED and _num_lost(problems, _NUM_TRIED) == _NUM_TRIED:  # most files have no copies
        return num_rows
    while num_rows > 1 and (num_lost := _num_lost(problems, num_rows)) > most:
        num_rows = max(math.floor(num_rows * most / num_lost), 1)
    return num_rows


def _num_lost(problems: Problems, num_rows: int) -> int:
    """The rows that training lacks if so many are held out."""
    held_out = replace(problems, chosen=sorted(problems.spread(num_rows).values()))
    return num_rows + len(copies_in(replace(problems, keeps_unanswered=True), [held_out]))
