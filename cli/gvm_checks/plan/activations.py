"""Activation memory: the tensors that a forward pass saves for the backward pass, without recomputation. Pure.

The functions count the bytes of one layer for one token, for transformers' layers with the learner's attention. Tests
compare them with what torch saves. d is the hidden size, and e the bytes of a value. q and kv are the widths of all
query heads and of all key-value heads. Linear attention has H heads, with keys of width k and values of width v.

Example: a Llama layer has d = 4,096, an MLP of width 14,336, and 32 query heads and 8 key-value heads of width 128, so
q = 4,096 and kv = 1,024. In bfloat16 (e = 2) with flash attention, it saves these bytes for a token:

    two norms    2·((4 + 2 + 2)·4,096 + 4)             65,544
    MLP          2·4·14,336                           114,688
    attention    2·(2·4,096 + 2·1,024) + 4·32 + 1      20,609

That is 200,841 bytes, so 32 such layers need 24.5 GiB for 4,096 tokens. The 4·32 are each head's log-sum-exp, and the 1
is the token's share of the kernel's state.
"""

import math

from gvm_checks.plan.layer_details import CHUNK, LinearAttention, in_whole_chunks
from gvm_checks.plan.model_shape import ModelShape

_KERNEL_STATE = 64
"""Bytes per layer that an attention kernel keeps whatever the length, such as its random state."""
_PER_CHOICE = 48
"""Bytes for each expert that a token is sent to: its weight, and the indices that sort the tokens."""


def kept_by_kind(shape: ModelShape, *, value_bytes: int, length: int, on_gpu: bool = True) -> list[tuple[int, int]]:
    """For each kind of layer that the model has: their number, and the bytes that one of them keeps for a token.

    Linear attention is counted as transformers' reference code computes it. The kernels of fla-core keep less.
    """
    e, details = value_bytes, shape.details
    factor, common = details.unmeasured_factor or 1, _norms(shape, e, length) + _mlp(shape, e)
    full = recurrent = factor * (common + _attention(shape, e, length, on_gpu=on_gpu)) + _attention_matrix(
        shape, e, length
    )
    if details.linear_attention:
        recurrent = factor * (common + _linear_attention(details.linear_attention, e, length))
    has_flash = on_gpu and e == 2
    needs_mask = length > (shape.window or length) and not (has_flash or details.is_padded or details.keeps_products)
    kinds = [
        (shape.num_layers - shape.num_windowed - shape.num_recurrent, full),
        (shape.num_windowed, full + (e * length if needs_mask else 0)),
        (shape.num_recurrent, recurrent),
    ]
    return [(count, size) for count, size in kinds if count]


def backward_per_token(shape: ModelShape) -> int:
    """Bytes of the gradients that linear attention has beside what it keeps. Other layers free more than they need."""
    heads = shape.details.linear_attention
    return 8 * heads.num_value_heads * (heads.key_dim + heads.value_dim) if heads else 0


def _normalised_bytes(shape: ModelShape, e: int) -> int:
    """Bytes of a normalised value. Gemma and Qwen3.5 multiply with a norm's weights in float32."""
    return 4 if shape.is_gemma or shape.details.linear_attention else e


def _norms(shape: ModelShape, e: int, length: int) -> int:
    """The RMS norms. Each saves its input in float32, 1/σ and the normalised values.

    The output of a norm before attention or the MLP is saved too. Converted weights are saved once per sequence.
    """
    d, normalised = shape.width, _normalised_bytes(shape, e)
    size = 2 * ((4 + normalised + e) * d + 4)
    if shape.norms_outputs:
        size += 2 * ((4 + normalised) * d + 4)
    if shape.is_gemma or shape.details.linear_attention:
        size += math.ceil(4 * ((4 if shape.norms_outputs else 2) * d + 2 * shape.head_dim) / length)
    return size


def _mlp(shape: ModelShape, e: int) -> int:
    """The gate and up projections, the activation and the product. Experts add their inputs, outputs and router."""
    d, details = shape.width, shape.details
    size = e * (4 * shape.mlp_width + 2 * d * shape.num_experts_used)
    if details.num_experts:
        # transformers 5.27 keeps the experts' outputs twice, in both orders.
        size += 4 * details.num_experts + (_PER_CHOICE + e * d) * shape.num_experts_used
    if details.has_shared_expert:
        size += e * (d + 1)
    return size


def _attention(shape: ModelShape, e: int, length: int, *, on_gpu: bool) -> int:
    """Queries, keys, values and output, and the norms of the heads."""
    q, kv, details = shape.num_heads * shape.head_dim, shape.num_pairs * shape.head_dim, shape.details
    if shape.softcaps_attention or details.keeps_products:  # with repeated keys and values
        size = 4 * e * q
    elif on_gpu and e == 2 and not details.is_padded:  # flash attention
        size = e * ((3 if details.copies_output else 2) * q + 2 * kv) + 4 * shape.num_heads
    else:  # the output is copied from its kernel, and with a mask or on GPUs keys and values are repeated
        size = e * (3 * q + 2 * (q if on_gpu or details.is_padded else kv)) + 4 * shape.num_heads
    if shape.is_fused:  # the values keep the other outputs of their matrix, from before the rotation
        size += e * (q + kv)
    if shape.norms_heads or details.linear_attention:
        size += (4 + _normalised_bytes(shape, e)) * (q + kv) + 4 * (shape.num_heads + shape.num_pairs)
    if details.linear_attention:  # the gate and its product; in float32 the queries also keep the gate's input
        size += (3 if e == 4 else 2) * e * q
    return size + math.ceil(_KERNEL_STATE / length)


def _attention_matrix(shape: ModelShape, e: int, length: int) -> int:
    """What grows with the sequence's length: a token's attention scores in each head, or its row of the mask."""
    if shape.softcaps_attention or shape.details.keeps_products:
        return 8 * shape.num_heads * length
    return e * length if shape.details.is_padded else 0


def _linear_attention(heads: LinearAttention, e: int, length: int) -> int:
    """The convolution, the gated norm, and the delta rule in float32."""
    H, k, v = heads.num_value_heads, heads.key_dim, heads.value_dim
    around = 2 * e * heads.convolved_width + H * (8 * k + (12 + 3 * e) * v + 32)
    # Six copies of keys or queries, three of values, five matrices of a chunk's pairs, and its state.
    in_chunks = 4 * H * (6 * k + 3 * v + 5 * CHUNK + k * v / CHUNK + 8)
    per_sequence = 3 * e * heads.convolved_width + CHUNK**2  # the convolution's padding, and a causal mask
    return around + math.ceil((in_chunks * in_whole_chunks(length) + per_sequence) / length)
