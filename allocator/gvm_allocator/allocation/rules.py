"""Answers a request for rules: the estimates and the budget, and the policy's decision on them.

Pure: reads posterior and ledger and changes nothing.
"""

import numpy as np

from gvm_allocator.allocation.estimates.rows import source_numbers
from gvm_allocator.allocation.policies import Block, get_policy
from gvm_allocator.allocation.policies.checking import budget_warning, decide
from gvm_allocator.allocation.posterior import Posterior
from gvm_allocator.allocation.select.rate_model import known_counts
from gvm_api.spec import AllocationSpec
from gvm_api.wire import LedgerTotals, PolicyMemory, Rules, RulesRequest, SampleCosts

CORRECTION = 0.75
"""Share of earlier overspending or underspending that the next iteration corrects."""


def make_rules(allocation: AllocationSpec, posterior: Posterior, totals: LedgerTotals, request: RulesRequest) -> Rules:
    """Numbers of samples for the requested prompts that spend the requested budget on average.

    Raises:
        ValueError: there is no such policy, it is not made for the family, or its decision makes no sense.
    """
    if allocation.has_two_stages:
        raise ValueError(
            f"policy {allocation.policy} samples in two stages; ask for a plan, POST /v1/jobs/{{job}}/plans"
        )
    policy = get_policy(allocation.policy)
    if request.family not in policy.families:
        raise ValueError(f"policy {policy.name} is made for the family {' and '.join(policy.families)}")
    belief = posterior.believe_beta(
        request.prompt_ids,
        allocation,
        policy_version=request.policy_version,
        predicted_rates=request.predicted_rates,
        predicted_disagreements=request.predicted_disagreements,
        sources=request.sources,
        known=known_counts(request.known_accepted, request.known_samples, len(request.prompt_ids)),
    )
    block = Block(
        prompt_ids=request.prompt_ids,
        allocation=allocation,
        family=request.family,
        asked=request.budget,
        budget=corrected_budget(request.budget, totals.budget - totals.num_samples - request.num_pending),
        a=belief.a,
        b=belief.b,
        num_observed=belief.num_observed,
        num_visits=belief.num_visits,
        judged_share=belief.judged_share,
        seed=(request.seed, request.iteration, request.block),
        memory=totals.memory.values if totals.memory.policy == policy.name else (),
        fits_baseline=request.fits_baseline and request.family == "rloo",
        costs=request.costs or SampleCosts(),
        focus=request.focus,
        is_broad=request.is_broad,
        unpredicted=belief.unpredicted,
        sources=source_numbers(request.sources) if request.sources else None,
    )
    decision = decide(policy, block)
    memory = tuple(map(float, decision.memory))
    return Rules(
        policy=policy.name,
        prompt_ids=block.prompt_ids,
        first_rounds=tuple(decision.first_rounds.tolist()),
        accept_rates=tuple((belief.a / (belief.a + belief.b)).tolist()),
        num_observed=tuple(belief.num_observed.tolist()),
        num_explored=0 if decision.is_explored is None else int(np.sum(decision.is_explored)),
        prior=belief.prior,
        prior_strength=belief.prior_strength,
        bound=decision.bound or budget_warning(policy, block, decision),
        memory=PolicyMemory(policy=policy.name, values=memory) if memory else PolicyMemory(),
        chances=() if decision.chances is None else tuple(decision.chances.tolist()),
    )


def corrected_budget(budget: float, left_over: float) -> float:
    """The next iteration's budget, corrected by most of what earlier iterations left over or overspent."""
    return float(np.clip(budget + CORRECTION * left_over, 0.5 * budget, 1.5 * budget))
