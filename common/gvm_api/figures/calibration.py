"""How well acceptance rates were estimated before sampling. Pure."""

import math
from collections.abc import Iterable
from dataclasses import dataclass

Results = tuple[float | None, int, int]
"""A prompt's estimated rate, and the numbers of judged and of accepted samples."""


@dataclass(frozen=True, kw_only=True, slots=True)
class Tenth:
    """Prompts whose estimated acceptance rates are in the same tenth."""

    estimated: float
    """Mean estimate, weighted by each prompt's judged samples."""

    accepted: float
    """Accepted share of these samples."""

    error: float
    """Standard error of `accepted` over prompts; NaN for a single prompt."""

    num_judged: int


def calibration(prompts: Iterable[Results]) -> list[Tenth]:
    """Estimated and actual acceptance rates, ascending. Tenths without samples are left out."""
    tenths: dict[int, list[tuple[float, int, int]]] = {}
    for p, n, k in prompts:
        if p is not None and not math.isnan(p) and n:
            tenths.setdefault(min(int(10 * p), 9), []).append((p, n, k))
    return [_tenth(members) for _, members in sorted(tenths.items())]


def _tenth(prompts: list[tuple[float, int, int]]) -> Tenth:
    num, num_judged = len(prompts), sum(n for _, n, _ in prompts)
    accepted = sum(k for _, _, k in prompts) / num_judged
    # Standard error of a ratio of sums over independent prompts, because the samples of a prompt are correlated.
    squares = sum((k - accepted * n) ** 2 for _, n, k in prompts)
    return Tenth(
        estimated=sum(p * n for p, n, _ in prompts) / num_judged,
        accepted=accepted,
        error=math.sqrt(squares * num / (num - 1)) / num_judged if num > 1 else math.nan,
        num_judged=num_judged,
    )
