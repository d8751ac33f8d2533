"""How often a chosen prompt is sampled, and what it is worth. Allocator, learner and `gvm plan` share this. Pure."""

import math
from typing import Any, cast

from gvm_api.spec import AllocationSpec, JobSpec
from gvm_api.spec.defaults import SHORT_RESPONSE_TOKENS
from gvm_api.spec.policies import GROUP, EstimatorKind, estimator_kind

PREDICTED_POWER = 2.0
"""Under gvm_auto, a prompt's chance grows with this power of the priority that is predicted for it."""

_HALF_CHANCE, _STEEPNESS = 0.3, 4.0
"""In a broad choice, a prompt with this share of the typical priority has half of the full chance. Below that, its
chance falls with this power of its priority."""


def broad_weight[Rates: Any](priority: Rates, typical: float) -> Rates:
    """What replaces that power in a broad choice: from 0 to 1, and near 1 unless the priority is far below typical."""
    return cast("Rates", 1.0 / (1.0 + (_HALF_CHANCE * typical / priority) ** _STEEPNESS))


def selected_group_size(
    estimator: EstimatorKind, mean_size: float, allocation: AllocationSpec, *, asked: int = 1
) -> int:
    """Samples of each prompt that gvm_auto chooses: as few as the algorithm and the budget allow.

    Args:
        estimator: groups need several samples.
        mean_size: the budget per considered prompt.
        allocation: its minSamples and maxSamples are the limits.
        asked: the group size at which sharing a prefill pays best.
    """
    needed = max(GROUP if estimator == "rloo" else 1, math.ceil(round(mean_size, 6)), allocation.min_samples, asked)
    return min(needed, allocation.max_samples)


def usual_group_size(spec: JobSpec, mean_size: float) -> int:
    """Roughly how many samples a prompt gets in an iteration, if it gets any."""
    allocation, algorithm = spec.allocation, spec.algorithm
    if allocation.samples_every_prompt:
        return max(1, round(mean_size))
    estimator = estimator_kind(algorithm.family, fits_baseline=algorithm.fits_baseline)
    asked = 1
    if estimator == "baseline" and allocation.selects:  # long responses always vary
        asked = GROUP if spec.rollout.max_response_tokens > SHORT_RESPONSE_TOKENS else 2
    return selected_group_size(estimator, mean_size, allocation, asked=asked)


def num_stages(allocation: AllocationSpec) -> int:
    """How often an iteration may wait for its longest response: twice with a pilot."""
    return 1 + (allocation.has_two_stages and allocation.pilot_samples + allocation.revisit_pilot_samples > 0)


def accepted_weight[Rates: Any](accept_rate: Rates, focus: float = 1.0) -> Rates:
    """The advantage of an accepted response to a chosen prompt with RAFT, from its rate as estimated before.

    The mean gradient of accepted responses is proportional to 1 − p, and their noise is not. At full
    `wire.RulesRequest.focus` this is the root of that, which gains nearly as much on a recorded run, and costs less
    accuracy in training. It is 1 at p = ½, like the advantage of a stored response.
    """
    return cast("Rates", (2.0 * (1.0 - accept_rate)) ** (focus / 2))


def standardising_factor(accept_rate: float) -> float:
    """What replaces the division by a group's standard deviation in GRPO with a fitted baseline: 1/√(p̂(1 − p̂)).

    p̂ counts as between 1/8 and 7/8. A group of eight shows no smaller spread either, and without a limit a lucky answer
    to a hopeless prompt would be the whole update.
    """
    return 1.0 / math.sqrt(max(accept_rate * (1.0 - accept_rate), 1 / 8 * 7 / 8))
