"""A loss and an advantage of your own. Both repeat built-in ones, as a starting point."""

import numpy as np
import torch


def cispo(logprobs: torch.Tensor, old_logprobs: torch.Tensor, advantages: torch.Tensor) -> torch.Tensor:
    """CISPO (arXiv 2506.13585): the ratio is a limited weight, so no token loses its gradient."""
    ratio = (logprobs - old_logprobs).detach().exp()
    return -ratio.clamp(max=5.0) * advantages * logprobs


def centred(rewards: np.ndarray) -> np.ndarray:
    """Dr. GRPO: each reward minus the mean of its prompt."""
    return rewards - rewards.mean()
