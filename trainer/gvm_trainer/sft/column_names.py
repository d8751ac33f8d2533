"""Finds the column with the responses."""

import itertools
from collections.abc import Iterator
from typing import Any

from gvm_api.errors import SpecError
from gvm_api.spec import DataSpec, SftSpec
from gvm_tasks.prompts.cells import folded, value_of
from gvm_tasks.prompts.rows import Rows
from gvm_trainer.sft.messages import listed_messages, role_of

RESPONSES = "spec.sft.responseField"
LAST_TURN, BEFORE_LAST_TURN = ".answer", ".prompt"
USUAL_CONVERSATIONS = ("messages", "conversations", "conversation")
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


def missing_column(field: str, column: str, rows: Rows) -> SpecError:
    """The error for examples that lack the column with their responses, or the one with their questions."""
    return SpecError(
        field,
        f"{column!r} is not a column of {rows.source}",
        f"it has: {rows.column_names}{rows.hint}. Set {RESPONSES} to a column with whole conversations, or to that "
        "with the responses, and then spec.sft.dataset.promptField to that with the questions",
    )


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
