"""Finds the prices of the run that a learner begins or resumes."""

from collections.abc import Mapping
from dataclasses import replace
from typing import Any

from gvm_api.cost import Prices, Sharing, prices_of
from gvm_api.spec import JobSpec
from gvm_trainer.checkpoints.store import Checkpoints


def run_prices(spec: JobSpec, config: Mapping[str, Any], checkpoints: Checkpoints, *, shares_prefixes: bool) -> Prices:
    """The job's prices. A resumed run keeps its prices, on which its totals and decisions rest.

    So neither a later release nor another number of servers changes them. Only `allocation.prices` does.
    """
    prices = prices_of(spec, config)
    checkpoint = checkpoints.latest()
    recorded = None if checkpoint is None else checkpoints.load(checkpoint).metrics_line.prices
    if recorded is not None and spec.allocation.prices is None:
        prices = replace(prices, prefilled=recorded.prefilled, trained=recorded.trained)
    return replace(prices, sharing=Sharing.of(spec, config, in_training=shares_prefixes))
