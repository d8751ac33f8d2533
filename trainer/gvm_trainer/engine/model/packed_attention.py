"""Attention for sequences that lie one after the other in a single row, registered with transformers by name.

On GPUs, torch's flash attention handles all sequences in one call. Otherwise sequences of the same length share a call,
so nothing is padded and there is no mask of the whole row.

Shapes: N tokens of all sequences, H heads, h heads of keys and values, d their width.
"""

from collections.abc import Sequence
from itertools import groupby
from typing import Any

import torch
from torch import Tensor, nn
from torch.nn.attention.varlen import varlen_attn
from transformers import AttentionInterface, PreTrainedModel

_NAME = "gvm_packed"

_LAYER_TYPES = {"full_attention", "sliding_attention"}
_WITHOUT_ARGUMENTS = {"nemotron"}
"""Architectures whose layers do not pass on the arguments of flash attention, although they say so."""


def use_packed_attention(model: PreTrainedModel) -> bool:
    """Make a model use `packed_attention` if its architecture allows that. Returns whether it does.

    It must pass on the arguments of flash attention, and mix tokens only in its attention (state-space layers and
    convolutions do not).
    """
    config: Any = model.config.get_text_config()
    hands_on = model._supports_attention_backend and model._supports_flash_attn and model._supports_sdpa
    if not hands_on or config.model_type in _WITHOUT_ARGUMENTS:
        return False
    if getattr(model, "_is_stateful", False) or not _LAYER_TYPES.issuperset(getattr(config, "layer_types", None) or ()):
        return False
    AttentionInterface.register(_NAME, packed_attention)
    model.set_attn_implementation(_NAME)
    if "vision_config" in model.config.sub_configs:  # an encoder's attention is not causal
        model.set_attn_implementation({"vision_config": "sdpa"})
    return True


def packed_attention(
    module: nn.Module,  # noqa: ARG001 (passed by transformers)
    query: Tensor,
    key: Tensor,
    value: Tensor,
    attention_mask: None,  # noqa: ARG001 (transformers creates none for unknown names)
    *,
    cu_seq_lens_q: Tensor,
    max_length_q: int,
    scaling: float | None = None,
    dropout: float = 0.0,
    sliding_window: int | None = None,
    softcap: float | None = None,
    **_others: Any,
) -> tuple[Tensor, None]:
    """Causal attention, [1, N, H, d].

    Args:
        module: the layer.
        query: [1, H, N, d].
        key: [1, h, N, d].
        value: [1, h, N, d].
        attention_mask: None.
        cu_seq_lens_q: [B+1] int32, where each sequence begins, and where the last one ends.
        max_length_q: length of the longest sequence.
        scaling: factor of the products; 1/√d by default.
        dropout: share of the attention weights to drop.
        sliding_window: number of tokens that a token attends to, including itself; all by default.
        softcap: bound of the products, applied with tanh.
    """
    window = sliding_window if sliding_window is not None and sliding_window < max_length_q else None
    if softcap is None and dropout == 0.0 and _has_flash_attention(query, value):
        q, k, v = (x[0].transpose(0, 1) for x in (query, key, value))
        return flash_attention(q, k, v, cu_seq_lens_q, max_length_q, scaling, window)[None], None
    runs = [(length, len(list(same))) for length, same in groupby(cu_seq_lens_q.diff().tolist())]
    batches = zip(*(_by_length(x[0], runs) for x in (query, key, value)), strict=True)
    outputs = [_attention(q, k, v, window, scaling, dropout, softcap) for q, k, v in batches]
    return torch.cat([output.transpose(1, 2).flatten(0, 1) for output in outputs])[None], None


def flash_attention(
    query: Tensor,
    key: Tensor,
    value: Tensor,
    boundaries: Tensor,
    longest: int,
    scaling: float | None,
    window: int | None,
) -> Tensor:
    """The same for a query [N, H, d] and keys and values [N, h, d], in one call. Returns [N, H, d]."""
    reach = (-1 if window is None else window - 1, 0)
    output = varlen_attn(
        query, key, value, boundaries, boundaries, longest, longest, scale=scaling, window_size=reach, enable_gqa=True
    )
    assert isinstance(output, Tensor), "it returns a tuple only on request"
    return output


def _has_flash_attention(query: Tensor, value: Tensor) -> bool:
    """Whether torch's kernels support it: half precision on Ampere or later, and heads of one width up to 256."""
    return (
        query.is_cuda
        and query.dtype in (torch.bfloat16, torch.float16)
        and query.shape[-1] == value.shape[-1] <= 256
        and torch.cuda.get_device_capability(query.device) >= (8, 0)
    )


def _by_length(row: Tensor, runs: Sequence[tuple[int, int]]) -> list[Tensor]:
    """Split [H, N, d] into a batch [count, H, length, d] for each run of sequences of the same length."""
    parts = torch.split(row, [length * count for length, count in runs], dim=1)
    return [
        p.reshape(len(p), count, length, -1).transpose(0, 1) for p, (length, count) in zip(parts, runs, strict=True)
    ]


def _attention(
    q: Tensor, k: Tensor, v: Tensor, window: int | None, scaling: float | None, dropout: float, softcap: float | None
) -> Tensor:
    """[count, H, length, d]."""
    attend, length = nn.functional.scaled_dot_product_attention, q.shape[2]
    # On GPUs only flash attention takes fewer heads of keys. Without it torch would keep all length² products.
    if softcap is not None or q.is_cuda:
        k, v = (x.repeat_interleave(q.shape[1] // x.shape[1], dim=1) for x in (k, v))
    is_grouped = k.shape[1] < q.shape[1]
    if softcap is None and (window is None or length <= window):
        return attend(q, k, v, is_causal=True, dropout_p=dropout, scale=scaling, enable_gqa=is_grouped)
    seen = q.new_ones(length, length, dtype=torch.bool).tril().triu(1 - (window or length))
    if softcap is None:
        return attend(q, k, v, attn_mask=seen, dropout_p=dropout, scale=scaling, enable_gqa=is_grouped)
    # Explicitly, because only FlexAttention has such a bound, and it needs a compiler. These models have no dropout.
    products = q @ k.mT * (q.shape[3] ** -0.5 if scaling is None else scaling)
    bounded = (torch.tanh(products / softcap) * softcap).masked_fill(~seen, -torch.inf)
    return bounded.softmax(dim=-1, dtype=torch.promote_types(q.dtype, torch.float32)).to(q.dtype) @ v
