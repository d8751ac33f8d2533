"""How a run that began with release 0.13.0 or earlier calls its reward function, so that its rewards stay the same.

The second parameter gets the answer whatever it is called. Only a function that is called by keywords and takes
**kwargs gets the row's columns.
"""

from typing import Any, ClassVar

from gvm_tasks.rewards.context import Context
from gvm_tasks.rewards.named_columns import NamedColumns
from gvm_tasks.rewards.signature import Convention, Parameters, Role


class FormerParameters(Parameters):
    """No name asks for the whole row, and none leaves the first two parameters unclear."""

    roles_by_name: ClassVar[dict[str, Role]] = {
        name: role for name, role in Parameters.roles_by_name.items() if role != "row"
    }

    def _is_own_setting(self, name: str) -> bool:  # noqa: ARG002 - no name is
        return False

    def _leaves_position_unclear(self) -> bool:
        return False


class FormerColumns(NamedColumns):
    """A parameter that can get nothing else still gets its column, because the function may have been edited since."""

    def __init__(self, parameters: Parameters, convention: Convention, *, is_inferred: bool) -> None:
        super().__init__(parameters, convention, is_inferred=is_inferred)
        self._unclear, self._takes_all = [], False
        self._names = [name for name in self._names if name in parameters.required and name not in convention.roles]
        self._gets_row = convention.kind == "plain" and not convention.num_positional and parameters.takes_any
        self.names = None if self._gets_row and parameters.reads_any else self._names

    def cells(self, context: Context) -> dict[str, Any]:
        """See `NamedColumns.cells`."""
        row = context.row if self._gets_row else {}
        return {name: cell for name, cell in row.items() if name not in self._roles} | super().cells(context)
