"""Makes a two-stage plan: estimates, the policy's coefficients, sample sizes and their predicted variance.

Pure: reads the observations and changes nothing.
"""

import numpy as np

from gvm_allocator.allocation.apportion import apportion
from gvm_allocator.allocation.arrays import IntArray
from gvm_allocator.allocation.estimates.observations import Observations
from gvm_allocator.allocation.two_stage.beliefs import believe, believe_pilot
from gvm_allocator.allocation.two_stage.coefficients import COEFFICIENTS, TwoStageSettings
from gvm_allocator.allocation.two_stage.reference import reference_sizes
from gvm_allocator.allocation.two_stage.variance import predicted_variance
from gvm_api.spec import AllocationSpec
from gvm_api.wire import Plan, PlanRequest


def make_plan(allocation: AllocationSpec, observations: Observations, request: PlanRequest) -> Plan:
    """Divide the requested budget among the requested prompts.

    Raises:
        ValueError: the budget does not fit minSamples and maxSamples, or parity reference has no pilot.
    """
    if allocation.policy not in COEFFICIENTS:
        raise ValueError(f"policy {allocation.policy} has no two stages; ask for rules, POST /v1/jobs/{{job}}/rules")
    pooled = _pooled_sizes(request)
    if allocation.parity == "reference":
        belief = believe_pilot(observations, request.prompt_ids, request.iteration)
        sizes = reference_sizes(
            belief.accept_rate, belief.grad_norm, request.budget, alpha=allocation.alpha, beta=allocation.beta
        )
        floor, cap = 0, None
        even = apportion(np.ones(sizes.size), request.budget)
    else:
        belief = believe(
            observations,
            request.prompt_ids,
            allocation,
            iteration=request.iteration,
            policy_version=request.policy_version,
            gradient_source=request.gradient_source,
        )
        floor, cap = allocation.min_samples, allocation.max_samples
        settings = TwoStageSettings(alpha=allocation.alpha, beta=allocation.beta)
        coefficients = COEFFICIENTS[allocation.policy](belief, settings)
        # Pooled pilot samples count: the variance depends on all of a prompt's samples, not only on the new ones.
        total = request.budget + int(pooled.sum())
        sizes = apportion(coefficients, total, floor=pooled + floor, cap=pooled + cap) - pooled
        even = apportion(np.ones(sizes.size), total, floor=min(floor, total // sizes.size))
    return Plan(
        policy=allocation.policy,
        prompt_ids=request.prompt_ids,
        sample_sizes=tuple(sizes.tolist()),
        accept_rates=tuple(belief.accept_rate.tolist()),
        grad_norms=tuple(belief.grad_norm.tolist()),
        num_observed=tuple(belief.num_observed.tolist()),
        predicted_variance=predicted_variance(belief.accept_rate, belief.grad_norm, pooled + sizes),
        predicted_variance_uniform=predicted_variance(belief.accept_rate, belief.grad_norm, even),
        num_at_floor=int((sizes == floor).sum()),
        num_at_cap=0 if cap is None else int((sizes == cap).sum()),
    )


def _pooled_sizes(request: PlanRequest) -> IntArray:
    if not request.pooled_sizes:
        return np.zeros(len(request.prompt_ids), dtype=np.int64)
    if len(request.pooled_sizes) != len(request.prompt_ids):
        raise ValueError(
            f"pooledSizes has {len(request.pooled_sizes)} entries for {len(request.prompt_ids)} prompts; "
            "give one for each prompt, or none at all"
        )
    return np.array(request.pooled_sizes, dtype=np.int64)
