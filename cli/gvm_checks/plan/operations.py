"""The work of a model's passes: floating-point operations, and bytes where those take longer. Pure."""

from gvm_api.gpu_time.passes import TokenWork, elementwise_bytes
from gvm_api.model_size import ModelSize
from gvm_checks.plan.layer_details import CHUNK, in_whole_chunks
from gvm_checks.plan.model_shape import ModelShape


def size_of(shape: ModelShape) -> ModelSize:
    """The sizes of the layers as a token passes through them, with its experts as one MLP."""
    return ModelSize(
        width=shape.width,
        num_layers=shape.num_layers,
        num_heads=shape.num_heads,
        num_kv_heads=shape.num_pairs,
        head_dim=shape.head_dim,
        mlp_width=shape.mlp_width,
        shared_expert_width=0,
        num_experts=1,
        num_experts_used=1,
        num_vocab=shape.num_vocab,
        is_tied=shape.is_tied,
        norms_heads=shape.norms_heads,
        num_recurrent=shape.num_recurrent,
        num_feed_forward=shape.num_feed_forward,
        num_windowed=shape.num_windowed,
        window=shape.window,
    )


def forward_work(shape: ModelShape, length: int, *, value_bytes: int, has_adapter: bool = False) -> TokenWork:
    """The learner's forward pass over a token, in sequences of this length."""
    return TokenWork(
        matrices=2 * num_multiplied(shape),
        attention=attention_operations(shape, length) + masked_operations(shape, length),
        elementwise=elementwise_bytes(size_of(shape), value_bytes, has_adapter=has_adapter),
    )


def forward_operations(shape: ModelShape, length: int) -> float:
    """Operations per token of a forward pass over sequences of this length, with kernels that skip masked pairs."""
    return 2 * num_multiplied(shape) + attention_operations(shape, length)


def attention_operations(shape: ModelShape, length: int) -> float:
    """The operations that multiply queries with keys, and scores with values, for a token in the middle."""
    size = size_of(shape)
    operations = size.operations_per_key * size.keys_seen((length + 1) / 2)
    if heads := shape.details.linear_attention:
        k, v = heads.key_dim, heads.value_dim  # three products with the state, and those within a chunk
        per_head = (6 * k * v + CHUNK * (5 * k + 3 * v)) * in_whole_chunks(length) / length
        operations += shape.num_recurrent * heads.num_value_heads * per_head
    return operations


def masked_operations(shape: ModelShape, length: int) -> float:
    """What the learner computes per token in addition, if its attention computes all pairs and then masks some."""
    if not (shape.details.is_padded or shape.details.keeps_products):
        return 0.0
    size = size_of(shape)
    num_masked = size.num_attending * length - size.keys_seen((length + 1) / 2)
    return size.operations_per_key * num_masked


def num_multiplied(shape: ModelShape) -> int:
    """Parameters that are multiplied with each token. Of two vocabulary matrices, the input's is only looked up."""
    return shape.num_active - (0 if shape.is_tied else shape.vocabulary_parameters)
