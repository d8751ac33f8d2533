"""The places where the learner changes DeepSpeed's behaviour, because no setting does."""

from contextlib import AbstractContextManager, nullcontext
from typing import Any
from unittest import mock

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


def choosing_optimizer(learner: LearnerSpec, config: dict[str, Any]) -> AbstractContextManager[object]:
    """The context for `deepspeed.initialize`, which gives `reduceOncePerUpdate` the optimiser of ZeRO 1 and 2.

    For stage 1 in bfloat16, DeepSpeed chooses that optimiser only if it is offloaded. The one that it takes otherwise
    starts with an extra step, and cannot leave the GPU for colocated servers.
    """
    if not learner.reduce_once_per_update or config["zero_optimization"]["stage"] != 1:
        return nullcontext()
    return mock.patch.object(deepspeed.DeepSpeedEngine, "_do_optimizer_sanity_check", return_value=ZERO_OPTIMIZATION)
