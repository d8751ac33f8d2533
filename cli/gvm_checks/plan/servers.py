"""A server's memory for a model's real layers: alone on its GPUs, or beside the learner if both can stay. Pure."""

from dataclasses import replace

from gvm_api.gpu_time import server_memory as without_states
from gvm_api.gpu_time.gpus import GB, Gpu
from gvm_api.gpu_time.server_memory import CUDA_CONTEXT, FIXED_CACHE, SHARE, SLEEP_MODE, ServerMemory, pipeline_size
from gvm_api.gpu_time.speed import hand_over_seconds
from gvm_api.spec import JobSpec
from gvm_checks.plan.duration import sampling
from gvm_checks.plan.learner import LearnerMemory, learner_memory, value_bytes_of
from gvm_checks.plan.model_shape import ModelShape
from gvm_checks.plan.operations import size_of
from gvm_checks.plan.workload import default_assumptions, workload

_MARGIN = 0.15
_SERVER_MARGIN = 3 * GB
"""For errors in the estimate of a server's working space. Alone, a server leaves a share of the GPU free instead."""
_SPARE = 1.25
"""A cache is this much larger than its sequences, because vLLM pads them to whole blocks."""
_MAMBA_STATE = 2 * 128
"""Values in the state of a Mamba-2 layer per unit of the model's width, at its default expansion and state size."""


def server_memory(spec: JobSpec, shape: ModelShape, gpu_memory: int) -> ServerMemory:
    """`gvm_api.gpu_time.server_memory` with the exact weights, and with the states of recurrent layers."""
    size = replace(size_of(shape), has_state=bool(shape.details.linear_attention) or shape.has_unknown_layers)
    memory = without_states.server_memory(
        spec, size, value_bytes=value_bytes_of(spec), gpu_memory=gpu_memory, num_parameters=shape.num_parameters
    )
    keys = size.keys_seen(spec.longest_sequence) * memory.cache_per_key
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


def margin(peak: int, learner: LearnerMemory) -> int:
    """Bytes to add to a learner's `peak`, for fragmentation and errors of the plan. Weights and optimiser are exact."""
    return round(_MARGIN * (peak - learner.persistent))


def server_beside_learner(spec: JobSpec, shape: ModelShape, gpu: Gpu) -> ServerMemory | None:
    """The memory of a server that stays on the GPU with the learner. None if they take turns.

    They stay if both fit, unless the smaller cache would cost more time than the hand-overs. A job's engineArgs may
    give the server's memory, or whether it sleeps. Only the job is read, so that servers decide as `gvm plan` does.
    """
    options, value_bytes = spec.rollout.engine_args, value_bytes_of(spec)
    learner = learner_memory(spec, shape)
    alone = server_memory(spec, shape, gpu.memory)
    peak = learner.peak + CUDA_CONTEXT
    room = gpu.memory - peak - margin(peak, learner)
    server = alone
    if SHARE not in options or FIXED_CACHE in options:
        # While it loads new weights, it has a layer twice, and adds an adapter in float32.
        largest = max(shape.largest_layer, shape.vocabulary_parameters) // spec.rollout.tensor_parallel_size
        fixed = alone.weights + alone.working_space + _SERVER_MARGIN + 2 * value_bytes * largest
        cache = alone.cache if FIXED_CACHE in options else max(0, min(_useful_cache(spec, alone), room - fixed))
        server = replace(alone, usable=fixed + cache, working_space=fixed - alone.weights)
    if SLEEP_MODE in options:
        return None if options[SLEEP_MODE] else server
    # vLLM needs a recurrent state for each place, and some other layers have a larger one than we know.
    if server.usable > room or server.num_sequences <= (server.concurrency if shape.num_recurrent else 1):
        return None
    if spec.algorithm.max_staleness:
        return server
    if shape.has_unknown_layers or spec.has_images:  # the learner's memory may be far more than planned
        return None
    assumed = default_assumptions(spec)
    work = workload(spec, shape, assumed)
    staying, in_turns = (sampling(spec, shape, gpu, one, work.num_samples, assumed).seconds for one in (server, alone))
    in_turns += work.num_hand_overs * hand_over_seconds(learner.persistent, alone.weights)
    return server if staying <= in_turns else None


def _useful_cache(spec: JobSpec, server: ServerMemory) -> int:
    """Bytes for all responses that can be drawn at once, at full length. The learner gets what a server cannot use."""
    algorithm, (fewest, most) = spec.algorithm, server.concurrency_range
    num_open = algorithm.max_staleness + 1 if algorithm.max_staleness > 1 else 1
    num_samples = num_open * algorithm.prompts_per_iteration * spec.allocation.samples_per_prompt
    return int(_SPARE * min(most, max(fewest, num_samples / spec.rollout.replicas)) * server.cache_per_sequence)
