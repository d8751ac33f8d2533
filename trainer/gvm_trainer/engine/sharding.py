"""Parameters of which, with ZeRO stage 3, each rank only has a part."""

from torch import Tensor


def whole_shape(parameter: Tensor) -> tuple[int, ...]:
    """A parameter's full shape, even if each rank only has a part of it."""
    return tuple(getattr(parameter, "ds_shape", parameter.shape))
