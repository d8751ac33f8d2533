"""Whether a layout fits the memory of GPUs and host, by the rule's fixed formulas. Pure."""

import math

from gvm_cli.init.promise.candidate import Demand, Learner, Servers
from gvm_cli.plan.model_shape import ModelShape

_GB, _GIB = 10**9, 2**30
_BUCKET = 200_000_000
SERVER_SHARE, MOST_SEQUENCES = 0.92, 256


def learner_fits(demand: Demand, learner: Learner) -> bool:
    """Whether its peak fits a GPU, with a margin of 15 % on what it does not keep between updates."""
    shape, tokens = demand.shape, learner.micro_batch_tokens
    is_stage_3 = learner.zero_stage == 3
    gradients = 0 if is_stage_3 and learner.offload != "none" else 4 * (demand.num_trained // learner.num_gpus)
    num_parts = max(8, math.ceil(tokens * shape.num_vocab / 2**28))
    logits = (20 if shape.softcaps_logits else 16) * shape.num_vocab * math.ceil(tokens / num_parts)
    buckets = 4 * _BUCKET + is_stage_3 * 8 * min(demand.num_trained, _BUCKET)
    head = max(logits + 3 * demand.head_bytes, buckets + 2 * demand.head_bytes)
    contexts = (3.5 if learner.is_colocated else 1.5) * _GB
    passing = gradients + _activation_bytes(demand, learner) + head + contexts
    return state_bytes(demand, learner) + 1.15 * passing <= demand.gpu.memory


def state_bytes(demand: Demand, learner: Learner) -> int:
    """The weights and the optimiser on one GPU."""
    size = demand.shape.num_parameters
    kept = size // learner.num_gpus if learner.zero_stage == 3 else size
    kept = 0 if learner.offload == "all" else kept
    gathered = min(size, 10**9) if kept < size else 0
    optimiser = 12 * demand.num_trained // learner.num_gpus if learner.offload == "none" else 0
    return 2 * (kept + gathered) + optimiser


def _activation_bytes(demand: Demand, learner: Learner) -> int:
    shape, layer = demand.shape, _layer_bytes(demand)
    if learner.activations == "kept":
        return learner.micro_batch_tokens * shape.num_layers * layer
    num_inputs = min(2, shape.num_layers) if learner.activations == "offloaded" else shape.num_layers
    return learner.micro_batch_tokens * (layer + num_inputs * 2 * shape.width)


def _layer_bytes(demand: Demand) -> int:
    """What a layer keeps of one token for the backward pass."""
    shape, length = demand.shape, demand.sequence_limit
    width, queries, keys = shape.width, shape.num_heads * shape.head_dim, shape.num_pairs * shape.head_dim
    normed = 8 if shape.is_gemma else 6
    norms = 2 * ((normed + 2) * width + 4) + shape.norms_outputs * 2 * (normed * width + 4)
    norms += shape.norms_heads * (normed * (queries + keys) + 4 * (shape.num_heads + shape.num_pairs))
    if shape.is_gemma:
        norms += math.ceil(4 * ((4 if shape.norms_outputs else 2) * width + 2 * shape.head_dim) / length)
    attention = 4 * (queries + keys + shape.num_heads)
    if shape.softcaps_attention:
        attention = 8 * (queries + shape.num_heads * length)
    attention += shape.is_fused * 2 * (queries + keys) + math.ceil(64 / length)
    return norms + attention + 8 * shape.mlp_width + 4 * width * shape.num_experts_used


def servers_fit(demand: Demand, learner: Learner, servers: Servers) -> bool:
    """Whether a server holds one sequence of full length, beside what a colocated learner leaves on the GPU."""
    sequence = max(1, keys_seen(demand.shape, demand.sequence_limit)) * key_bytes(demand, servers)
    left = learner.is_colocated * (_GB + (learner.offload != "none") * demand.head_bytes)
    memory = demand.gpu.memory
    return cache_bytes(demand, servers) >= sequence and int(SERVER_SHARE * memory) + left <= memory


def cache_bytes(demand: Demand, servers: Servers) -> int:
    """The room for keys and values on each GPU of a server."""
    shape = demand.shape
    prefill = 8192 * 2 * (2 * shape.mlp_width / servers.size + 4 * shape.width)
    working_space = int(prefill + 8 * MOST_SEQUENCES * shape.num_vocab + _GB)
    return int(SERVER_SHARE * demand.gpu.memory) - demand.model_bytes // servers.size - working_space


def keys_seen(shape: ModelShape, position: float) -> float:
    """Keys that a token at this position attends to, summed over all layers that are not recurrent."""
    num_full = shape.num_layers - shape.num_windowed - shape.num_recurrent
    return num_full * position + shape.num_windowed * min(position, shape.window or position)


def key_bytes(demand: Demand, servers: Servers) -> float:
    """The keys and values of a token in one layer, on each GPU of a server."""
    return 4 * max(1.0, demand.shape.num_pairs / servers.size) * demand.shape.head_dim


def host_fits(demand: Demand, learner: Learner, servers: Servers) -> bool:
    """Whether a node has the memory for one of the learner's pods and the servers next to it."""
    machine, weights = demand.machine, demand.model_bytes
    loading = weights * (1 if learner.zero_stage == 3 else learner.per_node)
    saving = weights + 12 * demand.num_trained // learner.num_nodes + _offloaded_bytes(demand, learner)
    learner_gib = math.ceil((max(loading, saving) + (learner.per_node + 1) * machine.process_memory) / _GIB)
    server_gib = math.ceil((weights + servers.size * machine.process_memory) / _GIB)
    num_free = machine.nodes[0] - (0 if learner.is_colocated else learner.per_node)
    return (learner_gib + min(servers.count, num_free // servers.size) * server_gib) * _GIB <= machine.node_memory


def _offloaded_bytes(demand: Demand, learner: Learner) -> int:
    size = learner.is_colocated * learner.per_node * state_bytes(demand, learner)
    if learner.offload != "none":
        size += 16 * demand.num_trained // learner.num_nodes
    if learner.offload == "all":
        size += demand.model_bytes // learner.num_nodes
    if learner.activations == "offloaded":
        block = 1 << (learner.micro_batch_tokens * 2 * demand.shape.width - 1).bit_length()
        size += 2 * block * demand.shape.num_layers * learner.per_node
    return size
