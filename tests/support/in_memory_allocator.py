"""The allocator without its service: the same functions, estimates and ledger, in memory.

The parts that are missing (database, repeated requests, snapshots) do not affect any answer.
"""

from gvm_allocator.allocation.posterior import Posterior
from gvm_allocator.allocation.rules import make_rules
from gvm_allocator.allocation.two_stage.planning import make_plan
from gvm_allocator.service.ledger import Ledger
from gvm_allocator.service.state import JobState
from gvm_api.spec import AllocationSpec
from gvm_api.wire import ObserveRequest, Plan, PlanRequest, Rules, RulesRequest


class InMemoryAllocator:
    """The allocator of one job."""

    def __init__(self, allocation: AllocationSpec, posterior: Posterior | None = None) -> None:
        self._state = JobState(allocation, posterior or Posterior(), Ledger())

    def rules(self, request: RulesRequest) -> Rules:
        """Stopping rules for a prompt batch. Their expected cost is added to the budget granted so far."""
        state = self._state
        rules = make_rules(state.allocation, state.posterior, state.ledger.totals, request)
        state.ledger.grant(request.budget, rules)
        return rules

    def plan(self, request: PlanRequest) -> Plan:
        """Sample sizes for the second stage."""
        return make_plan(self._state.allocation, self._state.posterior, request)

    def observe(self, request: ObserveRequest) -> None:
        """Record results."""
        self._state.posterior.observe(request, self._state.allocation)
        self._state.ledger.count(request)
