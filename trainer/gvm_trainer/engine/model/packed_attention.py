"""Attention for sequences that lie one after the other in a single row, registered with transformers by name.

On GPUs, torch's flash attention handles all sequences in one call. Otherwise sequences of the same length share a call,
so nothing is padded and there is no mask of the whole row. If the row is a `PrefixTree`, its branches are the queries,
and their paths from the root are the keys.

Shapes: N tokens of all sequences, H heads, h heads of keys and values, d their width.
"""

from collections.abc import Callable, Iterable, Sequence
from functools import partial
from itertools import groupby
from typing import Any

import torch
from torch import Tensor, nn
from torch.nn.attention.varlen import varlen_attn
from transformers import AttentionInterface, PreTrainedModel

from gvm_trainer.engine.model.branches import Branches, causal_mask
from gvm_trainer.engine.model.language_part import is_other_part
from gvm_trainer.losses.prefixes import select_rows

_NAME = "gvm_packed"

_LAYER_TYPES = {"full_attention", "sliding_attention"}
_WITHOUT_ARGUMENTS = {"nemotron"}
"""Architectures whose layers do not pass on the arguments of flash attention, although they say so."""
_WITH_ARGUMENTS = {"gemma2", "gemma3", "vaultgemma"}
"""Architectures that newer releases of transformers exclude from a kernel, for what the learner does itself: soft caps
here, and the mask of Gemma 3's images in `Vision`."""
WINDOW_IN_MASK = {"phimoe", "qwen2_moe"}
"""Architectures whose layers do not pass on their sliding window, because they rely on a mask."""


def use_packed_attention(model: PreTrainedModel) -> bool:
    """Make a model use `packed_attention` if its architecture allows that. Returns whether it does.

    It must pass on the arguments of flash attention, and mix tokens only in its attention (state-space layers and
    convolutions do not).
    """
    config: Any = model.config.get_text_config()
    forwards_arguments = model._supports_attention_backend and model._supports_flash_attn and model._supports_sdpa
    forwards_arguments = forwards_arguments or model.config.model_type in _WITH_ARGUMENTS
    if not forwards_arguments or config.model_type in _WITHOUT_ARGUMENTS or _mixes_tokens_elsewhere(model):
        return False
    AttentionInterface.register(_NAME, packed_attention)
    model.set_attn_implementation(_NAME)
    if "vision_config" in model.config.sub_configs:  # an encoder's attention is not causal
        model.set_attn_implementation({"vision_config": "sdpa"})
    return True


def _mixes_tokens_elsewhere(model: PreTrainedModel) -> bool:
    """Whether the language part declares layers of another kind than attention, or convolves along the sequence.

    This needs no weights. The learner also tries the loaded model; see `forward_checks`.
    """
    layer_types = getattr(model.config.get_text_config(), "layer_types", None) or ()
    return not _LAYER_TYPES.issuperset(layer_types) or any(
        isinstance(module, nn.Conv1d) and module.kernel_size[0] > 1 and not is_other_part(model, name)
        for name, module in model.named_modules()
    )


def packed_attention(
    module: nn.Module,
    query: Tensor,
    key: Tensor,
    value: Tensor,
    attention_mask: None,  # noqa: ARG001 (transformers creates none for unknown names)
    *,
    cu_seq_lens_q: Tensor,
    max_length_q: int,
    branches: Branches | None = None,
    scaling: float | None = None,
    dropout: float = 0.0,
    sliding_window: int | None = None,
    softcap: float | None = None,
    **_others: Any,
) -> tuple[Tensor, None]:
    """Causal attention, [1, N, H, d].

    Args:
        query: [1, H, N, d].
        key: [1, h, N, d].
        value: [1, h, N, d].
        cu_seq_lens_q: [B+1] int32, where each sequence begins, and where the last one ends.
        max_length_q: length of the longest sequence.
        branches: which keys each sequence attends to, if the sequences are the branches of a tree.
        scaling: factor of the products; 1/√d by default.
        dropout: share of the attention weights to drop.
        sliding_window: number of tokens that a token attends to, including itself; all by default.
        softcap: bound of the products, applied with tanh.
    """
    q, k, v = (x[0].transpose(0, 1) for x in (query, key, value))
    sliding_window = sliding_window or _window_in_mask(module)
    longest = max_length_q if branches is None else branches.longest_path
    window = sliding_window if sliding_window is not None and sliding_window < longest else None
    if softcap is None and dropout == 0.0 and has_flash_attention(query, value):
        return flash_attention(q, k, v, cu_seq_lens_q, max_length_q, scaling, window, branches)[None], None
    attend = partial(_attention, scaling=scaling, dropout=dropout, softcap=softcap)
    if branches is not None:
        return _padded_attention(q, k, v, branches, window, attend)[None], None
    return _batched_attention(q, k, v, cu_seq_lens_q, window, attend)[None], None


@torch.compiler.disable  # type: ignore[untyped-decorator]  # its shapes depend on the data
def _batched_attention(
    q: Tensor, k: Tensor, v: Tensor, boundaries: Tensor, window: int | None, attend: Callable[..., Tensor]
) -> Tensor:
    """Attention without flash attention, in one call of `attend` for neighbouring sequences of the same length."""
    shapes = [(len(list(same)), length) for length, same in groupby(boundaries.diff().tolist())]
    masks = (
        causal_mask(torch.arange(length, device=q.device), length, window, q.dtype)
        if window and length > window
        else None
        for _, length in shapes
    )
    outputs = map(attend, *(_split_into_batches(x, shapes) for x in (q, k, v)), masks, strict=True)
    return _join_batches(outputs)


def flash_attention(
    query: Tensor,
    key: Tensor,
    value: Tensor,
    boundaries: Tensor,
    longest: int,
    scaling: float | None,
    window: int | None,
    branches: Branches | None = None,
) -> Tensor:
    """Causal attention for a query [N, H, d] and keys and values [N, h, d], in one call. Returns [N, H, d].

    Where a sequence has more keys than queries, the kernel aligns its last query with its last key, for the causal mask
    and for the window. `torch.nn.attention.bias.causal_lower_right` relies on that too.
    """
    key_boundaries, most_keys = boundaries, longest
    if branches is not None:
        key, value = (select_rows(x, branches.tree.paths) for x in (key, value))
        key_boundaries, most_keys = branches.path_boundaries, branches.longest_path
    lengths, reach = (boundaries, key_boundaries, longest, most_keys), (-1 if window is None else window - 1, 0)
    output = varlen_attn(query, key, value, *lengths, scale=scaling, window_size=reach, enable_gqa=True)
    assert isinstance(output, Tensor), "it returns a tuple only on request"
    return output


@torch.compiler.disable  # type: ignore[untyped-decorator]  # its shapes depend on the data
def _padded_attention(
    query: Tensor, key: Tensor, value: Tensor, branches: Branches, window: int | None, attend: Callable[..., Tensor]
) -> Tensor:
    """Attention in a tree without flash attention, in one call of `attend` for branches of similar lengths."""
    padded = branches.padded
    queries = _split_into_batches(query.index_select(0, padded.queries), padded.query_shapes)
    keys, values = (_split_into_batches(select_rows(x, padded.keys), padded.key_shapes) for x in (key, value))
    outputs = map(attend, queries, keys, values, branches.masks(window, query.dtype), strict=True)
    return _join_batches(outputs).index_select(0, padded.outputs)


def _window_in_mask(module: Any) -> int | None:
    config = getattr(module, "config", None)
    if config is None or config.model_type not in WINDOW_IN_MASK:
        return None
    is_full = hasattr(config, "layer_types") and config.layer_types[module.layer_idx] == "full_attention"
    return None if is_full else config.sliding_window


def has_flash_attention(query: Tensor, value: Tensor) -> bool:
    """Whether torch's kernels support it: half precision on Ampere or later, and heads of one width up to 256."""
    return (
        query.is_cuda
        and query.dtype in (torch.bfloat16, torch.float16)
        and query.shape[-1] == value.shape[-1] <= 256
        and torch.cuda.get_device_capability(query.device) >= (8, 0)
    )


def _split_into_batches(row: Tensor, shapes: Sequence[tuple[int, int]]) -> list[Tensor]:
    """Split [N, H, d] into a batch [count, H, length, d] for each count and length."""
    parts = torch.split(row, [count * length for count, length in shapes])
    return [part.reshape(*shape, *row.shape[1:]).transpose(1, 2) for part, shape in zip(parts, shapes, strict=True)]


def _join_batches(batches: Iterable[Tensor]) -> Tensor:
    """The inverse of `_split_into_batches`."""
    return torch.cat([batch.transpose(1, 2).flatten(0, 1) for batch in batches])


def _attention(
    q: Tensor,
    k: Tensor,
    v: Tensor,
    mask: Tensor | None,
    *,
    scaling: float | None,
    dropout: float,
    softcap: float | None,
) -> Tensor:
    """[count, H, length, d]. The mask is added to the products; without one, attention is causal."""
    # On GPUs only flash attention takes fewer heads of keys. Without it torch would keep all length² products.
    if softcap is not None or q.is_cuda:
        k, v = (x.repeat_interleave(q.shape[1] // x.shape[1], dim=1) for x in (k, v))
    if softcap is None:
        return nn.functional.scaled_dot_product_attention(
            q, k, v, mask, dropout, is_causal=mask is None, scale=scaling, enable_gqa=k.shape[1] < q.shape[1]
        )
    # Explicitly, because only FlexAttention has such a bound, and it needs a compiler. These models have no dropout.
    if mask is None:
        mask = causal_mask(torch.arange(q.shape[2], device=q.device), k.shape[2], None, q.dtype)
    products = q @ k.mT * (q.shape[3] ** -0.5 if scaling is None else scaling)
    bounded = torch.tanh(products / softcap) * softcap + mask
    return bounded.softmax(dim=-1, dtype=torch.promote_types(q.dtype, torch.float32)).to(q.dtype) @ v
