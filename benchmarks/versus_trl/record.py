"""The published runs of TRL on the pretrained model, and how the study's designs compare with them."""

from collections.abc import Sequence
from dataclasses import replace
from typing import Any

import numpy as np
from benchmarks.convergence import tables
from benchmarks.convergence.published import RECORDS
from benchmarks.convergence.results import Curve, Result, Results

RECORD = RECORDS / "versus-trl.json"
STUDY, DESIGN = "pretrained", "grpo-8"
"""TRL trains with this design's job."""
_OURS = ("gvm", "gvm-weighted", DESIGN)

Run = dict[str, Any]
"""The `seed`, the `seconds` of each iteration, the generated `tokens`, and the final `accuracy` and `greedy`."""


def beside_trl(runs: Sequence[Run], results: Results, seeds: Sequence[int]) -> Results:
    """TRL's runs and ours with the same seeds. `results` has the study's `seeds`."""
    places = [seeds.index(run["seed"]) for run in runs]
    ours = {name: replace(results[name], curves=[results[name].curves[at] for at in places]) for name in _OURS}
    curves = [_curve(run, like) for run, like in zip(runs, ours[DESIGN].curves, strict=True)]
    return {"TRL": Result(ours[DESIGN].learning_rate, curves), **ours}


def trl_tables(results: Results) -> str:
    """What each side of `beside_trl` spent and reached, and our savings."""
    return f"{tables.cost_table(results)}\n\n{tables.saving_table(results, [(name, 'TRL') for name in _OURS])}"


def _curve(run: Run, like: Curve) -> Curve:
    """From the initial model, which both sides share, to the end."""
    end = (run["accuracy"], run["tokens"], sum(run["seconds"]), like.updates[-1], np.nan, run["greedy"])
    return Curve(*np.c_[np.array(like)[:, 0], end])
