"""What a forward pass keeps for the backward pass: transformers' layers with the learner's attention. Pure.

Every line is one layer's tensors for one token, in bytes. Tests compare them with what torch saves. Symbols: d is the
width, a and p are the widths of all heads for queries and for keys and values, f is the width of the MLP, e the bytes
of a value, and L a sequence's length. Linear attention has H heads, with keys of width k and values of width v.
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
    full = recurrent = factor * (common + _attention(shape, e, length, on_gpu=on_gpu)) + _pairs(shape, e, length)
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


def _scaled_bytes(shape: ModelShape, e: int) -> int:
    """Gemma and Qwen3.5 multiply with a norm's weights in float32."""
    return 4 if shape.is_gemma or shape.details.linear_attention else e


def _norms(shape: ModelShape, e: int, length: int) -> int:
    """Inputs: a float32 copy and 1/σ. Outputs: both factors. Weights that are converted are kept once per sequence."""
    d, scaled = shape.width, _scaled_bytes(shape, e)
    size = 2 * ((4 + scaled + e) * d + 4)
    if shape.norms_outputs:
        size += 2 * ((4 + scaled) * d + 4)
    if shape.is_gemma or shape.details.linear_attention:
        size += math.ceil(4 * ((4 if shape.norms_outputs else 2) * d + 2 * shape.head_dim) / length)
    return size


def _mlp(shape: ModelShape, e: int) -> int:
    """Both inputs of the product, the activation and the product. Experts add their inputs, outputs and the router."""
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
    a, p, details = shape.num_heads * shape.head_dim, shape.num_pairs * shape.head_dim, shape.details
    if shape.softcaps_attention or details.keeps_products:  # with repeated keys and values
        size = 4 * e * a
    elif on_gpu and e == 2 and not details.is_padded:  # flash attention
        size = e * ((3 if details.copies_output else 2) * a + 2 * p) + 4 * shape.num_heads
    else:  # the output is copied from its kernel, and with a mask or on GPUs keys and values are repeated
        size = e * (3 * a + 2 * (a if on_gpu or details.is_padded else p)) + 4 * shape.num_heads
    if shape.is_fused:  # the values keep the other outputs of their matrix, from before the rotation
        size += e * (a + p)
    if shape.norms_heads or details.linear_attention:
        size += (4 + _scaled_bytes(shape, e)) * (a + p) + 4 * (shape.num_heads + shape.num_pairs)
    if details.linear_attention:  # the gate and its product; in float32 the queries also keep the gate's input
        size += (3 if e == 4 else 2) * e * a
    return size + math.ceil(_KERNEL_STATE / length)


def _pairs(shape: ModelShape, e: int, length: int) -> int:
    """What attention keeps for a token's pairs with all others: their products in each head, or a row of the mask."""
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
