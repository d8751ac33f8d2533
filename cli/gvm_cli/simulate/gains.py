"""Scores a simulated run: the gradient signal that its samples gave for what they cost. Pure.

A prompt's samples give the gradient a·δ + noise, where one response's noise is r·‖δ‖². At the best step size, progress
is the squared slope along the update, divided by the update's squared length. There are two extremes:

    shared      all prompts teach one skill           (Σ a)² / Σ(a² + noise)
    unrelated   each prompt teaches only itself       (Σ p q a)² / (Σ over prompts of (their total a)² + Σ noise)

Skipping prompts at random gains nothing in either, and the second one charges for returning to the same few.
"""

from collections.abc import Mapping
from types import MappingProxyType
from typing import NamedTuple

import numpy as np

from gvm_cli.simulate.figures import Policy, Run, Spread, num_samples, num_tokens
from gvm_cli.simulate.learner import Update
from gvm_cli.simulate.logged_world import NOISE

LOW_NOISE = 0.3
"""r of a model whose accepted responses to a prompt are nearly alike, as in the arithmetic example."""
HIGH_NOISE = 200.0
"""r of long reasoning, as the gradients of Qwen2.5-Math-1.5B suggest; see docs/simulation.md."""


class Scoring(NamedTuple):
    """One set of assumptions."""

    title: str
    is_shared: bool = True
    noise: float = NOISE
    counts_total_cost: bool = False


SCORINGS: Mapping[str, Scoring] = MappingProxyType(
    {
        "per_token": Scoring("per token"),
        "total_cost": Scoring("in total cost", counts_total_cost=True),
        "low_noise": Scoring("low noise", noise=LOW_NOISE),
        "unrelated": Scoring("unrelated", is_shared=False),
        "unrelated_low_noise": Scoring("unrelated, low noise", is_shared=False, noise=LOW_NOISE),
        "high_noise": Scoring("high noise", noise=HIGH_NOISE),
    }
)
"""The scorings by their names in JSON."""


def scores(run: Run) -> dict[str, float]:
    """Progress per generated token, or per total cost, in each scoring."""
    updates = _updates(run)
    a, p, noise = (
        np.concatenate([getattr(update, name) for update in updates]) for name in ("signal", "rates", "noise")
    )
    if not a.any():
        return dict.fromkeys(SCORINGS, 0.0)
    totals = np.bincount([int(prompt) for update in updates for prompt in update.ids], a)

    def score(scoring: Scoring) -> float:
        slope, squares = (a.sum(), a @ a) if scoring.is_shared else ((p * (1.0 - p)) @ a, totals @ totals)
        cost = sum(update.cost for update in updates) if scoring.counts_total_cost else num_tokens(run)
        return float(slope**2 / (squares + scoring.noise * noise.sum()) / cost)

    return {name: score(scoring) for name, scoring in SCORINGS.items()}


def gains(policy: Policy, uniform: Policy) -> dict[str, Spread]:
    """A policy's scores as multiples of those of uniform groups on the same pools.

    Raises:
        ValueError: the groups gave no gradient.
    """
    pairs = [(scores(run), scores(uniform_run)) for run, uniform_run in zip(policy.runs, uniform.runs, strict=False)]
    if not all(baseline["per_token"] for _, baseline in pairs):
        raise ValueError(
            "uniform groups gave no gradient, so there is nothing to compare with; give a log with both "
            "accepted and rejected responses, or raise --max-iterations"
        )
    return {
        name: Spread.from_values([achieved[name] / baseline[name] for achieved, baseline in pairs]) for name in SCORINGS
    }


def no_gradient_share(run: Run) -> float:
    """Share of the samples that were not trained on."""
    return 1.0 - sum(update.num_trained for update in _updates(run)) / max(num_samples(run), 1.0)


def _updates(run: Run) -> list[Update]:
    return [outcome.update for outcome in run if outcome.update is not None]
