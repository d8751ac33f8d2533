"""Finds the rows that have something to learn, and keeps held-out questions out. It needs no tokenizer."""

import hashlib
import json
from array import array
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

import numpy as np
from numpy.typing import NDArray

from gvm_api.errors import SpecError, SpecProblem
from gvm_api.spec import JobSpec, SftSpec
from gvm_api.wording import counted
from gvm_runs.pins import NEW_RUN, RunPins
from gvm_tasks.prompts.guesses import OVER_THE_LIMIT, is_over_limit
from gvm_tasks.prompts.held_out import HeldOutQuestions
from gvm_tasks.prompts.job_problems import sft_problems
from gvm_tasks.prompts.order import PromptOrder
from gvm_tasks.prompts.problems import Problem, Problems
from gvm_tasks.prompts.rows import SFT_DATASET, open_rows
from gvm_tasks.prompts.task_settings import without_openings
from gvm_trainer.sft.column_names import RESPONSES, USUAL_CONVERSATIONS, has_questions, missing_column, response_column
from gvm_trainer.sft.columns import EMPTY, Columns, WorkedRow
from gvm_trainer.sft.marks import GuessError
from gvm_trainer.sft.unusable import UnusableError

Places = NDArray[np.int64]
"""[N, 4]: for each row, the index of its set, its number there, its `Problem.fingerprint` and its `content_hash`."""
SOURCE, NUMBER, FINGERPRINT, CONTENT = range(4)

OnProgress = Callable[[str, float | None], None]
"""Gets the name of a stage, and how much of it is complete if that is known."""

_NUM_NAMED = 5
_ROWS_PER_REPORT = 256
_HELD_OUT = "because the question is in an evaluation set"


class Faults:
    """Rows by what is wrong with them."""

    def __init__(self) -> None:
        self._rows: dict[tuple[str, str], list[str]] = defaultdict(list)
        self._left_out: dict[tuple[str, str], str] = {}
        self._guessed: set[tuple[str, str]] = set()

    def add(self, where: str, fault: str, fix: str = "") -> None:
        """Note a row, once for each fault."""
        if self._rows[fault, fix][-1:] != [where]:
            self._rows[fault, fix].append(where)

    def leave_out(self, where: str, error: UnusableError) -> None:
        """Note a row that is not trained on."""
        self.add(where, fault := f"left out {error.fault}", error.fix)
        self._left_out[fault, error.fix] = error.fault
        if isinstance(error, GuessError):
            self._guessed.add((fault, error.fix))

    def refuse_guesses(self, num_others: int) -> list[SpecProblem]:
        """Turns the warnings about guesses into refusals, if they leave out too much beside so many other examples."""
        num_guessed = sum(len(self._rows[key]) for key in self._guessed)
        if not is_over_limit(num_guessed, num_guessed + num_others):
            return []
        warnings = [warning for key in sorted(self._guessed) for warning in rows_warning(self._rows.pop(key), *key)]
        return [replace(each, reason=f"{each.reason}; {OVER_THE_LIMIT}", is_proved=True) for each in warnings]

    def causes(self, *, but: str = "") -> list[str]:
        """Why rows were left out, apart from the fault `but`. For the fix of an error about spec.sft."""
        return [
            str(warning.at(""))
            for key, fault in self._left_out.items()
            if fault != but
            for warning in rows_warning(self._rows[key], *key)
        ]

    @property
    def warnings(self) -> list[SpecProblem]:
        """One for each fault."""
        return [warning for (fault, fix), rows in self._rows.items() for warning in rows_warning(rows, fault, fix)]


@dataclass(frozen=True, kw_only=True, slots=True)
class WorkedRows:
    """The rows that may be trained on. They stay compressed, and are read again when they are needed."""

    sft: SftSpec
    sets: Sequence[Problems]
    columns: Sequence[str]
    """The `response_column` of each set."""
    schema_columns: Sequence[str]
    """The columns of the first set that contain tools."""
    readers: Sequence[Columns]
    places: Places
    """In the order that the job's seed decides."""
    held_out: Places
    """The rows that would be usable if their question were in no evaluation set."""
    checksum: str
    """SHA-256 of all conversations in the file's order, including held-out ones."""
    warnings: Sequence[SpecProblem]
    causes: Sequence[str]
    """See `Faults.causes`."""

    def at(self, places: Places) -> Iterator[WorkedRow]:
        """The rows in these places."""
        return (self.readers[source].read(number) for source, number, *_ in places.tolist())


def worked_rows(
    spec: JobSpec,
    training: Sequence[Problems],
    evaluation: Mapping[str, Problems],
    pins: RunPins = NEW_RUN,
    on_progress: OnProgress = lambda *_: None,
) -> WorkedRows:
    """Check every row of `sft.dataset`, or else of the training sets.

    Raises:
        ValueError: a column is missing, a row is faulty, or none is left.
    """
    sft = spec.sft
    assert sft is not None
    has_own_rows = sft.dataset is not None
    sets, names = _open_sets(sft, training, pins, on_progress)
    columns = [Columns(spec, source, *pair) for source, pair in enumerate(zip(sets, names, strict=True))]
    is_held_out = _held_out_test(evaluation, training)
    digest, faults = hashlib.sha256(), Faults()
    places, held_out = array("q"), array("q")
    for source, problems in enumerate(sets):
        for number in problems.rows.numbers if names[source] else ():
            if number % _ROWS_PER_REPORT == 0:
                on_progress("checking the examples", (source + number / len(problems.rows.rows)) / len(sets))
            try:
                row = columns[source].read(number)
            except UnusableError as error:
                if has_own_rows or error.fault != EMPTY:
                    faults.leave_out(problems.rows.where(number), error)
                continue
            problems.note_oddities(row.problem)
            digest.update(_recorded_form(row))
            place = (source, number, row.problem.fingerprint, content_hash(row))
            if is_held_out(row):
                held_out.extend(place)
                if has_own_rows or row.problem.task not in training[source].held_out:  # holdOut needs no warning
                    faults.leave_out(row.where, UnusableError(_HELD_OUT))
                continue
            # A run that has begun must find its examples again, whatever their verdicts are now.
            if pins.is_new and (wrong := columns[source].marks.wrong(problems.rows.rows[number - 1])):
                faults.leave_out(row.where, wrong)
                continue
            places.extend(place)
            for remark in columns[source].remarks(row):
                faults.add(row.where, *remark)
    if not places:
        raise _nothing_to_learn(sft, faults)
    warnings = [*sets[0].rows.remarks_on_files(field=SFT_DATASET), *sets[0].remarks()] if has_own_rows else []
    causes = faults.causes()
    if pins.is_new:
        warnings += faults.refuse_guesses(num_others=(len(places) + len(held_out)) // 4)
    warnings += faults.warnings
    table = np.array(places, np.int64).reshape(-1, 4)
    order = PromptOrder(num_prompts=len(table), seed=spec.algorithm.seed).draw(len(table))
    return WorkedRows(
        sft=sft,
        sets=sets,
        columns=names,
        schema_columns=columns[0].tools.columns,
        readers=columns,
        places=table[order],
        held_out=np.array(held_out, np.int64).reshape(-1, 4),
        checksum=digest.hexdigest(),
        warnings=warnings,
        causes=causes,
    )


def rows_warning(rows: Sequence[str], fault: str, fix: str = "") -> list[SpecProblem]:
    """A warning that names the first few rows, given their `where`. None without rows."""
    if not rows:
        return []
    first, *others = sorted(rows, key=lambda where: (len(where), where))[:_NUM_NAMED]
    named = [first, *(where.removeprefix(first.rpartition("row ")[0]) for where in others)]
    if len(rows) > _NUM_NAMED:
        named.append("…")
    return [SpecProblem("spec.sft", f"{counted(len(rows), 'example')} {fault} ({', '.join(named)})", fix)]


def _open_sets(
    sft: SftSpec, training: Sequence[Problems], pins: RunPins, on_progress: OnProgress
) -> tuple[list[Problems], list[str]]:
    """The data sets with the examples, and the `response_column` of each."""
    sets = list(training)
    if (data := sft.dataset) is not None:
        rows = open_rows(
            data,
            field=SFT_DATASET,
            pins=pins,
            columns=(data.prompt_field, sft.response_field, *USUAL_CONVERSATIONS),
            on_progress=lambda num_rows: on_progress(f"reading the examples, row {num_rows:,}", None),
        )
        if not (column := response_column(sft, rows, data)):
            raise missing_column(RESPONSES, sft.response_field, rows)
        if not rows.has(data.prompt_field):
            if not has_questions(rows, column):
                raise missing_column(f"{SFT_DATASET}.promptField", data.prompt_field, rows)
            data = data.model_copy(update={"prompt_field": column})
        sets, names = [sft_problems(training[0], rows, data)], [column]
    elif not any(names := [response_column(sft, problems.rows, problems.data) for problems in sets]):
        raise missing_column(RESPONSES, sft.response_field, sets[0].rows)
    by_field = {
        "contextFields": sft.context_fields,
        "reasoningField": [sft.reasoning_field] if sft.reasoning_field else None,
        "verdictFields": sft.verdict_fields,
    }
    for field, named in by_field.items():
        for name in named or ():
            if not any(problems.rows.has(name) for problems in sets):
                fix = f"it has: {sets[0].rows.column_names}"
                raise SpecError(f"spec.sft.{field}", f"{name!r} is not a column of {sets[0].rows.source}", fix)
    return [replace(problems, keeps_unanswered=True, held_out=frozenset()) for problems in sets], names


def _held_out_test(evaluation: Mapping[str, Problems], training: Sequence[Problems]) -> Callable[[WorkedRow], bool]:
    with_settings = [problems for problems in evaluation.values() if problems.setting_columns]
    tasks = {problem.gist for problems in with_settings for problem in problems if problem.setting}
    asking = without_openings(evaluation, training)
    copies = {_question_of(problem) for problems in asking.values() for problem in problems}
    questions = HeldOutQuestions(asking.items())

    def is_held_out(row: WorkedRow) -> bool:
        if _question_of(row.problem) in copies or (tasks and row.problem.gist in tasks):
            return True
        return bool(questions and questions.in_conversation(row.problem, [turn.message for turn in row.turns]))

    return is_held_out


def _question_of(problem: Problem) -> tuple[str, ...]:
    """What is asked, regardless of white space, system messages and a prefill."""
    messages = () if isinstance(problem.question, str) else problem.question
    others = {message["content"] for message in messages if message["role"] in ("system", "developer")}
    others |= {message["content"] for message in messages[-1:] if message["role"] == "assistant"}
    return tuple(" ".join(text.split()) for text in problem.texts if text not in others)


def _recorded_form(row: WorkedRow) -> bytes:
    """What the checksum has of a row. A question with one text has a short form, on which stored checksums rely."""
    first = row.turns[0]
    is_plain = len(row.turns) == 1 and len(first.message) == 2 and not first.pieces
    return json.dumps([row.problem.texts, first.message["content"] if is_plain else _turns_of(row)]).encode()


def content_hash(row: WorkedRow) -> int:
    """All that decides a row's tokens and their loss, as a signed 64-bit number. Checkpoints record it."""
    problem = row.problem
    content = [problem.question, problem.values, problem.variables, problem.tools, _turns_of(row), row.is_text]
    return int.from_bytes(
        hashlib.blake2b(json.dumps(content, default=str).encode(), digest_size=8).digest(), signed=True
    )


def _turns_of(row: WorkedRow) -> list[list[object]]:
    return [[turn.message, turn.is_learned, *turn.pieces.items()] for turn in row.turns]


def _nothing_to_learn(sft: SftSpec, faults: Faults) -> SpecError:
    if causes := faults.causes(but=EMPTY):
        return SpecError("spec.sft", "no example can be used", "; ".join(causes))
    reason = f"in every row, {sft.response_field!r} is empty or the question is in an evaluation set"
    return SpecError(RESPONSES, reason, "add responses to other questions")
