"""The places where the learner changes DeepSpeed's behaviour, because no setting does."""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import deepspeed
import torch
from deepspeed.runtime.zero.config import ZERO_OPTIMIZATION

from gvm_api.spec import LearnerSpec


def patch_deepspeed(device: torch.device) -> None:
    """Call this before the first engine is created."""
    # Otherwise DeepSpeed compiles collectives for inference on CPUs, which takes a minute and 2 GB.
    deepspeed.ops.__compatible_ops__ = {}
    if device.type == "cuda":
        # DeepSpeed would ask NVML, which refuses on a MIG slice, and it cannot read UUIDs in CUDA_VISIBLE_DEVICES.
        deepspeed.get_accelerator().available_memory = lambda index=None: torch.cuda.mem_get_info(index)[0]


@contextmanager
def choosing_optimizer(learner: LearnerSpec, config: dict[str, Any]) -> Iterator[None]:
    """The context for `deepspeed.initialize`, which gives `reduceOncePerUpdate` the optimiser of ZeRO 1 and 2.

    For stage 1 in bfloat16, DeepSpeed chooses that optimiser only if it is offloaded. The one that it takes otherwise
    starts with an extra step, and cannot leave the GPU for colocated servers.
    """
    engine = deepspeed.DeepSpeedEngine
    original = engine._do_optimizer_sanity_check
    if learner.reduce_once_per_update and config["zero_optimization"]["stage"] == 1:
        engine._do_optimizer_sanity_check = lambda *_: ZERO_OPTIMIZATION
    try:
        yield
    finally:
        engine._do_optimizer_sanity_check = original
