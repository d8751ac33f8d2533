"""What a forward pass keeps for the backward pass: transformers' layers with the learner's attention. Pure.

Every line is one layer's tensors for one token, in bytes. Tests compare them with what torch saves. Symbols: d is the
width, a and p are the widths of all heads for queries and for keys and values, f is the width of the MLP, e the bytes
of a value, and L a sequence's length.
"""

from gvm_cli.plan.model_shape import ModelShape


def kept_per_token(shape: ModelShape, *, value_bytes: int, length: int) -> int:
    """Bytes that a layer keeps for one token of a sequence of this length."""
    return (
        _norms(shape, value_bytes)
        + _attention(shape, value_bytes, length)
        + value_bytes * (4 * shape.mlp_width + 2 * shape.width * shape.num_experts_used)  # d: to and from each expert
    )


def _norms(shape: ModelShape, e: int) -> int:
    """Inputs: a float32 copy and 1/σ. Outputs: both factors. Gemma multiplies in float32."""
    d, a, p = shape.width, shape.num_heads * shape.head_dim, shape.num_pairs * shape.head_dim
    scaled = 4 if shape.is_gemma else e
    before = 2 * ((4 + scaled + e) * d + 4)
    after = 2 * ((4 + scaled) * d + 4) * shape.norms_outputs
    heads = ((4 + scaled) * (a + p) + 4 * (shape.num_heads + shape.num_pairs)) * shape.norms_heads
    return before + after + heads


def _attention(shape: ModelShape, e: int, length: int) -> int:
    """Queries, keys, values and output. Soft-capped products are kept too, with repeated keys and values.

    Values that a fused matrix computed also keep its other outputs, from before the rotation.
    """
    a, p = shape.num_heads * shape.head_dim, shape.num_pairs * shape.head_dim
    if shape.softcaps_attention:
        return 4 * e * a + 8 * shape.num_heads * length
    return (3 if shape.is_fused else 2) * e * (a + p) + 4 * shape.num_heads
