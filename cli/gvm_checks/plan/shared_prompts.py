"""How much the learner saves by computing a group's prompt once per micro-batch. Pure.

Follows `gvm_trainer.engine.prefix_packing`. A system prompt that different groups share saves more, and is not counted.
"""

import math

from gvm_api.spec import JobSpec
from gvm_checks.plan.model_shape import ModelShape
from gvm_checks.plan.operations import forward_operations

COPY_SIZE = 1 / 8
"""The room in a micro-batch for a token that another sequence computes, relative to a computed one."""
_LEAST_SAVING = 0.1
"""The learner does not share prefixes if that would save less of the work."""


def shared_tokens(
    spec: JobSpec,
    shape: ModelShape,
    *,
    num_new: float,
    num_replayed: float,
    group_size: float,
    lengths: tuple[int, int],
) -> int:
    """Prompt tokens of an iteration that are not computed again.

    `num_new` and `num_replayed` count the trained samples, of which each replayed one has a prompt of its own.
    `group_size` is the mean of the new ones for a prompt that has any, and `lengths` are mean prompt and response.
    """
    prompt, response = lengths
    if group_size <= 1 or not _can_share(spec, shape):
        return 0
    room = spec.learner.micro_batch_tokens - prompt - response
    per_micro_batch = 1 + max(0, room // (response + COPY_SIZE * prompt))
    num_sharing = num_new * max(0.0, 1 - math.ceil(group_size / per_micro_batch) / group_size)
    saved = num_sharing * prompt * forward_operations(shape, prompt)
    total = (num_new + num_replayed) * (prompt + response) * forward_operations(shape, prompt + response)
    return round(num_sharing * prompt) if saved >= _LEAST_SAVING * total else 0


def _can_share(spec: JobSpec, shape: ModelShape) -> bool:
    """All models must take packed sequences. On GPUs, Gemma 3's images need a mask instead."""
    models = [shape, *shape.auxiliary]
    return all(model.takes_rows and not (spec.has_images and model.details.pads_images) for model in models)
