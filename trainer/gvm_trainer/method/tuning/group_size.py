"""Decides the group size where one sample per prompt would do. Pure.

`cheapest_group_size` weighs the cost. A second sample of a prompt is cheaper, but teaches less than the first of
another prompt, because a prompt's accepted responses have part of their gradient in common. The size with the most
squared signal per noise and total cost wins. That is 1 unless prompts, apart from a common template, are long in
comparison with responses. For example, if a sample in a pair costs 60 % of a single one and has 75 % of its
`information`, pairs learn 0.75/0.6 = 1.25 times as much per cost.

`baseline_group_size` adds what a fitted baseline gains from a prompt's other responses.
"""

from dataclasses import replace
from math import comb

import numpy as np

from gvm_api.iteration import Decision
from gvm_api.selection import selected_group_size
from gvm_api.spec import JobSpec
from gvm_api.spec.policies import GROUP, EstimatorKind
from gvm_trainer.allocation.saved_arrays import FloatArray
from gvm_trainer.method.tuning.cost_model import STRENGTH, CostModel
from gvm_trainer.method.tuning.duplicates import common_share

_SIZES = (2, 4, 8)
_WORTHWHILE = 1.1
"""Smallest saving that counts. Prompts also differ in what they teach, which the calculation ignores."""
_FEWEST_PROMPTS = 8
"""Minimum number of prompts per update. With fewer, an update would often have no accepted response."""
_MOSTLY_ALIKE = 0.5
"""With a smaller chance that two accepted responses are the same, they count as varied."""
_LEVELS_DIFFER = 0.1
"""The `Levels.prompt_share` from which the level of the rewards counts as depending on the prompt."""


def cheapest_group_size(model: CostModel, spec: JobSpec, *, p_duplicate: float) -> Decision:
    """The group size with which the iteration learns most per cost.

    Args:
        model: the cost model of typical sampled prompts, at group size 1.
        p_duplicate: the chance that two accepted responses to a prompt are the same.
    """
    largest = min(
        spec.allocation.max_samples, model.num_samples / spec.algorithm.updates_per_iteration / _FEWEST_PROMPTS
    )
    if not (sizes := [candidate for candidate in _SIZES if candidate <= largest]):
        return Decision(value=1, reason="maxSamples or the size of an update leaves no room for groups")
    saving, group_size = max((_saving(model, candidate, p_duplicate), candidate) for candidate in sizes)
    if saving < _WORTHWHILE:
        saving, group_size, reason = 1.0, 1, "one sample each of more prompts is the better use of the budget"
    else:
        reason = f"prompts are long, so it is cheaper to draw {group_size} samples of each"
    return Decision(value=group_size, reason=reason, measured={"alike": p_duplicate, "expected_saving": saving})


def baseline_group_size(
    spec: JobSpec,
    *,
    earlier: int = 1,
    by_cost: Decision | None = None,
    p_duplicate: float | None = None,
    prompt_share: float = 0.0,
) -> Decision:
    """The group size of gvm_auto with a fitted baseline: pairs, or more if there is a reason.

    Pairs learn as much per cost as single samples, and show how much a prompt's responses say about each other. The
    size never falls, because responses become alike as a model learns, whatever their task is.

    Args:
        earlier: the group size so far.
        by_cost: the result of `cheapest_group_size`, if there have been samples.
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
    group_size, most = max(wanted), min(allocation.max_samples, max(int(round(per_update, 6)), 1))
    reason = wanted[group_size]
    if group_size > most:
        reason = "maxSamples or the size of an update leaves no room for larger groups"
    if (least := selected_group_size("baseline", allocation.samples_per_prompt, allocation)) > min(group_size, most):
        group_size, most, reason = least, least, "minSamples or samplesPerPrompt asks for groups of this size"
    return Decision(
        value=min(group_size, most), reason=reason, measured={"alike": p_duplicate, "prompt_share": prompt_share}
    )


def _saving(model: CostModel, group_size: int, p_duplicate: float) -> float:
    grouped, single = (
        information(model.rates, each, common_share(p_duplicate), model.estimator) for each in (group_size, 1)
    )
    # Groups give hard prompts more weight, which can look like a gain. The choice of prompts has that gain already.
    return min(grouped / single, 1.0) * model.cost / replace(model, group_size=group_size).cost


def information(rates: FloatArray, group_size: int, common: float, estimator: EstimatorKind) -> float:
    """Squared signal per noise and sample, if each prompt gets `group_size` samples.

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
    for k in range(1, group_size + 1):
        weight = 1 if estimator == "raft" else k
        signal += comb(group_size, k) * weight * mean(k, group_size - k + 1)
        noise += (
            comb(group_size, k) * weight**2 * (mean(k, group_size - k + 2) + mean(k, group_size - k) * variance / k)
        )
    return signal**2 / noise / group_size
