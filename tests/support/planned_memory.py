"""What the plan expects a layer to keep, for comparison with a real one."""

from gvm_checks.plan.activations import kept_by_kind


def kept_per_token(shape, *, value_bytes, length):
    """Bytes that the model's largest layer keeps for one token of a sequence of this length."""
    return max(size for _, size in kept_by_kind(shape, value_bytes=value_bytes, length=length))
