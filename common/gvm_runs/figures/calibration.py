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

    num_judged: int


def calibration(prompts: Iterable[Results]) -> list[Tenth]:
    """Estimated and actual acceptance rates, ascending. Tenths without samples are left out."""
    tenths: dict[int, list[tuple[float, int, int]]] = {}
    for p, n, k in prompts:
        if p is not None and not math.isnan(p) and n:
            tenths.setdefault(min(int(10 * p), 9), []).append((p, n, k))
    return [_tenth(members) for _, members in sorted(tenths.items())]


def _tenth(prompts: list[tuple[float, int, int]]) -> Tenth:
    num_judged = sum(n for _, n, _ in prompts)
    return Tenth(
        estimated=sum(p * n for p, n, _ in prompts) / num_judged,
        accepted=sum(k for _, _, k in prompts) / num_judged,
        num_judged=num_judged,
    )
