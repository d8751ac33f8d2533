"""Finds a column with acceptance rates, by its name and its values."""

import re
from collections.abc import Collection
from functools import partial

from gvm_tasks.prompts.cells import value_of
from gvm_tasks.prompts.rate_cells import as_results
from gvm_tasks.prompts.rows import Rows

_RATE = re.compile(
    r"(pass|solve|success|accept|correct|known)[a-z]*[ _-]?(rate|ratio|frac|percent|prob)"
    r"|(?<![a-z])(accuracy|acc|correctness|pass(@|_at_)1|avg(@|_at_)\d+|(mean|avg)[ _]reward)(?![a-z\d])",
    re.IGNORECASE,
)
_OPPOSITE = re.compile(
    r"(?<![a-z])(in(?=correct|acc)|un(?=s|a|k|p)|non|not(?![a-z])|no(?![a-z])|fail|error|wrong)", re.I
)
_COUNTS = re.compile(r"\d+/\d+")


def rates_column(rows: Rows, *, taken: Collection[str]) -> tuple[str, list[str]]:
    """The first usable column that is not `taken`, or an empty name, and the notes for the user."""
    first, notes = rows.rows[0], []
    entries = [f"{name}.{key}" for name, cell in first.items() if isinstance(cell, dict) for key in cell]
    for column in (*rows.columns, *entries):
        # A difficulty is only a rate if it has counts of accepted samples, as in Polaris.
        has_counts = column.casefold() == "difficulty" and _COUNTS.fullmatch(str(value_of(first, column)))
        is_rate = has_counts or (_RATE.search(column) and not _OPPOSITE.search(column))
        if column in taken or isinstance(first.get(column), dict) or not is_rate:
            continue
        try:
            results = {rows.cell(number, column, partial(as_results, worth=1)) for number in rows.numbers}
        except ValueError as error:
            notes.append(f"The column {column} is not used for allocation.knownRates, because {error}.")
            continue
        if len({accepted / total for accepted, total in results if total}) > 1:
            return column, [f"The allocation starts from the known rates in the column {column}."]
        notes.append(f"The column {column} is not used for allocation.knownRates, because its rates do not differ.")
    return "", notes
