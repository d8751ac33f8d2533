"""Estimates each prompt's acceptance rate p and gradient norm G, which are all that a two-stage plan needs."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Literal

import numpy as np

from gvm_allocator.allocation.arrays import IntArray
from gvm_allocator.allocation.estimates.accept_rates import accept_rates
from gvm_allocator.allocation.estimates.gradient_norms import grad_norms
from gvm_allocator.allocation.estimates.observations import Observations
from gvm_allocator.allocation.two_stage.coefficients import PromptStatistics
from gvm_api.spec import AllocationSpec


@dataclass(frozen=True, kw_only=True, slots=True)
class Belief(PromptStatistics):
    """Estimates for a plan: m prompts in the requested order."""

    num_observed: IntArray
    """Number of judged samples behind p_i, shape (m,)."""


def believe(
    observations: Observations,
    ids: Sequence[str],
    allocation: AllocationSpec,
    *,
    iteration: int,
    policy_version: int,
    gradient_source: Literal["lagged", "current"],
) -> Belief:
    """Posterior means of p, and smoothed G, for a visit at `policy_version`. Nothing is changed.

    Results of older policy versions are discounted as the visit will discount them. G is the square root of a
    moving average of G² over visits; lagged leaves out the norms of visits from `iteration` on. If G is unknown, it
    is that of other prompts with a similar acceptance rate, because solved prompts have small gradients. A prompt's
    own norms are never part of that, so with lagged its size depends only on its own results and on other prompts,
    and the samples of both stages may be pooled.
    """
    rows = observations.gather(ids)
    accept_rate = accept_rates(rows, allocation, policy_version)
    before = iteration if gradient_source == "lagged" else None
    grad_norm = grad_norms(rows, observations.all_rows, allocation, policy_version, before=before)
    return Belief(accept_rate=accept_rate, grad_norm=grad_norm, num_observed=rows["num_judged"])


def believe_pilot(observations: Observations, ids: Sequence[str], iteration: int) -> Belief:
    """The reference's p̂ = accepted/N' and Ĝ = mean of norms (0 if there are none) of this iteration's pilot.

    Raises:
        ValueError: a prompt had no pilot in this iteration.
    """
    rows = observations.gather(ids)
    missing = (rows["pilot_samples"] == 0) | (rows["visit"] != iteration)
    if missing.any():
        raise ValueError(
            f"prompt {ids[int(missing.argmax())]!r} has no pilot samples in iteration {iteration}, and "
            "parity reference needs them at every visit; set revisitPilotSamples to pilotSamples"
        )
    return Belief(
        accept_rate=rows["pilot_accepted"] / rows["pilot_samples"],
        grad_norm=rows["pilot_norm_sum"] / np.maximum(rows["pilot_norms"], 1),
        num_observed=rows["pilot_samples"],
    )
