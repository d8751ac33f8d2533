"""The requests that have changed the allocator since its last snapshot.

A learner that is stopping cannot take a new snapshot: the allocator may be gone already, or know of samples that the
checkpoint does not contain. So that checkpoint has the previous snapshot and these requests, which are sent again.
"""

from typing import Literal

from gvm_api.base import Contract

Route = Literal["", "/observations", "/plans", "/rules"]


class JournalEntry(Contract):
    """One request, as it was sent."""

    route: Route
    """Path below the job's URL. The empty one registers the job."""
    iteration: int = 0
    body: str
