"""Decides how many stored responses are worth training on again, if the job leaves that open. Pure.

A stored response stands in for a new accepted one, and costs only its training. It is as good as a new one if that
would be the same response anyway, and worth little if a prompt's accepted responses all differ: the model then mostly
learns the accidents of this one a second time. The decision reads only the iteration's own samples, so it has no state.
"""

from collections.abc import Sequence

import numpy as np

from gvm_api.cost import Prices
from gvm_api.iteration import Decision
from gvm_tasks.datatypes.samples import Group
from gvm_trainer.method.tuning.duplicates import common_share, duplicate_probability
from gvm_trainer.records.work import sampling_work

_WORTHWHILE = 1.02


def replay_size(
    groups: Sequence[Group], *, most: int, stored_tokens: float, trained_tokens: int, prices: Prices
) -> Decision:
    """The number of stored responses with which the iteration learns most per cost.

    If A prompts have a new accepted response, n stored ones are worth as much as A·u·ln(1 + n/A) further such prompts,
    where u is the worth of the first.

    Args:
        groups: the iteration's prompts with their judged rollouts.
        most: the largest number to consider.
        stored_tokens: tokens that a stored response and its prompt add to an update, on average.
        trained_tokens: tokens that the updates compute for the new samples.
    """
    num_new = max(sum(group.num_accepted > 0 for group in groups), 1)
    sampling = sampling_work(groups, prices.sharing)
    whole_prompts = sum(len(group.prompt.token_ids) for group in groups if group.rollouts)
    prefilled = whole_prompts if prices.sharing is None else sampling.prefilled
    cost = prices.of(generated=sampling.generated, prefilled=prefilled, trained=trained_tokens)
    p_duplicate = duplicate_probability(groups)
    worth = common_share(p_duplicate)
    relative_cost = prices.trained * stored_tokens * num_new / max(cost, 1.0)
    ratios = np.arange(most + 1) / num_new
    savings = (1.0 + worth * np.log1p(ratios)) / (1.0 + relative_cost * ratios)
    size = int(savings.argmax()) if savings.max() >= _WORTHWHILE else 0
    return Decision(
        value=size,
        reason=f"training again on earlier correct responses is {'' if size else 'not '}worth its cost",
        measured={
            "alike": p_duplicate,
            "relative_worth": worth,
            "relative_cost": relative_cost,
            "expected_saving": float(savings[size]),
        },
    )
