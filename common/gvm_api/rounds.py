"""The rounds in which a prompt is sampled: the allocator makes its rules by them, and `gvm plan` counts them. Pure."""

import math
from typing import Any, TypeVar, cast

from gvm_api.job_file.recommended import SHORT_RESPONSE_TOKENS
from gvm_api.spec import AllocationSpec, JobSpec
from gvm_api.spec.policies import GROUP as GROUP
from gvm_api.spec.policies import EstimatorKind, estimator_kind

Rates = TypeVar("Rates", bound=Any)
"""A number, or an array of them."""

CEILING = 8.0
"""An iteration never draws more than this multiple of its budget, whatever the results. This protects memory."""

FEW = 0.5
"""Up to this mean number of samples per considered prompt, a prompt gets only one round, usually of one sample.

There are then enough other prompts whose first sample is worth more than another one of a prompt that has just
failed, and an iteration waits for one response instead of five in a row. At 0.5 this trains at least as well per token
as several rounds if accepted responses are alike, and clearly better if they vary.
"""

GROWTH = 1.6
"""Factor between the numbers of samples after which a prompt's rule is applied.

The rounds of a prompt follow each other, each as long as its longest response, so their number determines how long an
iteration waits. Compared with deciding after every one of up to eight samples, five decisions lose 3 % of the benefit
per sample, and four (1, 2, 4, 8) lose 7 %.
"""

PREDICTED_POWER = 2.0
"""Under gvm_auto, a prompt's chance grows with this power of the priority that is predicted for it."""

_HALF_CHANCE, _STEEPNESS = 0.3, 4.0
"""In a broad choice, a prompt with this share of the typical priority has half of the full chance. Below that, its
chance falls with this power of its priority."""


def broad_weight(priority: Rates, typical: float) -> Rates:
    """What replaces that power in a broad choice: from 0 to 1, and near 1 unless the priority is far below typical."""
    return cast("Rates", 1.0 / (1.0 + (_HALF_CHANCE * typical / priority) ** _STEEPNESS))


def selected_width(estimator: EstimatorKind, mean_size: float, allocation: AllocationSpec, *, asked: int = 1) -> int:
    """Samples of each prompt that gvm_auto or gvm_select chooses: as few as the algorithm and the budget allow.

    Args:
        estimator: groups need several samples.
        mean_size: the budget per considered prompt.
        allocation: its minSamples and maxSamples are the limits.
        asked: the width at which sharing a prefill pays best.
    """
    needed = max(GROUP if estimator == "rloo" else 1, math.ceil(round(mean_size, 6)), allocation.min_samples, asked)
    return min(needed, allocation.max_samples)


def selection_uses_prices(spec: JobSpec) -> bool:
    """Whether `cost: total` can change a decision of a job with policy gvm_select.

    It may widen single samples, size a replay that the job leaves open, and thin a fitted baseline's responses.
    """
    sizes_replay = spec.replays and spec.algorithm.replay.responses_per_iteration is None
    return usual_width(spec, spec.allocation.samples_per_prompt) == 1 or sizes_replay or spec.algorithm.fits_baseline


def usual_width(spec: JobSpec, mean_size: float) -> int:
    """Roughly how many samples a prompt gets in an iteration, if it gets any."""
    allocation, algorithm = spec.allocation, spec.algorithm
    policy = allocation.facts
    if policy.needs_integer_budget:
        return max(1, round(mean_size))
    if policy.has_group:
        return allocation.group_size
    estimator = estimator_kind(algorithm.family, fits_baseline=algorithm.fits_baseline)
    asked = 1
    if estimator == "baseline" and policy.predicts == "groups":  # long responses always vary
        asked = GROUP if spec.rollout.max_response_tokens > SHORT_RESPONSE_TOKENS else 2
    return selected_width(estimator, mean_size, allocation, asked=asked)


def accepted_weight(accept_rate: Rates, focus: float = 1.0) -> Rates:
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


def first_size(estimator: EstimatorKind, mean_size: float, allocation: AllocationSpec) -> int:
    """Size of the first round: one sample for small budgets, otherwise four.

    Groups need at least two samples, and a first round of four limits their exact weights. With a fitted baseline it is
    the smallest size of the only round.
    """
    is_large = estimator == "rloo" or (estimator == "raft" and mean_size >= 4)
    return min(GROUP if is_large else 1, allocation.max_samples)


def growing_sizes(first: int, most: int) -> tuple[int, ...]:
    """Numbers of samples after which a prompt's rule is applied, growing by `GROWTH` up to `most`.

    Example:
        growing(1, 10)  # (1, 2, 3, 5, 8, 10)
    """
    sizes = [first]
    while sizes[-1] < most:
        sizes.append(min(round(GROWTH * sizes[-1]), most))
    return tuple(sizes)


def largest_size(first_round: int, mean_size: float, allocation: AllocationSpec) -> int:
    """maxSamples, or less if a batch without a single accepted sample would cost more than `CEILING` budgets."""
    return min(allocation.max_samples, max(int(CEILING * max(mean_size, 1.0)), 2 * first_round))


def most_rounds(spec: JobSpec, mean_size: float) -> int:
    """The most rounds in which a prompt is sampled in an iteration. A custom policy is counted like `policy: gvm`."""
    allocation, algorithm = spec.allocation, spec.algorithm
    if allocation.facts.is_settled:
        return 1
    if allocation.schedule == "two_stage":
        return 2 if allocation.pilot_samples + allocation.revisit_pilot_samples > 0 else 1
    if allocation.facts.rounds == "pilot":
        return 2
    if allocation.facts.rounds == "single_samples":
        return largest_size(1, mean_size, allocation)
    first = first_size(estimator_kind(algorithm.family, fits_baseline=algorithm.fits_baseline), mean_size, allocation)
    if algorithm.fits_baseline or (first == 1 and mean_size <= FEW):
        return 1
    return len(growing_sizes(first, largest_size(first, mean_size, allocation)))
