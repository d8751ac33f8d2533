"""Which models have linear attention, and what it costs to train them without its kernels."""

from collections.abc import Mapping
from typing import Any

from gvm_api.errors import SpecProblem

KERNELS = "fla"
"""The module of the package fla-core, which transformers uses if it can import it."""
_COST = (
    "its reference code keeps over three times the memory of an ordinary layer, and its time grows with the square of "
    "the length: an update on 8,000 tokens per sequence takes about seven times as long"
)
"""For Qwen3.5-4B on an H100, by the counts of `gvm plan`."""


def has_linear_attention(config: Mapping[str, Any]) -> bool:
    """Whether a config.json describes layers with a gated delta rule, as in Qwen3.5."""
    text = config.get("text_config") or config
    return "linear_num_key_heads" in text or str(config.get("model_type")).startswith(("qwen3_5", "qwen3_next"))


def missing_kernels_warning(cause: str = "is not installed") -> SpecProblem:
    """The warning for a learner on GPUs that cannot import the kernels."""
    return SpecProblem(
        "spec.model.path",
        f"this model has linear attention, and the package fla-core {cause}, so transformers does without its kernels; "
        f"{_COST}",
        "use the CUDA image, run gvm setup --device cuda, or pip install fla-core",
    )
