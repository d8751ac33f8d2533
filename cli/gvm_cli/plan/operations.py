"""The floating-point operations of a model's forward pass. Pure."""

from gvm_cli.plan.model_shape import ModelShape


def forward_operations(shape: ModelShape, length: int) -> float:
    """Operations per token of a forward pass over sequences of this length."""
    return 2 * num_multiplied(shape) + attention_operations(shape, length)


def attention_operations(shape: ModelShape, length: int) -> float:
    """The operations that multiply queries with keys, and scores with values, for a token in the middle."""
    return 4 * shape.num_heads * shape.head_dim * shape.keys_seen(length / 2)


def num_multiplied(shape: ModelShape) -> int:
    """Parameters that are multiplied with each token. Of two vocabulary matrices, the input's is only looked up."""
    return shape.num_active - (0 if shape.is_tied else shape.vocabulary_parameters)
