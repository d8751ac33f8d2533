"""Builds AdamW, and takes its steps in the same way under each of DeepSpeed's wrappers."""

from typing import Any

import torch
from torch import nn

from gvm_api.spec import LearnerSpec
from gvm_trainer.engine.sharding import whole_shape


def build_optimizer(policy: nn.Module, learner: LearnerSpec) -> torch.optim.AdamW:
    """With weight decay for matrices, but not for biases and norms."""
    trained = [parameter for parameter in policy.parameters() if parameter.requires_grad]
    matrices = [parameter for parameter in trained if len(whole_shape(parameter)) >= 2]
    vectors = [parameter for parameter in trained if len(whole_shape(parameter)) < 2]
    groups = [{"params": matrices, "weight_decay": learner.weight_decay}, {"params": vectors, "weight_decay": 0.0}]
    return torch.optim.AdamW(
        [group for group in groups if group["params"]],
        lr=learner.learning_rate,
        betas=learner.adam_betas,
        eps=learner.adam_epsilon,
        fused=True,  # otherwise a step takes up to 8 bytes per parameter for intermediate results
    )


def step_if_finite(engine: Any) -> float:
    """Apply the gradient of DeepSpeed's engine if it is finite, and return its norm before clipping."""
    if engine.zero_optimization():  # sharding optimisers skip such steps themselves
        engine.step()
        return float(engine.get_global_grad_norm())
    gradients = [parameter.grad for parameter in engine.module.parameters() if parameter.grad is not None]
    norm = nn.utils.get_total_norm(gradients)
    if norm.isfinite():
        engine.step()
    else:
        engine.module.zero_grad(set_to_none=True)
    return float(norm)
