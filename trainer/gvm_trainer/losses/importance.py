"""Truncated importance weights, because servers and learner compute slightly different probabilities.

    w_t = min(π_learner(y_t)/π_server(y_t), cap), detached; it is multiplied with a token's term

Servers and learner use different kernels and often different number formats. Responses are therefore samples from
π_server, and an update that treats them as the learner's own is off-policy without noticing it. Which of the learner's
probabilities is used depends on the loss:

    losses with a ratio   π_old's. The ratio leads from π_old to π, and w from the server to π_old. If π_old is the
                          server's own (algorithm.oldLogprobs: rollout), w is 1: the ratio π/π_server already
                          contains the difference, limited by its clip on the side of the advantage, and it must not
                          count twice.
    losses without (RAFT) also π_old's if the learner has scored it, because the likelihood's mean is over what
                          π_old accepts. Otherwise those of the pass itself, which are π_old's in an iteration's
                          first update, and later differ by the updates in between.

The cap limits the variance but causes a bias. So does weighting token by token: only the product over the whole
response would be exact, with a variance that grows with its length. Weights are near 1 unless something is wrong, which
the parity check would detect. With algorithm.maxStaleness they also contain the updates that the
servers lack. All log-probabilities are at rollout.temperature. The KL term is not weighted.

Sources: F. Yao et al., Your Efficient RL Framework Secretly Brings You Off-Policy RL Training (2025); truncation,
E. Ionides (2008). TRL calls the cap vllm_importance_sampling_cap, verl rollout_is_threshold.
"""

from typing import NamedTuple

from torch import Tensor

from gvm_trainer.losses.terms import bounded_log_ratio


class ImportanceWeights(NamedTuple):
    """w [R] without gradient, and whether it was limited by the cap [R]."""

    values: Tensor
    truncated: Tensor


def importance_weights(learner_logprobs: Tensor, rollout_logprobs: Tensor, cap: float) -> ImportanceWeights:
    """The weights of tokens from their log-probabilities, both [R]."""
    ratio = bounded_log_ratio(learner_logprobs.detach(), rollout_logprobs).exp()
    return ImportanceWeights(ratio.clamp(max=cap), ratio > cap)
