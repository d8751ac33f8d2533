"""Finds the rows that have a response to learn, and keeps held-out questions out. It needs no tokenizer."""

import hashlib
import json
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from typing import Any, NamedTuple

from gvm_api.errors import SpecError, SpecWarning
from gvm_api.figures.wording import counted
from gvm_api.spec import JobSpec, SftSpec
from gvm_trainer.prompt import Prompt
from gvm_trainer.prompts.cells import as_listed, as_text, is_empty
from gvm_trainer.prompts.damage import damaged_command
from gvm_trainer.prompts.job_problems import sft_problems
from gvm_trainer.prompts.order import PromptOrder
from gvm_trainer.prompts.problems import Problem, Problems

RESPONSES = "spec.sft.responseField"
_NUM_NAMED = 5


class WorkedRow(NamedTuple):
    """A problem with its response. `source` is the index of the training set whose templates it gets."""

    source: int
    problems: Problems
    problem: Problem
    response: str

    @property
    def prompt(self) -> Prompt:
        """The prompt, as far as it is known before rendering."""
        return self.problems.prompt(self.problem, source=self.problems.source)

    @property
    def where(self) -> str:
        """How messages refer to the row."""
        return self.problems.rows.where(self.problem.number)


@dataclass(frozen=True, kw_only=True, slots=True)
class WorkedRows:
    """The rows that may be trained on. Iterating gives them in the order that the job's seed decides."""

    sft: SftSpec
    sets: Sequence[Problems]
    places: Sequence[tuple[int, int]]
    """For each row, the index of its set and its number there."""
    checksum: str
    """SHA-256 of all questions and responses, including held-out ones."""
    warnings: Sequence[str]

    def __iter__(self) -> Iterator[WorkedRow]:
        for source, number in self.places:
            problems = self.sets[source]
            problem = problems.at(number)
            assert problem is not None, "rows without an answer are kept"
            yield WorkedRow(source, problems, problem, problems.rows.cell(number, self.sft.response_field, _response))


def worked_rows(spec: JobSpec, training: Sequence[Problems], evaluation: Iterable[Problems]) -> WorkedRows:
    """Check every row of `sft.dataset`, or else of the training sets.

    Raises:
        ValueError: a column is missing, a row is faulty, or none is left.
    """
    sft = spec.sft
    assert sft is not None
    column, has_own_rows = sft.response_field, sft.dataset is not None
    sets = [sft_problems(training[0], sft)] if has_own_rows else training
    sets = [replace(problems, keeps_unanswered=True, held_out=frozenset()) for problems in sets]
    if not any(problems.rows.has(column) for problems in sets):
        sets[0].rows.require(column, field=RESPONSES)
    held_out = {_question(problem) for problems in evaluation for problem in problems}
    digest, places, empty, shared, damaged = hashlib.sha256(), [], [], [], []
    for source, problems in enumerate(sets):
        for problem in problems:
            where = problems.rows.where(problem.number)
            if not (response := problems.rows.cell(problem.number, column, _response)):
                empty += [where] * has_own_rows
                continue
            if not isinstance(problem.question, str) and problem.question[-1]["content"] == response:
                fix = "for whole conversations, write promptField: COLUMN.prompt and responseField: COLUMN.answer"
                raise SpecError(RESPONSES, f"{where}: the prompt already ends with the response", fix)
            digest.update(json.dumps([problem.texts, response]).encode())
            if _question(problem) not in held_out:
                places.append((source, problem.number))
                damaged += [where] * bool(damaged_command(response))
            elif has_own_rows or problem.texts not in training[source].held_out:  # holdOut needs no warning
                shared.append(where)
    if not places:
        reason = f"in every row, {column!r} is empty or the question is in an evaluation set"
        raise SpecError(RESPONSES, reason, "add responses to other questions")
    warnings = [
        *([*sets[0].rows.remarks_on_files(field=sets[0].field_name), *sets[0].remarks()] if has_own_rows else []),
        *rows_warning(empty, "left out because the response is empty"),
        *rows_warning(shared, "left out because the question is in an evaluation set"),
        *rows_warning(damaged, "with a control character in a TeX command", "double its backslash in JSON"),
    ]
    order = PromptOrder(num_prompts=len(places), seed=spec.algorithm.seed).draw(len(places))
    return WorkedRows(
        sft=sft, sets=sets, places=[places[at] for at in order], checksum=digest.hexdigest(), warnings=warnings
    )


def rows_warning(rows: Sequence[str], fault: str, fix: str = "") -> list[SpecWarning]:
    """A warning that names the first few rows, given their `where`. None without rows."""
    first = sorted(rows, key=lambda where: (len(where), where))[:_NUM_NAMED]
    file = first[0].rpartition("row ")[0] if first else ""
    named = ", ".join(
        [*first[:1], *(where.removeprefix(file) for where in first[1:]), *["…"] * (len(rows) > _NUM_NAMED)]
    )
    return [SpecWarning("spec.sft", f"{counted(len(rows), 'example')} {fault} ({named})", fix)] if rows else []


def _question(problem: Problem) -> tuple[str, ...]:
    """What is asked, regardless of white space, system messages and a prefill."""
    messages = () if isinstance(problem.question, str) else problem.question
    others = {message["content"] for message in messages if message["role"] in ("system", "developer")}
    others |= {message["content"] for message in messages[-1:] if message["role"] == "assistant"}
    return tuple(" ".join(text.split()) for text in problem.texts if text not in others)


def _response(cell: Any) -> str:
    """The text of a response, or "" if there is none."""
    listed = [cell] if isinstance(cell, dict) else as_listed(cell)
    if isinstance(listed, list) and any(isinstance(message, dict) and "role" in message for message in listed):
        message = listed[0] if len(listed) == 1 else {}
        rest = {key: value for key, value in message.items() if key != "content" and not is_empty(value)}
        if rest != {"role": "assistant"} or isinstance(cell := message.get("content"), list):
            fix = "write it as text; for the last message of a conversation, add .answer to the column's name"
            raise SpecError("", "is not one assistant message with only text", fix)
    elif isinstance(cell, list) and not is_empty(cell):
        raise SpecError("", "contains a list", "give each response a row of its own, as text")
    return "" if is_empty(cell) else as_text(cell)
