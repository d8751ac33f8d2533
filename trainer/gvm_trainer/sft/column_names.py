"""Finds the column with the responses, and suggests settings from the usual names of columns."""

import itertools
import re
from collections.abc import Iterator, Sequence
from typing import Any

from gvm_api.errors import SpecError
from gvm_api.spec import DataSpec, SftSpec
from gvm_tasks.prompts.cells import folded, value_of
from gvm_tasks.prompts.rows import Rows
from gvm_trainer.sft.messages import listed_messages, role_of

RESPONSES = "spec.sft.responseField"
LAST_TURN, BEFORE_LAST_TURN = ".answer", ".prompt"
USUAL_CONVERSATIONS = ("messages", "conversations", "conversation")
_USUAL_RESPONSES = ("completion", "output", "solution", "chosen")
_USUAL_QUESTIONS = ("instruction", "question", "problem", "query")
USUAL_CONTEXT = re.compile(r"system(_prompt|_message)?|history|input|context")
USUAL_REASONING = re.compile(r"(\w+_)?(reasoning|thinking|thoughts?|cot|rationale)(_content|_trace|_trajectory)?")
NUM_SEARCHED = 100


def response_column(sft: SftSpec, rows: Rows, data: DataSpec) -> str:
    """The column with the responses or the whole conversations. "" if these rows have none."""
    column = sft.response_field
    if rows.has(column) or _has_conversations(rows, column.removesuffix(LAST_TURN)):
        return column
    if sft.dataset is None or column != SftSpec.model_fields["response_field"].default:
        return ""
    if data.prompt_field != DataSpec.model_fields["prompt_field"].default:
        return data.prompt_field if _has_conversations(rows, data.prompt_field) else ""
    usual = () if rows.has(data.prompt_field) else USUAL_CONVERSATIONS
    return next((name for name in usual if _has_conversations(rows, name)), "")


def missing_responses(sft: SftSpec, rows: Rows, in_template: Sequence[str] = ()) -> SpecError:
    """The error for rows without a `response_column`. `in_template` has the columns that the prompt template shows."""
    fix = f"it has: {rows.column_names}{rows.hint}"
    if chat := next((name for name in rows.columns if has_questions(rows, name)), ""):
        fix += f". To learn its conversations, set {RESPONSES} to {chat}"
    elif usual := next((name for name in _USUAL_RESPONSES if rows.has(name)), ""):
        fix += f". Set {', '.join([f'{RESPONSES} to {usual}', *_usual_settings(sft, rows, in_template)])}"
    return SpecError(RESPONSES, f"{sft.response_field!r} is not a column of {rows.source}", fix)


def missing_questions(sft: SftSpec, data: DataSpec, rows: Rows, column: str, in_template: Sequence[str]) -> SpecError:
    """The error for a file of examples whose `promptField` is no column, although its responses need one."""
    field, fix = "spec.sft.dataset.promptField", f"it has: {rows.column_names}{rows.hint}"
    if has_questions(rows, chat := column.removesuffix(LAST_TURN)):
        fix += f". To learn its conversations, set {RESPONSES} to {chat}"
    elif _usual_questions(rows):
        fix += f". Set {', '.join(_usual_settings(sft, rows, [column, *in_template]))}"
    return SpecError(field, f"{data.prompt_field!r} is not a column of {rows.source}", fix)


def _usual_questions(rows: Rows) -> str:
    return next((name for name in (*_USUAL_QUESTIONS, *USUAL_CONVERSATIONS) if rows.has(name)), "")


def _usual_settings(sft: SftSpec, rows: Rows, taken: Sequence[str]) -> Iterator[str]:
    """The further settings that a file of examples needs, by the names of its columns. Each continues "Set"."""
    if (data := sft.dataset) is None:
        return
    if not rows.has(data.prompt_field) and (questions := _usual_questions(rows)):
        yield f"spec.sft.dataset.promptField to {questions}"
    named = {folded(name) for name in (*taken, data.prompt_field, data.answer_field)}
    untaken = [name for name in rows.columns if folded(name) not in named]
    if not sft.context_fields and (context := [name for name in untaken if USUAL_CONTEXT.fullmatch(folded(name))]):
        yield f"spec.sft.contextFields to [{', '.join(context)}]"
    if not sft.reasoning_field and (apart := [name for name in untaken if USUAL_REASONING.fullmatch(folded(name))]):
        yield f"spec.sft.reasoningField to {apart[0]}"


def has_questions(rows: Rows, column: str) -> bool:
    """Whether the column has whole conversations, which need no other column for their questions."""
    return any(role_of(listed[0]) != "assistant" for listed in _conversations(rows, column))


def _has_conversations(rows: Rows, column: str) -> bool:
    return any(role_of(listed[-1]) == "assistant" for listed in _conversations(rows, column)) or (
        folded(column) in USUAL_CONVERSATIONS and has_questions(rows, column)
    )


def _conversations(rows: Rows, column: str) -> Iterator[list[Any]]:
    for row in itertools.islice(rows.rows, NUM_SEARCHED):
        listed = listed_messages(value_of(row, column)) or []
        if any(role_of(item) in ("assistant", "function_call") for item in listed):
            yield listed
