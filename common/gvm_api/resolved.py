"""The effective settings that depend on the device. Those that depend only on the job are properties of `JobSpec`."""

from typing import Literal

from gvm_api.spec import LearnerSpec, ModelSpec
from gvm_api.spec.roles import RolloutSpec

Dtype = Literal["float32", "bfloat16"]

CPU_BLOCK_SIZE = 32
"""Tokens per block of a CPU server's prefix cache, which shares only whole blocks. It is the smallest size that vLLM
supports there; with vLLM's default of 128, the samples of a short prompt would never share a prefill."""
GPU_BLOCK_SIZE = 16
"""The same on a GPU, where it is vLLM's default."""


def cache_block_size(rollout: RolloutSpec) -> int:
    """Tokens per block of the servers' prefix cache. 0 if it is switched off."""
    args = {name.replace("_", "-"): str(value).lower() for name, value in rollout.engine_args.items()}
    if args.get("enable-prefix-caching") == "false" or args.get("no-enable-prefix-caching") == "true":
        return 0
    if args.get("block-size", "").isdecimal():
        return max(int(args["block-size"]), 1)
    return GPU_BLOCK_SIZE if rollout.resources.num_gpus else CPU_BLOCK_SIZE


def dtype(model: ModelSpec, *, on_gpu: bool) -> Dtype:
    """`model.dtype` with auto resolved."""
    if model.dtype != "auto":
        return model.dtype
    return "bfloat16" if on_gpu else "float32"


def value_bytes(model: ModelSpec, *, on_gpu: bool) -> int:
    """Bytes of one weight or activation."""
    return 2 if dtype(model, on_gpu=on_gpu) == "bfloat16" else 4


def zero_stage(learner: LearnerSpec, *, is_bfloat16: bool) -> int:
    """The ZeRO stage that DeepSpeed gets. Only stages 0 and 1 keep whole gradients until the end of an update.

    In bfloat16, stage 0 would accumulate them in bfloat16, and stage 1 is only used on request, for its memory.
    """
    if learner.reduce_once_per_update and learner.zero_stage < 3 and learner.replicas * learner.processes_per_node > 1:
        return 1
    return max(2, learner.zero_stage) if is_bfloat16 else learner.zero_stage
