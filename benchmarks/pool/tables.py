"""The published figures of the pools, as Markdown tables."""

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from benchmarks.convergence.tables import table

from gvm_api.cost import GPU_LIKE, Prices

RECORD = Path(__file__).parents[1] / "results/pools.json"
PRICES = {
    "GPU-like": GPU_LIKE,
    "slow sampling": Prices(prefilled=0.1, trained=0.4),
    "generated tokens": Prices(prefilled=0.0, trained=0.0),
}
"""Sampling is slow where the servers' batches are not full, for example while they wait for the longest responses."""


def levers_table(figures: Mapping[str, Any], prices: Sequence[str]) -> str:
    """Each lever's ceiling and realised gain at these prices."""
    head = ["lever", *(f"{kind}, {name}" for name in prices for kind in ("ceiling", "realised"))]
    gains = [figures["gains"][name] for name in prices]
    return table(head, [[lever, *(_gain(each) for by in gains for each in by[lever])] for lever in gains[0]])


def _gain(gain: Sequence[float] | None) -> str:
    return "" if gain is None else "{:.2f} ({:.2f} to {:.2f})".format(*gain)
