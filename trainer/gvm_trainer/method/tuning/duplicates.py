"""How much two accepted responses to the same prompt have in common, measured without a second sample. Pure."""

from collections.abc import Sequence

import numpy as np

from gvm_tasks.datatypes.samples import Group

_SHARED_IF_VARIED = 0.15


def duplicate_probability(groups: Sequence[Group]) -> float:
    """The chance that two accepted responses to the same prompt are the same, 0 to 1; 0 if none was accepted.

    It is π(response)/p on average over accepted responses. p is the prompt's estimate together with its new results.

    Example: if a prompt is solved half of the time, and an accepted response has the probability 0.4, then 4 of 5
    accepted responses are that one.
    """
    total_probability, total_rate = 0.0, 0.0
    for group in groups:
        prior_rate = 0.5 if np.isnan(group.accept_rate) else group.accept_rate
        better = group.better_rollouts
        for rollout in better:
            total_probability += float(np.exp(rollout.logprobs.sum(dtype=np.float64)))
            total_rate += (2.0 * prior_rate + len(better)) / (2.0 + group.num_judged)
    return min(total_probability / total_rate, 1.0) if total_rate and np.isfinite(total_probability) else 0.0


def common_share(p_duplicate: float) -> float:
    """The fraction of an accepted response's learning signal that another response to the same prompt shares, given
    the probability `p_duplicate` that the two are identical.
    """
    return _SHARED_IF_VARIED + (1.0 - _SHARED_IF_VARIED) * p_duplicate
