"""DeepSpeed's configuration from the learner's spec."""

import logging
from typing import Any

from gvm_api.resolved import zero_stage
from gvm_api.spec import LearnerSpec

logger = logging.getLogger(__name__)

_REDUCE_BUCKET_ELEMENTS = 200_000_000
"""Number of gradients reduced together. They take 0.8 GB in float32, and 0.4 GB more in bfloat16. DeepSpeed's default
takes 3 GB."""


def deepspeed_config(learner: LearnerSpec, *, is_bfloat16: bool, num_ranks: int) -> dict[str, Any]:
    """Our configuration, with the user's `learner.deepspeed` merged into it.

    Gradient accumulation is controlled by us, because micro-batches differ in size, so DeepSpeed gets one micro-batch
    per step.
    """
    stage = zero_stage(learner, is_bfloat16=is_bfloat16)
    zero: dict[str, Any] = {"stage": stage, "reduce_bucket_size": _REDUCE_BUCKET_ELEMENTS}
    if stage == 2 and num_ranks > 1:
        # One bucket is reduced while the backward pass fills the other. Stage 3 does this by default.
        zero |= {"overlap_comm": True, "reduce_bucket_size": _REDUCE_BUCKET_ELEMENTS // 2}
    if stage == 3:
        # DeepSpeed would reduce the gradients of experts after every backward pass, also after one that only measures
        # norms, and then fail in the next update. It expects a module per expert, but transformers 5 has one for all.
        zero["leaf_module"] = {"classes": []}
    if learner.offload != "none":
        zero["offload_optimizer"] = {"device": "cpu"}
    if learner.offload == "all":
        zero["offload_param"] = {"device": "cpu"}
    config: dict[str, Any] = {
        "train_micro_batch_size_per_gpu": 1,
        "gradient_accumulation_steps": 1,
        "train_batch_size": num_ranks,
        "gradient_clipping": learner.max_grad_norm,
        "zero_optimization": zero,
        "bf16": {"enabled": is_bfloat16},
        # By default gradients would also be accumulated in bfloat16, over micro-batches and over ranks.
        "data_types": {"grad_accum_dtype": "fp32"},
        "communication_data_type": "fp32",
        # torch's AdamW does not need a compiler on the node, DeepSpeed's kernels do.
        "zero_allow_untested_optimizer": True,
        "zero_force_ds_cpu_optimizer": False,
    }
    config = _deep_merge(config, learner.deepspeed)
    if isinstance(config["bf16"], dict) and not config["bf16"].pop("check_grad_overflow", True):
        logger.warning("bf16.check_grad_overflow stays on, because the learner needs it to skip an update")
    return config


def _deep_merge(base: dict[str, Any], overlay: dict[str, Any]) -> dict[str, Any]:
    merged = {**base, **overlay}
    for key in base.keys() & overlay.keys():
        if isinstance(base[key], dict) and isinstance(overlay[key], dict):
            merged[key] = _deep_merge(base[key], overlay[key])
    return merged
