"""What an iteration's responses cost, for `thinning`. Pure."""

from collections.abc import Container, Sequence

import numpy as np

from gvm_api.cost import Prices
from gvm_tasks.datatypes.samples import Group, TrainingKey
from gvm_trainer.losses.prefixes import expected_shared
from gvm_trainer.method.baselines.thinning import Floats
from gvm_trainer.method.prompt_work import PromptWork


def response_costs(groups: Sequence[Group], keys: Container[TrainingKey], prices: Prices) -> tuple[Floats, float]:
    """What training on each of these responses costs, with an equal share of its prompt, and what sampling has cost.

    Every group has rollouts.
    """
    prompts, sizes = [group.prompt.token_ids for group in groups], np.array([len(group.rollouts) for group in groups])
    shared = 0 if prices.sharing is None else expected_shared(prompts, num_drawn=len(prompts))
    work = PromptWork.of(list(map(len, prompts)), prices.sharing, shared)
    trained = [
        of_prompt + len(rollout.token_ids)
        for group, of_prompt in zip(groups, work.trained(sizes) / sizes, strict=True)
        for rollout in group.rollouts
        if rollout.key in keys
    ]
    generated = sum(rollout.num_generated for group in groups for rollout in group.rollouts)
    sampling = prices.of(generated=generated, prefilled=float(work.prefilled(sizes).sum()))
    return prices.trained * np.array(trained), sampling
