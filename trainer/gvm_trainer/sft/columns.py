"""Puts the columns of a row together as a conversation: a problem, and the turns that follow it."""

import itertools
import re
from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import Any, NamedTuple

from gvm_api.errors import SpecError
from gvm_api.spec import JobSpec
from gvm_tasks.datatypes.prompt import Prompt
from gvm_tasks.prompts.cells import Message, Row, as_listed, as_text, folded, is_empty, value_of
from gvm_tasks.prompts.damage import damaged_command
from gvm_tasks.prompts.image_columns import IMAGE_COLUMN
from gvm_tasks.prompts.prefill import without_prefill
from gvm_tasks.prompts.problems import Problem, Problems
from gvm_tasks.prompts.row_images import PLACEHOLDER
from gvm_trainer.sft.column_names import BEFORE_LAST_TURN, LAST_TURN, NUM_SEARCHED, RESPONSES
from gvm_trainer.sft.marks import RowMarks
from gvm_trainer.sft.messages import ROLES, Turn, as_turns, listed_messages
from gvm_trainer.sft.parts import REASONING
from gvm_trainer.sft.row_tools import RowTools
from gvm_trainer.sft.unusable import Remark, UnusableError

EMPTY = "because the response is empty"
_CONTEXT = re.compile(r"system(_prompt|_message)?|history|input|context")
_REASONING = re.compile(r"(\w+_)?(reasoning|thinking|thoughts?|cot|rationale)(_content|_trace|_trajectory)?")
"""Columns with these names get a warning unless the job uses them."""


class WorkedRow(NamedTuple):
    """A conversation. `source` is the index of the training set whose templates it gets."""

    source: int
    problems: Problems
    problem: Problem
    """The messages before the first learned turn."""
    turns: tuple[Turn, ...]
    """The messages from the first learned turn to the last."""
    is_text: bool = True
    """Whether the job names the response's text, and not a message. Such a text is learned as it is written."""

    @property
    def prompt(self) -> Prompt:
        """The prompt, as far as it is known before rendering."""
        return self.problems.prompt(self.problem, source=self.problems.source)

    @property
    def where(self) -> str:
        """How messages refer to the row."""
        return self.problems.rows.where(self.problem.number)

    @property
    def messages(self) -> list[Message]:
        """The question, followed by the turns."""
        return [*_as_messages(self.problem.question), *(turn.message for turn in self.turns)]

    @property
    def before_last_turn(self) -> Problem:
        """The problem to which the last turn responds."""
        return self.problem._replace(question=self.messages[:-1]) if len(self.turns) > 1 else self.problem


class Columns:
    """Reads the conversations of one data set. `column` is its `response_column`."""

    def __init__(self, spec: JobSpec, source: int, problems: Problems, column: str) -> None:
        sft = spec.sft
        assert sft is not None
        self._sft, self._source, self._problems, self._column = sft, source, problems, column
        self._rows, self._prompt_field = problems.rows, problems.data.prompt_field
        self._context = sft.context_fields or ()
        named = (column, self._prompt_field, problems.data.answer_field, sft.reasoning_field or "", *self._context)
        taken = {folded(name.partition(".")[0]) for name in (*named, *(p.column for p in problems.placeholders))}
        untaken = [name for name in self._rows.columns if folded(name) not in taken]
        self._overlooked = {
            name: f"set spec.sft.reasoningField to {name}"
            for name in untaken
            if _REASONING.fullmatch(folded(name)) and sft.reasoning_field is None
        }
        self._image_columns: list[str] = []
        if sft.dataset is not None:  # otherwise the prompts of the iterations lack these columns too
            if sft.dataset.image_field is None:
                self._image_columns = list(filter(IMAGE_COLUMN.search, untaken))
            context = [name for name in untaken if _CONTEXT.fullmatch(folded(name))]
            fix = f"set spec.sft.contextFields to [{', '.join([*self._context, *context])}]"
            self._overlooked |= dict.fromkeys(context, fix)
        self.tools = RowTools(spec, source, untaken)
        self.marks = RowMarks(self._rows, untaken if column else (), self._some_responses, sft.verdict_fields)

    def _some_responses(self) -> dict[int, str]:
        responses = {}
        for number in self._rows.numbers[:: len(self._rows.rows) // NUM_SEARCHED + 1]:
            with suppress(UnusableError):  # `read` names the row
                responses[number] = self._conversation(number)[1][-1].message["content"]
        return responses

    def read(self, number: int) -> WorkedRow:
        """The conversation of a row.

        Raises:
            UnusableError: it has nothing that can be learned.
            ValueError: a cell is faulty.
        """
        cells = self._rows.rows[number - 1]
        question, turns, is_text = self._conversation(number)
        self.marks.check(cells)
        if self._sft.reasoning_field and (reasoning := self._rows.cell(number, self._sft.reasoning_field, _as_lines)):
            turns, is_text = _with_reasoning(turns, reasoning), False
        if not all(
            turn.message["content"].strip() or "tool_calls" in turn.message for turn in turns if turn.is_learned
        ):
            raise UnusableError(EMPTY)
        problem = self._problems.at(number, question=self._with_context(number, _asked(question)))
        assert problem is not None, "rows without an answer are kept"
        self._check_images(number, [*problem.texts, *(turn.message["content"] for turn in turns)])
        before = [] if isinstance(question, str) else question
        problem, turns = self.tools.applied(cells, problem, before, turns)
        return WorkedRow(self._source, self._problems, problem, tuple(turns), is_text)

    def _check_images(self, number: int, texts: Sequence[str]) -> None:
        for name in self._image_columns:
            if not is_empty(as_listed(self._rows.rows[number - 1].get(name))) and any(PLACEHOLDER in t for t in texts):
                raise UnusableError(
                    f"because {PLACEHOLDER} refers to the column {name!r}, and sft does not work with images",
                    'to learn the text alone, set spec.sft.dataset.imageField to ""',
                )

    def remarks(self, row: WorkedRow) -> Iterator[Remark]:
        """What the row has that was probably meant otherwise."""
        for role in sorted({message["role"] for message in row.messages} - ROLES):
            yield f"with the unknown role {role!r}, whose messages are not learned", "write user, assistant or tool"
        for key in sorted({key for turn in row.turns for key in turn.unknown_switches}):
            yield f"with the unknown key {key!r} in a learned message", "to leave a message out, give it weight: 0"
        cells = self._rows.rows[row.problem.number - 1]
        yield from self.marks.remarks(cells)
        yield from self.tools.remarks(row.problem, row.turns)
        for name, fix in self._overlooked.items():
            if isinstance(cell := cells.get(name), str | list) and not is_empty(cell) and not _is_part_of(cell, row):
                yield f"with text in the column {name!r}, which the model does not see", fix
        if any(damaged_command(turn.message.get(key, "")) for turn in row.turns for key in ("content", REASONING)):
            yield "with a control character in a TeX command", "double its backslash in JSON"

    def _conversation(self, number: int) -> tuple[str | list[Turn], list[Turn], bool]:
        """The question, the turns from the first learned one to the last, and `WorkedRow.is_text`."""
        cells = self._rows.rows[number - 1]
        if listed := self._split_conversation(cells):
            *before, last = self._turns(number, self._column, listed)
            if last.message["role"] != "assistant":
                raise UnusableError(
                    "because the conversation does not end with the assistant",
                    f"to learn the turns before its end, set {RESPONSES} to {self._column.removesuffix(LAST_TURN)}",
                )
            is_whole = folded(self._prompt_field) == folded(self._column.removesuffix(LAST_TURN) + BEFORE_LAST_TURN)
            question = _checked(before) if is_whole else self._question(number, last)
            return question, _through_last_learned([last]), True
        if (listed := listed_messages(value_of(cells, self._column))) is None:
            if not (text := self._rows.cell(number, self._column, _as_response)):
                raise UnusableError(EMPTY)
            if self._column == self._prompt_field:
                raise UnusableError("because it has no list of messages", "write the conversation with json.dumps")
            turn = Turn({"role": "assistant", "content": text}, is_learned=True)
            return self._question(number, turn), [turn], True
        turns = self._turns(number, self._column, listed)
        first_role = turns[0].message["role"]
        if self._column == self._prompt_field or first_role not in ("assistant", "tool"):
            return *_split_at_first_learned(turns), False
        question = self._question(number, turns[-1])
        if turns[0].is_learned:
            return question, _through_last_learned(turns), False
        before = [Turn(message, is_learned=False) for message in _as_messages(_asked(question))]
        return *_split_at_first_learned([*before, *turns]), False

    def _split_conversation(self, cells: Row) -> list[Any] | None:
        is_split = self._column not in cells and folded(self._column).endswith(LAST_TURN)
        cell = value_of(cells, self._column[: -len(LAST_TURN)]) if is_split else None
        return None if isinstance(cell, dict) else listed_messages(cell)

    def _turns(self, number: int, column: str, listed: list[Any]) -> list[Turn]:
        return self._rows.cell(number, column.partition(".")[0], lambda _: as_turns(listed))

    def _question(self, number: int, response: Turn) -> str | list[Turn]:
        cell = value_of(self._rows.rows[number - 1], self._prompt_field)
        if isinstance(cell, dict) or (listed := listed_messages(cell)) is None:
            question = self._rows.question(number, self._prompt_field)
            return question if isinstance(question, str) else [Turn(message, is_learned=False) for message in question]
        turns = self._turns(number, self._prompt_field, listed)
        last = turns[-1].message
        if last["role"] == "assistant" and last["content"] == response.message["content"]:
            raise SpecError(
                RESPONSES,
                f"{self._rows.where(number)}: the prompt already ends with the response",
                f"to learn whole conversations, set it to {self._prompt_field}",
            )
        _checked(turns[:-1] if last["role"] == "assistant" else turns)
        return turns

    def _with_context(self, number: int, question: str | list[Message]) -> str | list[Message]:
        system, history, additions = list[str](), list[Message](), list[str]()
        for column in self._context:
            if folded(column).rpartition(".")[2] == "history":
                history += self._rows.cell(number, column, _as_history)
            elif text := self._rows.cell(number, column, _as_lines):
                (system if folded(column).rpartition(".")[2].startswith("system") else additions).append(text)
        if isinstance(question, str) and not (system or history):
            return "\n\n".join([question, *additions])
        (*before, last), prefill = without_prefill(_as_messages(question))
        if before and before[0]["role"] == "system" and (system or history):
            system = list(dict.fromkeys([*system, before.pop(0)["content"]]))
        first = [{"role": "system", "content": "\n\n".join(system)}] if system else []
        return [*first, *history, *before, {**last, "content": "\n\n".join([last["content"], *additions])}, *prefill]


def _as_messages(question: str | list[Message]) -> list[Message]:
    return [{"role": "user", "content": question}] if isinstance(question, str) else question


def _asked(question: str | list[Turn]) -> str | list[Message]:
    return question if isinstance(question, str) else [turn.message for turn in question]


def _checked(question: list[Turn]) -> list[Turn]:
    """The messages before a response, if the model can be asked with them."""
    last = question[-1].message if question else {"role": "system"}
    if last["role"] == "assistant":
        raise UnusableError("because two messages of the assistant follow each other", "join them")
    if not question or (last["role"] != "tool" and not last["content"].strip()):
        raise UnusableError("because the question is empty")
    return question


def _through_last_learned(turns: list[Turn]) -> list[Turn]:
    """Without the messages after the last learned turn, which have no effect."""
    if not (learned := [at for at, turn in enumerate(turns) if turn.is_learned]):
        if any(turn.message["role"] == "assistant" for turn in turns):
            raise UnusableError("because weight: 0 or loss: false leaves no turn to learn")
        raise UnusableError("because the assistant does not respond", "give its messages the role assistant")
    for at in learned[1:]:
        _checked([turns[at - 1]])
    return turns[: learned[-1] + 1]


def _split_at_first_learned(turns: list[Turn]) -> tuple[list[Turn], list[Turn]]:
    """A greeting with which the assistant opens the conversation is no response, so it belongs to the question."""
    start = int(turns[0].message["role"] == "assistant")
    responses = _through_last_learned(turns[start:])
    first = next(at for at, turn in enumerate(responses) if turn.is_learned)
    return _checked(turns[: start + first]), responses[first:]


def _with_reasoning(turns: list[Turn], reasoning: str) -> list[Turn]:
    *before, last = turns
    if last.message.get(REASONING, reasoning).strip() != reasoning.strip():
        raise UnusableError("because the response has other reasoning of its own", "remove spec.sft.reasoningField")
    if REASONING in last.pieces:
        return turns
    return [*before, last._replace(message={**last.message, REASONING: reasoning})]


def _as_response(cell: Any) -> str:
    if isinstance(cell, list) and not is_empty(cell):
        raise SpecError("", "contains a list", "give each response a row of its own, as text")
    return "" if is_empty(cell) else as_text(cell)


def _as_lines(cell: Any) -> str:
    if isinstance(cell, list) and all(isinstance(item, str) for item in cell):
        cell = "\n".join(cell)
    return "" if is_empty(cell) else as_text(cell)


def _as_history(cell: Any) -> list[Message]:
    """Earlier turns, as messages or as Alpaca's pairs of question and response."""
    if listed := listed_messages(cell):
        return [turn.message for turn in as_turns(listed)]
    if is_empty(pairs := as_listed(cell)):
        return []
    if not isinstance(pairs, list) or not all(isinstance(pair, list) and len(pair) == 2 for pair in pairs):
        raise SpecError("", "contains no earlier turns", 'write messages, or pairs like [["question", "response"]]')
    roles = itertools.cycle(("user", "assistant"))
    return [{"role": next(roles), "content": as_text(text)} for pair in pairs for text in pair]


def _is_part_of(cell: str | list[Any], row: WorkedRow) -> bool:
    """Whether the conversation has this text too. A table writes an empty list as []."""
    return isinstance(cell, str) and (
        cell == "[]"
        or any(cell.strip() in message.get(key, "") for message in row.messages for key in ("content", REASONING))
    )
