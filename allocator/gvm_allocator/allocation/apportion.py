"""Divides a whole number of samples among prompts so that Σ v_i / n_i is minimal: the exact integer optimum.

The problem is separable and convex, so the optimum consists of the largest marginal gains v/(n(n+1)) of one more sample
(Fox, 1966; Neyman's allocation is its continuous limit). A search for the multiplier finds most of them at once; the
rest are chosen by their gain.
"""

import numpy as np

from gvm_allocator.allocation.arrays import FloatArray, IntArray

# Multipliers so small or large that every √v in float64 gives its floor, or its cap.
_SMALLEST, _LARGEST = 1e-300, 1e300
_MAX_BUDGET = 2**53
_ENOUGH_STEPS = 12
_SECANT_STEPS = 5


def apportion(
    coefficients: FloatArray, budget: int, *, floor: int | IntArray = 0, cap: int | IntArray | None = None
) -> IntArray:
    """The sizes n_i that minimise Σ v_i / n_i under Σ n_i = budget and floor_i ≤ n_i ≤ cap_i.

    If two prompts have equal v and equal bounds, their sizes differ by at most one, and the earlier prompt gets the
    extra sample. A prompt with v = 0 gets its floor, and more only if all others are at their caps. With floor 0, a
    prompt's first sample has infinite gain; if there are not enough samples for all of them, the prompts with the
    largest v come first.

    Args:
        coefficients: v_i ≥ 0, finite, shape (m,), m ≥ 1.
        budget: N, samples.
        floor: fewest samples per prompt, a number or shape (m,).
        cap: most samples per prompt, a number or shape (m,); None for no limit.

    Returns:
        Sizes, shape (m,). Their sum is exactly the budget.

    Raises:
        ValueError: a coefficient is negative or not finite, or no sizes satisfy budget, floor and cap.

    Example:
        apportion(np.array([1.0, 4.0, 0.0]), 10, floor=1) → [3, 6, 1]
    """
    cap = max(budget, int(np.max(floor))) if cap is None else cap
    floors, caps = (np.broadcast_to(np.asarray(bound, np.int64), coefficients.size) for bound in (floor, cap))
    _check(coefficients, budget, floors, caps)
    if coefficients.all():  # the usual case, which needs no copies
        sizes = _optimum(np.sqrt(coefficients), budget, floors, caps)
        assert sizes.sum() == budget, "the sum is the budget"
        return sizes
    sizes = floors.copy()
    spare = budget - int(floors.sum())
    positive, zero = np.flatnonzero(coefficients), np.flatnonzero(coefficients == 0)
    for_positive = min(spare, int((caps - floors)[positive].sum()))
    for chosen, roots, share in (
        (positive, np.sqrt(coefficients[positive]), for_positive),
        (zero, np.ones(zero.size), spare - for_positive),
    ):
        if share:
            sizes[chosen] = _optimum(roots, int(floors[chosen].sum()) + share, floors[chosen], caps[chosen])
    assert sizes.sum() == budget, "the sum is the budget"
    return sizes


def _optimum(roots: FloatArray, budget: int, floor: IntArray, cap: IntArray) -> IntArray:
    """As `apportion`, for √v > 0 and a budget known to be feasible."""
    no_floor = np.flatnonzero((floor == 0) & (cap > 0))
    spare = budget - int(floor.sum())
    if no_floor.size and spare <= no_floor.size:
        # Every first sample has infinite gain, and the budget does not cover all of them.
        sizes = floor.copy()
        sizes[no_floor[_largest(roots[no_floor], spare)]] = 1
        return sizes
    if no_floor.size:
        floor = floor.copy()
        floor[no_floor] = 1
    fewer, more = _bracket(roots, budget, floor, cap)
    undecided = np.flatnonzero(more > fewer)
    steps = (more - fewer)[undecided]
    owner = np.repeat(undecided, steps)
    n = fewer[owner] + np.arange(owner.size) - np.repeat(np.cumsum(steps) - steps, steps)
    root_gains = roots[owner] / np.sqrt(n * (n + 1.0))
    chosen = owner[_largest(root_gains, budget - int(fewer.sum()))]
    np.add.at(fewer, chosen, 1)  # unbuffered: a prompt may be chosen more than once
    return fewer


def _bracket(roots: FloatArray, budget: int, floor: IntArray, cap: IntArray) -> tuple[IntArray, IntArray]:
    """Two prefixes of the gains in descending order, around the budget and at most about m samples apart.

    Every multiplier gives such a prefix, so it only affects speed where the search stops: a prefix costs a few passes
    over m, and each sample in between about as much as ten prompts. With ties the two may stay m apart.
    """
    low, high, stride, num_steps = _SMALLEST, _LARGEST, 2.0, 0
    fewer, num_fewer = floor.copy(), int(floor.sum())
    more, num_more = cap, int(cap.sum())
    tau = budget / float(roots.sum())
    last_tau, last_total = 0.0, 0
    while low < tau < high:
        apart = num_more - num_fewer
        if apart * 8 <= roots.size or (apart <= roots.size and num_steps >= _ENOUGH_STEPS):
            break
        sizes = _sizes_at(tau, roots, floor, cap)
        total = int(sizes.sum())
        # The total is nearly linear in τ. Aiming just beyond the budget gives a close prefix on its other side.
        aim = budget + roots.size / (32 if total <= budget else -32)
        secant = tau + (aim - total) * (tau - last_tau) / (total - last_total) if total != last_total else tau
        last_tau, last_total = tau, total
        if total <= budget:
            low, fewer, num_fewer = tau, sizes, total
            tau = min(low**0.5 * high**0.5, low * stride)
        else:
            high, more, num_more = tau, sizes, total
            tau = max(low**0.5 * high**0.5, high / stride)
        if num_steps < _SECANT_STEPS and low < secant < high:
            tau = secant
        else:
            stride *= stride  # the first guess is usually close; if not, the steps grow
        num_steps += 1
    return fewer, more


def _sizes_at(tau: float, roots: FloatArray, floor: IntArray, cap: IntArray) -> IntArray:
    """The largest n with gain v/(n(n−1)) ≥ 1/τ², that is n(n−1) ≤ vτ², within the bounds."""
    with np.errstate(over="ignore", under="ignore"):
        n = roots * tau
        np.square(n, out=n)
    n += 0.25
    np.sqrt(n, out=n)
    n += 0.5
    np.clip(n, floor, cap, out=n)
    return n.astype(np.int64)  # truncates


def _largest(values: FloatArray, count: int) -> IntArray:
    """Indices of the `count` largest values, in no particular order. Of equal values the earlier ones are taken."""
    if count == 0:
        return np.empty(0, dtype=np.int64)
    threshold = np.partition(values, values.size - count)[values.size - count]
    above = np.flatnonzero(values > threshold)
    ties = np.flatnonzero(values == threshold)
    return np.concatenate([above, ties[: count - above.size]])


def _check(coefficients: FloatArray, budget: int, floor: IntArray, cap: IntArray) -> None:
    m = coefficients.size
    if coefficients.ndim != 1 or m == 0:
        raise ValueError(f"coefficients have shape {coefficients.shape}; give a vector of at least one prompt")
    wrong = ~((coefficients >= 0) & np.isfinite(coefficients))
    if wrong.any():
        at = int(wrong.argmax())
        raise ValueError(f"coefficients[{at}] {coefficients[at]} is not valid; give a finite number of at least 0")
    impossible = (floor < 0) | (cap < floor)
    if impossible.any():
        at = int(impossible.argmax())
        raise ValueError(f"floor {floor[at]} and cap {cap[at]} leave no sizes; give 0 ≤ floor ≤ cap")
    fewest, most = int(floor.sum()), int(cap.sum())
    if budget < fewest:
        prompts = "1 prompt" if m == 1 else f"{m} prompts"
        raise ValueError(
            f"budget {budget} is too small for {prompts}; raise it to {fewest}, or lower the minimum per prompt"
        )
    if budget > most:
        raise ValueError(
            f"budget {budget} is more than the prompts can get; lower it to {most}, or raise the maximum per prompt"
        )
    if budget > _MAX_BUDGET:
        raise ValueError(f"budget {budget} is above 2**53; lower it")
