"""The state of one job in memory."""

from dataclasses import dataclass

from gvm_allocator.allocation.posterior import Posterior
from gvm_allocator.service.ledger import Ledger
from gvm_api.spec import AllocationSpec, Family


@dataclass(frozen=True, slots=True)
class JobState:
    """The state of one job. Posterior and ledger change in place."""

    allocation: AllocationSpec
    posterior: Posterior
    ledger: Ledger
    family: Family | None = None
    """The registered family, for requests that name none."""
