"""Decides how many samples a prompt gets where one would do. Pure.

`choose_width` weighs the cost. A second sample of a prompt is cheaper, but teaches less than the first of another
prompt, because a prompt's accepted responses have part of their gradient in common. The width with the most squared
signal per noise and total cost wins. That is 1 unless prompts, apart from a common template, are long in comparison
with responses.

`baseline_width` adds what a fitted baseline gains from a prompt's other responses.
"""

from dataclasses import replace
from math import comb

import numpy as np

from gvm_api.iteration import Decision
from gvm_api.selection import selected_width
from gvm_api.spec import JobSpec
from gvm_api.spec.policies import GROUP, EstimatorKind
from gvm_trainer.method.tuning.cost_model import STRENGTH, CostModel, FloatArray
from gvm_trainer.method.tuning.duplicates import common_share

_WIDTHS = {2: "two", 4: "four", 8: "eight"}
"""Spelled out, because the terminal hides messages that differ only in digits."""
_WORTHWHILE = 1.1
"""Smallest saving that counts. Prompts also differ in what they teach, which the calculation ignores."""
_FEWEST_PROMPTS = 8
"""Minimum number of prompts per update. With fewer, an update would often have no accepted response."""
_MOSTLY_ALIKE = 0.5
"""With a smaller chance that two accepted responses are the same, they count as varied."""
_LEVELS_DIFFER = 0.1
"""The `Levels.prompt_share` from which the level of the rewards counts as depending on the prompt."""


def choose_width(model: CostModel, spec: JobSpec, *, p_duplicate: float) -> Decision:
    """The width with which the iteration learns most per cost.

    Args:
        model: the cost model of typical sampled prompts, at width 1.
        p_duplicate: the chance that two accepted responses to a prompt are the same.
    """
    max_width = min(
        spec.allocation.max_samples, model.num_samples / spec.algorithm.updates_per_iteration / _FEWEST_PROMPTS
    )
    if not (widths := [candidate for candidate in _WIDTHS if candidate <= max_width]):
        return Decision(value=1, reason="maxSamples or the size of an update leaves no room for groups")
    saving, width = max((_saving(model, candidate, p_duplicate), candidate) for candidate in widths)
    if saving < _WORTHWHILE:
        saving, width, reason = 1.0, 1, "one sample each of more prompts is the better use of the budget"
    else:
        reason = f"prompts are long, so it is cheaper to draw {_WIDTHS[width]} samples of each"
    return Decision(value=width, reason=reason, measured={"alike": p_duplicate, "expected_saving": saving})


def baseline_width(
    spec: JobSpec,
    *,
    earlier: int = 1,
    by_cost: Decision | None = None,
    p_duplicate: float | None = None,
    prompt_share: float = 0.0,
) -> Decision:
    """The width of gvm_auto with a fitted baseline: pairs, or more if there is a reason.

    Pairs learn as much per cost as single samples, and show how much a prompt's responses say about each other. The
    width never falls, because responses become alike as a model learns, whatever their task is.

    Args:
        spec: the job, whose maxSamples and size of an update are the limits.
        earlier: the width so far.
        by_cost: the result of `choose_width`, if there have been samples.
        p_duplicate: as there. None until enough responses have been accepted.
        prompt_share: the largest `Levels.prompt_share` of any source.
    """
    algorithm, allocation = spec.algorithm, spec.allocation
    wanted = {2: "a second sample of a prompt improves the baseline of the first, and shares its prefill"}
    if earlier > 2:
        wanted[earlier] = "earlier iterations have shown that larger groups suit this task"
    if by_cost is not None and int(by_cost.value or 1) > 2:
        wanted[int(by_cost.value or 1)] = by_cost.reason
    if p_duplicate is not None and p_duplicate < _MOSTLY_ALIKE:
        wanted[GROUP] = "correct responses vary, so each further sample of a prompt teaches something new"
    if prompt_share > _LEVELS_DIFFER:
        wanted[GROUP] = "the level of the rewards differs between prompts, so samples are compared within groups"
    per_update = allocation.samples_per_prompt * algorithm.prompts_per_iteration / algorithm.updates_per_iteration
    width, most = max(wanted), min(allocation.max_samples, max(int(round(per_update, 6)), 1))
    reason = wanted[width] if width <= most else "maxSamples or the size of an update leaves no room for larger groups"
    if (least := selected_width("baseline", allocation.samples_per_prompt, allocation)) > min(width, most):
        width, most, reason = least, least, "minSamples or samplesPerPrompt asks for groups of this size"
    return Decision(
        value=min(width, most), reason=reason, measured={"alike": p_duplicate, "prompt_share": prompt_share}
    )


def _saving(model: CostModel, width: int, p_duplicate: float) -> float:
    grouped, single = (
        information(model.rates, size, common_share(p_duplicate), model.estimator) for size in (width, 1)
    )
    # Groups give hard prompts more weight, which can look like a gain. The choice of prompts has that gain already.
    return min(grouped / single, 1.0) * model.cost / replace(model, width=width).cost


def information(rates: FloatArray, width: int, common: float, estimator: EstimatorKind) -> float:
    """Squared signal per noise and sample, if each prompt gets `width` samples.

    The mean of k ≥ 1 accepted responses has the signal q and the noise q² + σ²/k, in units of ‖δ‖². RAFT takes that
    mean, and a fitted baseline k times it. The noise that the baseline itself removes is left out.

    Args:
        rates: predictions between 0 and 1, around which the true rates vary, shape (m,).
        common: the share of an accepted response's squared gradient that is the prompt's mean q², and not σ².
    """
    a, b = STRENGTH * rates, STRENGTH * (1.0 - rates)

    def mean(p_power: int, q_power: int) -> float:
        """E p^p_power·q^q_power over all prompts."""
        factors = [a + step for step in range(p_power)] + [b + step for step in range(q_power)]
        return float((np.prod(factors, axis=0) / np.prod(STRENGTH + np.arange(p_power + q_power))).mean())

    variance = mean(1, 2) / mean(1, 0) * (1.0 / common - 1.0)
    signal = noise = 0.0
    for k in range(1, width + 1):
        weight = 1 if estimator == "raft" else k
        signal += comb(width, k) * weight * mean(k, width - k + 1)
        noise += comb(width, k) * weight**2 * (mean(k, width - k + 2) + mean(k, width - k) * variance / k)
    return signal**2 / noise / width
