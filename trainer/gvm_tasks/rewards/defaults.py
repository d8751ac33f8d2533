"""Refuses a column that is named like a reward's parameter with a default, such as verl's `score=1.0`.

The column may be meant for the parameter, or be unrelated. Either guess can train on another reward without a sign.
"""

from collections.abc import Collection

from gvm_api.errors import SpecError
from gvm_tasks.rewards.named_columns import column_for, is_column_of_answer
from gvm_tasks.rewards.part import Part


def check_defaults(part: Part, columns: Collection[str], answer_column: str, *, source: str) -> None:
    """Raise SpecError if one of the columns of `source` would take the place of a default."""
    info = part.loaded
    for name, default in info.defaults.items():
        column = column_for(name, columns)
        if column is None or (info.takes_lists and column != name):  # TRL passes a column under its exact name
            continue
        if name == info.answer_parameter and is_column_of_answer(column, answer_column):
            continue
        field = f"spec.{part.field}"
        keeping = "rename the parameter" if info.is_from_factory else f"set {field}.arguments.{name} to {default}"
        raise SpecError(
            f"{field}.function",
            f"{part.spec.function} has the parameter {name}={default}, and {source} has a column {column!r}",
            f"to keep {default}, {keeping}; to pass the column, remove the default or write {name}=None",
        )
