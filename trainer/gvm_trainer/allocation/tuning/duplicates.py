"""How much two accepted responses to the same prompt have in common, measured without a second sample. Pure."""

from collections.abc import Sequence

import numpy as np

from gvm_trainer.samples import Group

_SHARED_IF_VARIED = 0.15


def duplicate_probability(groups: Sequence[Group]) -> float:
    """The chance that two accepted responses to the same prompt are the same, 0 to 1; 0 if none was accepted.

    It is π(response)/p on average over accepted responses. p is the prompt's estimate together with its new results.
    """
    same, accepted = 0.0, 0.0
    for group in groups:
        before = 0.5 if np.isnan(group.accept_rate) else group.accept_rate
        for rollout in group.rollouts:
            if rollout.is_accepted:
                same += float(np.exp(rollout.logprobs.sum(dtype=np.float64)))
                accepted += (2.0 * before + group.num_accepted) / (2.0 + group.num_judged)
    return min(same / accepted, 1.0) if accepted and np.isfinite(same) else 0.0


def common_share(p_duplicate: float) -> float:
    """The share of what an accepted response teaches that another one to its prompt teaches too, if `p_duplicate` is
    the probability that they are the same.
    """
    return _SHARED_IF_VARIED + (1.0 - _SHARED_IF_VARIED) * p_duplicate
