"""A job's whole state as plain JSON, for the learner's checkpoints, and back.

Progress is not included, because it belongs to the run and not to its state.
"""

from typing import Annotated, Any

from pydantic import BaseModel, ConfigDict, Field, ValidationError

from gvm_allocator.allocation.estimates.rows import COLUMNS
from gvm_allocator.allocation.posterior import Posterior
from gvm_allocator.service.ledger import Entry, Kind, Ledger
from gvm_allocator.service.state import JobState
from gvm_api.base import Count, Items
from gvm_api.load import spec_error
from gvm_api.migrations.allocator import RETIRED_COLUMNS, current_state
from gvm_api.spec import Family
from gvm_api.wire import LedgerTotals, PromptId, Snapshot

_Number = Annotated[float, Field(allow_inf_nan=False)]
"""Also used for counts, which are exact up to 2^53 and must not be larger."""


class _State(BaseModel):
    """The format of `Snapshot.state`. An empty one belongs to a job without results."""

    model_config = ConfigDict(frozen=True, extra="forbid")

    columns: Items[str] = COLUMNS
    ids: Items[PromptId] = ()
    rows: Items[Items[_Number]] = ()
    models: Items[Items[_Number]] = ()
    entries: Items[tuple[Kind, Count, Count, str, str, str]] = ()
    totals: LedgerTotals | None = None
    family: Family | None = None


def take_snapshot(state: JobState) -> Snapshot:
    """The complete state except the progress."""
    posterior, ledger = state.posterior, state.ledger
    content: dict[str, Any] = {
        "columns": COLUMNS,
        "ids": posterior.ids,
        "rows": posterior.rows(posterior.ids),
        "entries": [tuple(entry) for entry in ledger.entries],
        "totals": ledger.totals.model_dump(),
    }
    if models := posterior.models():
        content["models"] = models
    if state.family is not None:
        content["family"] = state.family
    return Snapshot(allocation=state.allocation, state=content)


def restore_snapshot(snapshot: Snapshot) -> JobState:
    """The state from which a snapshot was taken.

    Raises:
        ValueError: `take_snapshot` cannot have returned this state.
    """
    try:
        content = _State.model_validate(current_state(snapshot.state))
    except ValidationError as error:
        first = error.errors(include_url=False)[0]
        problem = spec_error(_State, {**first, "loc": ("state", *first["loc"])})
        raise ValueError(f"{problem}; restore an unmodified snapshot") from error
    if unknown := set(content.columns) - {*COLUMNS, *RETIRED_COLUMNS}:
        raise ValueError(f"state.columns holds {sorted(unknown)}; restore a snapshot of this version or an earlier one")
    if any(len(row) != len(content.columns) for row in content.rows):
        raise ValueError(f"a row does not have {len(content.columns)} columns; restore an unmodified snapshot")
    at = {column: place for place, column in enumerate(content.columns)}
    # Counters that the snapshot lacks start at 0.
    rows = [[row[at[column]] if column in at else 0 for column in COLUMNS] for row in content.rows]
    ledger = Ledger(content.totals, map(Entry._make, content.entries))
    posterior = Posterior(content.ids, rows, content.models)
    return JobState(snapshot.allocation, posterior, ledger, content.family)
