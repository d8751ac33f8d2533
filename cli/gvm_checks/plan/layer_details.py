"""What sets a model's layers apart from packed attention with a dense MLP. Pure."""

import math
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Self

CHUNK = 64
"""Tokens that transformers' reference code for linear attention takes at a time."""
OTHER_FAMILY_FACTOR = 2
"""The guess for a layer of a known kind whose parts differ from the measured ones, relative to that kind's formula."""


def in_whole_chunks(length: int) -> int:
    """The length to which linear attention pads a sequence."""
    return CHUNK * math.ceil(length / CHUNK)


@dataclass(frozen=True, slots=True)
class LinearAttention:
    """The heads of a gated delta rule, the linear attention of Qwen3.5 and Qwen3-Next."""

    num_key_heads: int
    num_value_heads: int
    key_dim: int
    value_dim: int

    @classmethod
    def of(cls, config: Mapping[str, Any]) -> Self | None:
        """Read the configuration of a model's language part. None if it has no such layers."""
        keys = ("num_key_heads", "num_value_heads", "key_head_dim", "value_head_dim")
        sizes: list[Any] = [config.get(f"linear_{key}") for key in keys]
        return cls(*sizes) if all(sizes) else None

    @property
    def convolved_width(self) -> int:
        """Width of queries, keys and values together."""
        return 2 * self.num_key_heads * self.key_dim + self.num_value_heads * self.value_dim


@dataclass(frozen=True, kw_only=True, slots=True)
class LayerDetails:
    """The defaults describe ordinary layers."""

    linear_attention: LinearAttention | None = None
    """That of the recurrent layers. The other layers of such a model gate their attention's output."""
    num_experts: int = 0
    """Experts that a layer's router chooses from."""
    has_shared_expert: bool = False
    is_padded: bool = False
    """Whether the learner pads sequences, so that attention needs a mask."""
    pads_images: bool = False
    """Whether it does so in a job with images on GPUs, as for Gemma 3."""
    copies_output: bool = False
    """Whether flash attention's output is copied, because a partial rotary embedding has rearranged the queries."""
    keeps_products: bool = False
    """Whether attention has no fused kernel, and keeps the product of every query with every key."""
    unmeasured_factor: int = 0
    """For layers that the plan has not measured: the factor that it puts on their memory. Otherwise 0."""
    can_recompute: bool = True
    """Whether transformers has gradient checkpointing for the model."""
