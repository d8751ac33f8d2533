"""The times by which the rule ranks layouts. They are fixed, and less accurate than those of `gvm plan`. Pure."""

import math

from gvm_cli.init.promise.candidate import Demand, Learner, Servers
from gvm_cli.init.promise.memory import MOST_SEQUENCES, cache_bytes, key_bytes, keys_seen, state_bytes
from gvm_cli.plan.model_shape import ModelShape

_COMPUTE_SHARE, _TRANSFER_SHARE = 0.4, 0.6
_LEAST_STEP = 0.005
_PCIE, _INTERCONNECT, _DISK, _NETWORK = _TRANSFER_SHARE * 32e9, 12.5e9, 2e9, 1.25e9
"""Bytes per second."""


def iteration_seconds(demand: Demand, learner: Learner, servers: Servers) -> float:
    """Sampling, training and the weight sync. On separate GPUs, the first two overlap."""
    sampling, training = _sampling_seconds(demand, servers), training_seconds(demand, learner)
    sends_adapter = demand.has_adapter and not servers.uses_nccl
    sent = 4 * demand.num_trained if sends_adapter else demand.model_bytes
    merging = sends_adapter * demand.model_bytes / _DISK
    if learner.is_colocated:
        switching = 2 * (state_bytes(demand, learner) + demand.model_bytes // servers.size) / _PCIE
        return sampling + training + (switching + sent / _DISK + merging)
    if servers.uses_nccl:
        return max(sampling, training) + sent / _INTERCONNECT
    sync = min(servers.count, 2) * sent / _NETWORK + merging
    hidden = 0.0 if sends_adapter else max(0.0, sampling - training)
    return max(sampling, training) + max(0.0, sync - hidden)


def _sampling_seconds(demand: Demand, servers: Servers) -> float:
    shape, prompt, response = demand.shape, demand.prompt_tokens, demand.response_tokens
    bandwidth, rate = _TRANSFER_SHARE * demand.gpu.bandwidth, _COMPUTE_SHARE * demand.gpu.bfloat16 * servers.size
    weights, num_samples = demand.model_bytes // servers.size, demand.num_samples / servers.count
    cached = max(1, shape.num_layers - shape.num_recurrent) * key_bytes(demand, servers) * (prompt + response / 2)
    at_once = max(1.0, min(MOST_SEQUENCES, num_samples, cache_bytes(demand, servers) / cached))
    latency = 2 * shape.num_layers * 20e-6 * (servers.size > 1)
    step = max((weights + at_once * cached) / bandwidth, _matrix_operations(shape) * at_once / rate, _LEAST_STEP)
    exchanged = 8 * shape.num_layers * shape.width * (1 - 1 / servers.size)
    together = num_samples * response / at_once * (step + latency)
    together += num_samples * (prompt + response) * exchanged / (_TRANSFER_SHARE * demand.gpu.link)
    tail = (demand.response_limit - response) * (max(weights / bandwidth, _LEAST_STEP) + latency)
    prefill = (_matrix_operations(shape) + _attention_operations(shape, prompt)) * num_samples * prompt / rate
    return together + tail + prefill


def training_seconds(demand: Demand, learner: Learner) -> float:
    """Arithmetic, traffic between the GPUs, and offloading."""
    shape, num_gpus, trained = demand.shape, learner.num_gpus, demand.num_trained
    attention = _attention_operations(shape, demand.prompt_tokens + demand.response_tokens)
    num_passes = (2 if demand.has_adapter else 3) + (learner.activations != "kept")
    per_token = num_passes * (_matrix_operations(shape) + attention) + demand.has_adapter * attention
    arithmetic = demand.tokens_trained * per_token / (_COMPUTE_SHARE * demand.gpu.bfloat16 * num_gpus)

    num_batches = math.ceil(demand.tokens_trained / (demand.num_updates * num_gpus * learner.micro_batch_tokens))
    per_update = num_batches * 8 * trained + 2 * trained
    if learner.zero_stage == 3:
        per_update = num_batches * (2 * demand.model_bytes + 4 * trained)
    link = _TRANSFER_SHARE * demand.gpu.link if learner.num_nodes == 1 else _INTERCONNECT
    traffic = demand.num_updates * per_update * (num_gpus - 1) / num_gpus / link

    moved = (learner.activations == "offloaded") * 4 * demand.tokens_trained * shape.num_layers * shape.width
    updated = 0
    if learner.offload != "none":
        moved += demand.num_updates * (2 + 8 * num_batches) * trained
        updated = demand.num_updates * trained
    if learner.offload == "all":
        moved += demand.num_updates * 2 * num_batches * demand.model_bytes
    return arithmetic + traffic + (moved / _PCIE + updated / 1e9) / num_gpus


def _matrix_operations(shape: ModelShape) -> int:
    return 2 * (shape.num_active - (0 if shape.is_tied else shape.vocabulary_parameters))


def _attention_operations(shape: ModelShape, length: int) -> float:
    return 4 * shape.num_heads * shape.head_dim * keys_seen(shape, (length + 1) / 2)
