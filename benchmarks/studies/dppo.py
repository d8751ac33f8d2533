"""DPPO's probability mask (binary TV, arXiv 2602.04879) as a job's own loss, with verl's settings."""

import torch
from torch import Tensor

_MOST_MOVED, _MOST_RATIO = 0.2, 20.0


def loss(logprobs: Tensor, rollout_logprobs: Tensor, advantages: Tensor) -> Tensor:
    """The importance-weighted gradient, without tokens whose probability has moved too far along their advantage."""
    with torch.no_grad():
        moved = (logprobs.exp() - rollout_logprobs.exp()) * advantages.sign()
        weights = (logprobs - rollout_logprobs).exp().clamp(max=_MOST_RATIO) * (moved <= _MOST_MOVED)
    return -weights * advantages * logprobs
