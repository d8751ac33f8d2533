"""Gives a reward function of single values the cells of the columns that its parameters name."""

from collections.abc import Collection, Mapping
from typing import Any

from gvm_tasks.prompts.cells import folded
from gvm_tasks.rewards.context import Context
from gvm_tasks.rewards.signature import Convention, Parameters, may_be_written
from gvm_tasks.workers.text import CallError, Cause


class NamedColumns:
    """The columns of one function. The response, `answer` and `prompt` are never replaced by one."""

    def __init__(self, parameters: Parameters, convention: Convention, *, is_inferred: bool) -> None:
        self._parameters, self._roles = parameters, convention.roles
        positional = list(convention.roles)[: convention.num_positional]
        self._unclear = [name for name in positional[:1] if is_inferred and not may_be_written(name)]
        self._given = {
            name for name, role in convention.roles.items() if role == "response" or name == role != "row"
        } | set(() if is_inferred else positional)
        names = parameters.column_names(convention)
        self._takes_all = names is None
        self._names = [name for name in (parameters.names if names is None else names) if name not in self._given]
        self.names = None if self._takes_all and parameters.reads_any else self._names
        """Under which names it may read a column. None for any."""

    @property
    def defaults(self) -> dict[str, Any]:
        """The `Parameters.defaults` that a column of the same name would replace."""
        from_verl = [name for name, role in self._roles.items() if role in ("data_source", "extra_info")]
        defaults = self._parameters.defaults
        return {name: defaults[name] for name in self._names if name in defaults and name not in from_verl}

    def cells(self, context: Context) -> dict[str, Any]:
        """The cells by the names of their parameters, and keywords. An empty cell leaves a parameter its default.

        The parameter for the answer keeps the answer's text if it is named like the answer's column.

        Raises:
            CallError: a parameter gets nothing, or it is unclear whether the first one is for a column.
        """
        row, cells = context.row, dict[str, Any]()
        if clash := next((name for name in self._unclear if column_for(name, row)), None):
            raise CallError(
                f"would get the response as {clash!r}, which is also a column; call the response's parameter "
                "completion, or set signature: plain",
                cause=Cause("missing_column", clash),
            )
        if self._takes_all:
            taken = {*self._parameters.names, *self._given}
            cells = {name: cell for name, cell in row.items() if cell is not None and name not in taken}
        for name in self._names:
            role, is_required = self._roles.get(name), name in self._parameters.required
            if (column := column_for(name, row)) is None:
                if is_required and role is None:
                    raise missing_column(name, row)
            elif not (role == "answer" and is_column_of_answer(column, context.answer_column)):
                cells |= {name: row[column]} if row[column] is not None or is_required or role else {}
        return cells


def missing_column(name: str, row: Mapping[str, Any]) -> CallError:
    """The error for a parameter without a default that the row has no column for."""
    message = f"needs the column {name!r}, but the row has {', '.join(row) or 'none'}"
    return CallError(message, cause=Cause("missing_column", name))


def column_for(name: str, columns: Collection[str]) -> str | None:
    """The column that a parameter names, regardless of letter case."""
    return name if name in columns else next((column for column in columns if folded(column) == folded(name)), None)


def is_column_of_answer(column: str, answer_field: str) -> bool:
    """Whether a column is the one that has the answers, or the objects with them."""
    return folded(column) == folded(answer_field.partition(".")[0])
