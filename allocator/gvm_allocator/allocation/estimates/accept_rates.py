"""Acceptance rates from counts of results with a fixed discount, for plans in two stages."""

import numpy as np

from gvm_allocator.allocation.arrays import FloatArray, IntArray
from gvm_allocator.allocation.estimates.rows import Rows
from gvm_api.spec import AllocationSpec


def result_worth(rows: Rows, allocation: AllocationSpec, policy_version: int) -> FloatArray:
    """Weight of results from older policy versions at a visit at `policy_version`, shape (m,).

    It decreases with every version, and limits the sum to `memory` samples, because the policy has changed and a few
    new results must be able to show this.
    """
    if allocation.parity == "reference":
        return np.ones(len(rows))
    age = np.where(rows["num_visits"] > 0, np.maximum(policy_version - rows["policy_version"], 0), 0)
    worth = allocation.discount**age
    counts = worth * (rows["accepted"] + rows["rejected"])
    exceeds_memory = (age > 0) & (counts > allocation.memory)
    return np.where(exceeds_memory, worth * allocation.memory / np.maximum(counts, 1e-9), worth)


def discount_outdated(all_rows: Rows, at: IntArray, allocation: AllocationSpec, policy_version: int) -> None:
    """Discount the results of older policy versions in the rows `at`. Call it before adding new ones."""
    visited = np.unique(at)
    worth = result_worth(all_rows.subset(visited), allocation, policy_version)
    for column in ("accepted", "rejected", "samples", "tokens"):
        all_rows[column][visited] *= worth


def accept_rates(rows: Rows, allocation: AllocationSpec, policy_version: int) -> FloatArray:
    """Posterior means of p as of a visit at `policy_version`."""
    worth = result_worth(rows, allocation, policy_version)
    accepted = rows["accepted"] * worth + allocation.prior.accepted
    rejected = rows["rejected"] * worth + allocation.prior.rejected
    rates: FloatArray = accepted / (accepted + rejected)
    return rates
