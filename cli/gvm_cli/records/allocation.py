"""How plans divided samples among prompts of different difficulty. Pure."""

from dataclasses import dataclass

import numpy as np
from numpy.typing import NDArray

from gvm_cli.records.figures import Table
from gvm_cli.records.run import RecordedPlan
from gvm_metrics.family import DIFFICULTIES, DIFFICULTY_BOUNDS

FloatArray = NDArray[np.float64]


@dataclass(frozen=True, kw_only=True, slots=True)
class Shares:
    """Shares of one plan by class of the estimated accept rate, hardest first; shape (5,) each.

    Prompts without an estimate are in no class, so the shares may add up to less than 1.
    """

    prompts: FloatArray
    """Share of all prompts."""

    samples: FloatArray
    """Share of all samples, over all stages."""

    mean_size: FloatArray
    """Mean n_i, NaN for classes without prompts."""


def shares_by_difficulty(plan: RecordedPlan) -> Shares:
    """Share of prompts and samples in each class of the accept rate; see `DIFFICULTIES`."""
    rates, sizes = np.array(plan.accept_rates), np.array(plan.sample_sizes, dtype=float)
    is_known = ~np.isnan(rates)
    classes = np.digitize(rates[is_known], DIFFICULTY_BOUNDS)
    num_prompts = np.bincount(classes, minlength=len(DIFFICULTIES)).astype(float)
    num_samples = np.bincount(classes, weights=sizes[is_known], minlength=len(DIFFICULTIES))
    mean_size = np.divide(num_samples, num_prompts, out=np.full(len(DIFFICULTIES), np.nan), where=num_prompts > 0)
    return Shares(
        prompts=num_prompts / max(rates.size, 1),
        samples=num_samples / max(sizes.sum(), 1.0),
        mean_size=mean_size,
    )


def difficulty_table(plan: RecordedPlan) -> Table:
    """Header and one row per class: how the budget was divided."""
    shares = shares_by_difficulty(plan)
    rows = [
        (class_name(place), f"{prompts:.0%}", f"{samples:.0%}", "–" if np.isnan(mean) else f"{mean:.1f}")
        for place, (prompts, samples, mean) in enumerate(
            zip(shares.prompts, shares.samples, shares.mean_size, strict=True)
        )
    ]
    return [("estimated share of high rewards", "prompts", "samples", "samples per prompt"), *rows]


def class_name(place: int) -> str:
    """A readable class: 0–20%."""
    low, high = (100 * float(bound) for bound in DIFFICULTIES[place].split("-"))
    return f"{low:.0f}–{high:.0f}%"
