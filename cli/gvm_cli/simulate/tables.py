"""A simulation as tables, text and JSON. Pure."""

from collections.abc import Callable, Sequence
from statistics import fmean
from typing import Any

import numpy as np

from gvm_cli.records.allocation import class_name
from gvm_cli.records.figures import Table
from gvm_cli.simulate.figures import (
    FIGURES,
    Policy,
    Spread,
    num_samples,
    prompts_by_difficulty,
    samples_by_difficulty,
)
from gvm_cli.simulate.jobs import SimulatedJob
from gvm_cli.simulate.run import Outcome
from gvm_metrics.family import DIFFICULTIES

CAPTION = (
    "± is the standard deviation between seeds. Solved: share of samples of prompts that got at least two, of which "
    "over 80% were accepted. No success: share of samples of prompts without an accepted one. Gradient error: E‖ĝ − "
    "g‖², relative to equally many samples of every prompt at the same number of tokens; below 1 is better. It "
    "only compares policies that sample equally many prompts, because a skipped prompt adds no noise. Effective: how "
    "many prompts with exact gradients would show the direction equally well, per 1,000 tokens; this compares all "
    "policies."
)

_COLUMNS: tuple[tuple[str, str, Callable[[float], str]], ...] = (
    ("samples", "num_samples", "{:,.0f}".format),
    ("tokens", "num_tokens", "{:,.0f}".format),
    ("accepted", "accept_rate", "{:.1%}".format),
    ("prompts sampled", "num_sampled", "{:,.0f}".format),
    ("solved", "solved_share", "{:.1%}".format),
    ("no success", "hopeless_share", "{:.1%}".format),
    ("gradient error", "error_ratio", "{:.3f}".format),
    ("effective / 1k tokens", "effective_prompts_per_kilotoken", "{:.3f}".format),
    ("mean p at the end", "mean_rate", "{:.1%}".format),
)


def result_table(policies: Sequence[Policy]) -> Table:
    """Header and a row for each policy. Figures that no policy has are omitted."""
    columns = [
        (title, form, spreads)
        for title, figure, form in _COLUMNS
        if any(spreads := [policy.over_seeds(FIGURES[figure]) for policy in policies])
    ]
    rows: Table = [("policy", *(title for title, _, _ in columns))]
    for at, policy in enumerate(policies):
        rows.append((policy.label, *(cell(spreads[at], form) for _, form, spreads in columns)))
    return rows


def band_table(policies: Sequence[Policy]) -> Table:
    """Header and a row for each class of the true p, which show where the samples go."""
    shares = [mean_shares(policy, samples_by_difficulty) for policy in policies]
    prompts = mean_shares(policies[-1], prompts_by_difficulty)
    rows: Table = [("p", "prompts", *(policy.label for policy in policies))]
    for place in range(len(DIFFICULTIES)):
        rows.append((class_name(place), f"{prompts[place]:.0%}", *(f"{share[place]:.0%}" for share in shares)))
    return rows


def mean_shares(policy: Policy, of: Callable[[Sequence[Outcome]], Any]) -> Any:
    """Values by class of p, averaged over the seeds with samples, shape (5,)."""
    with_samples = [run for run in policy.runs if num_samples(run)]
    return np.mean([of(run) for run in with_samples or policy.runs], axis=0)


def as_object(
    policies: Sequence[Policy], jobs: Sequence[SimulatedJob], remarks: Sequence[str], seeds: Sequence[int]
) -> dict[str, Any]:
    """All figures for other programs."""
    specs = {job.label: job.spec for job in jobs}
    policy_objects = []
    for policy in policies:
        spec = specs.get(policy.label)
        policy_objects.append(
            {
                "label": policy.label,
                "allocation": None if spec is None else spec.allocation.model_dump(mode="json"),
                "algorithm": None if spec is None else spec.algorithm.model_dump(mode="json"),
                "figures": {
                    name: None if (spread := policy.over_seeds(figure)) is None else _json(spread)
                    for name, figure in FIGURES.items()
                },
                "samples_by_p": _by_class(mean_shares(policy, samples_by_difficulty)),
                "prompts_by_p": _by_class(mean_shares(policy, prompts_by_difficulty)),
                "iterations": [_iteration(outcomes) for outcomes in zip(*policy.runs, strict=True)],
            }
        )
    return {"seeds": list(seeds), "remarks": list(remarks), "policies": policy_objects}


def _iteration(outcomes: Sequence[Outcome]) -> dict[str, Any]:
    """One iteration's figures, averaged over seeds."""
    rates = [outcome.mean_rate for outcome in outcomes if outcome.mean_rate is not None]
    return {
        "num_samples": fmean(float(outcome.sizes.sum()) for outcome in outcomes),
        "num_tokens": fmean(outcome.num_tokens for outcome in outcomes),
        "num_sampled": fmean(float((outcome.sizes > 0).sum()) for outcome in outcomes),
        "error": fmean(outcome.error for outcome in outcomes),
        "error_uniform": fmean(outcome.error_uniform for outcome in outcomes),
        "effective_prompts": fmean(outcome.effective_prompts for outcome in outcomes),
        "mean_rate": fmean(rates) if rates else None,
    }


def _by_class(shares: Any) -> dict[str, float]:
    return dict(zip(DIFFICULTIES, (float(share) for share in shares), strict=True))


def _json(spread: Spread) -> dict[str, Any]:
    return {"mean": spread.mean, "deviation": spread.deviation, "values": list(spread.values)}


def cell(spread: Spread | None, form: Callable[[float], str]) -> str:
    """A mean ± its standard deviation."""
    if spread is None:
        return "–"
    text = form(spread.mean)
    return text if not spread.deviation else f"{text} ± {form(spread.deviation).removesuffix('%')}"
