"""A server's memory for a model's real layers, of which some may have a recurrent state. Pure."""

from dataclasses import replace

from gvm_api.gpu_time import server_memory as without_states
from gvm_api.gpu_time.server_memory import ServerMemory, pipeline_size
from gvm_api.spec import JobSpec
from gvm_checks.plan.model_shape import ModelShape
from gvm_checks.plan.operations import size_of

_MAMBA_STATE = 2 * 128
"""Values in the state of a Mamba-2 layer per unit of the model's width, at its default expansion and state size."""


def server_memory(spec: JobSpec, shape: ModelShape, *, longest: int, value_bytes: int, gpu_memory: int) -> ServerMemory:
    """See `gvm_api.gpu_time.server_memory`. `longest` is the longest sequence, prompt and response together."""
    size = replace(size_of(shape), has_state=bool(shape.details.linear_attention) or shape.has_unknown_layers)
    memory = without_states.server_memory(
        spec, size, value_bytes=value_bytes, gpu_memory=gpu_memory, num_parameters=shape.num_parameters
    )
    keys = size.keys_seen(longest) * memory.cache_per_key
    state = _state_bytes(shape) / (spec.rollout.tensor_parallel_size * pipeline_size(spec))
    return replace(memory, cache_per_sequence=keys + state)


def _state_bytes(shape: ModelShape) -> int:
    """The state of one sequence in all recurrent layers, in float32. An unknown kind of layer counts as Mamba-2."""
    num_values = 0
    if heads := shape.details.linear_attention:
        num_values = heads.num_value_heads * heads.key_dim * heads.value_dim + 3 * heads.convolved_width
    elif shape.has_unknown_layers:
        num_values = _MAMBA_STATE * shape.width
    return 4 * shape.num_recurrent * num_values
