"""Decides how many prompts the model reads to predict their acceptance rates. Pure.

Reading a prompt costs a forward pass, and a colocated learner also has to be woken for it. That only pays if it leads
to better samples. So prompt selection is simulated for several fractions of prompts read, with rates that vary as much
as reading has explained so far.
"""

from dataclasses import dataclass

import numpy as np

from gvm_trainer.allocation.saved_arrays import FloatArray
from gvm_trainer.method.predictor.correction import Evidence
from gvm_trainer.method.tuning.cost_model import CostModel

STRIDES = (8, 4, 2, 1)
"""Candidate strides: embed every nth prompt."""

EXPLORATION = 0.02
"""Fraction of an iteration's cost spent on reading sampled prompts, while it is unclear whether reading pays."""
LEAST_EXPLORATION = 0.005
"""The fraction spent once reading is known not to pay, in case that changes."""

_AT_BEST = 0.35
"""Share of a result's variance that hidden states explain if they predict as well as on any task so far."""
_GAIN_EXPONENT = 0.5
"""Power to which a calculated gain is raised, because training realises only part of it."""
_WORTHWHILE = 1.01
_FEWEST_TRIAL_READS = 32
"""The first batch sets the scale of the features, so it must not be small."""
_NUM_PROMPTS, _NUM_DRAWS = 256, 32
_ENOUGH, _ENOUGH_ITERATIONS = 500.0, 4.0
"""Number of recent results, or iterations' worth of them, before which a predictor may just not have learned yet."""


@dataclass(frozen=True, kw_only=True, slots=True)
class Reading:
    """What is read in an iteration."""

    stride: int = 0
    """Every nth prompt is read before prompts are selected. 0 means that none is read."""
    trial_budget: float = 0.0
    """What the iteration adds to the budget for reading prompts that have been chosen, to learn from their results."""
    saving: float = 1.0
    """How many times more an iteration is expected to learn per cost than without reading."""
    reason: str


def choose_reading(model: CostModel, evidence: Evidence) -> Reading:
    """Read if that pays at the low end of what has been measured, and keep measuring if it could ever pay."""
    stride, saving = best_stride(model, evidence.explained(errors=-1.0) or 0.0)
    if stride:
        return Reading(stride=stride, saving=saving, reason="reading a prompt says enough about its difficulty")
    if not best_stride(model, _AT_BEST)[0]:
        return Reading(reason="reading prompts to predict their difficulty would cost more than it could save")
    # Results are forgotten, so small iterations never have many.
    is_early = evidence.num_prompts < min(_ENOUGH, _ENOUGH_ITERATIONS * model.num_samples / model.group_size)
    if is_early or best_stride(model, evidence.explained(errors=2.0) or 0.0)[0]:
        return Reading(
            trial_budget=EXPLORATION * model.cost,
            reason="trying whether the model can tell hard prompts by reading them",
        )
    return Reading(
        trial_budget=LEAST_EXPLORATION * model.cost, reason="reading a prompt says too little about its difficulty"
    )


def trial_reads(costs: FloatArray, budget: float) -> tuple[int, float]:
    """How many prompts the budget pays for, once that is enough for a batch, and what is left of it.

    Args:
        costs: cumulative cost of reading no prompt, the first, the first two, and so on.
        budget: the available budget. Any excess over the cost of reading all prompts is dropped.
    """
    budget = min(budget, float(costs[-1]))
    num = int(np.searchsorted(costs, budget, side="right")) - 1
    return (0, budget) if num < min(_FEWEST_TRIAL_READS, costs.size - 1) else (num, budget - float(costs[num]))


def best_stride(model: CostModel, explained: float) -> tuple[int, float]:
    """The best of `STRIDES` and its saving if reading explains this share of a result's variance, or else (0, 1)."""
    if explained < 1e-3:
        return 0, 1.0
    m = model.rates.size
    subset = np.linspace(0, m - 1, _NUM_PROMPTS).round().astype(int)
    prior_rates, strength = np.clip(model.rates[subset, None], 0.01, 0.99), 1.0 / min(explained, 0.9) - 1.0
    rates = np.random.default_rng(0).beta(
        strength * prior_rates, strength * (1.0 - prior_rates), (subset.size, _NUM_DRAWS)
    )
    benefit, cost = model.benefit(rates), model.of_prompts(subset[:, None]).sample_cost(rates)
    # An unread prompt is chosen by the mean of what reading it could have shown.
    benefit, cost = (np.concatenate([drawn.ravel(), drawn.mean(axis=1)]) for drawn in (benefit, cost))
    chosen = min(model.num_samples / model.group_size / m, 1.0)

    def benefit_and_cost(share_read: float) -> tuple[float, float]:
        """The means for a sample of the prompts that the job's policy would choose."""
        shares = np.repeat([share_read / rates.size, (1.0 - share_read) / subset.size], (rates.size, subset.size))
        taken = model.selection.sampled_shares(benefit, shares, chosen=chosen)
        return float(np.average(benefit, weights=taken)), float(np.average(cost, weights=taken))

    without_reading = benefit_and_cost(0.0)
    savings = {}
    for stride in STRIDES:
        with_reading = benefit_and_cost(1.0 / stride)
        reading = model.prices.prefilled * float(model.prompt_tokens.sum()) / stride + model.prices.hand_over
        gain = (with_reading[0] / with_reading[1] * without_reading[1] / without_reading[0]) ** _GAIN_EXPONENT
        savings[stride] = gain / (1.0 + reading / (model.num_samples * with_reading[1]))
    stride = max(savings, key=lambda candidate: savings[candidate])
    return (stride, savings[stride]) if savings[stride] >= _WORTHWHILE else (0, 1.0)
