"""Estimates how long an iteration takes, from what its stages have to compute, read and send. Pure.

Every stage is limited by one of the hardware's peaks, of which it reaches the share given by `Assumptions`. Not
included: judging, evaluation and checkpoints.
"""

from dataclasses import dataclass

from gvm_api import resolved
from gvm_api.cost import training_passes
from gvm_api.spec import JobSpec
from gvm_api.spec.running import RELAY_FAN_OUT
from gvm_cli.plan.gpus import PCIE, Gpu
from gvm_cli.plan.learner import LearnerMemory, num_trained
from gvm_cli.plan.model_shape import ModelShape
from gvm_cli.plan.operations import (
    attention_operations,
    forward_operations,
    masked_operations,
    num_multiplied,
    reference_bytes,
)
from gvm_cli.plan.servers import ServerMemory
from gvm_cli.plan.traffic import bytes_between_ranks, bytes_through_host
from gvm_cli.plan.workload import Assumptions, Workload

EFFICIENT_TRAFFIC = 0.25
"""Largest share of the training time for traffic between nodes that is called efficient."""
_LINK_SHARE = 0.6
"""Share of the peak rate of NVLink and PCIe that transfers reach. An estimate, like the next two."""
_ALL_REDUCE_SECONDS = 20e-6
_CPU_ADAM_RATE = 1e9
"""Parameters per second that a process updates with an offloaded optimiser."""


@dataclass(frozen=True, kw_only=True, slots=True)
class Stage:
    """A stage of an iteration."""

    name: str
    seconds: float
    bound: str
    """What limits the speed, and the field that helps."""
    waiting: float = 0.0
    """Seconds of it in which the GPUs wait for offloaded state."""


def sampling(
    spec: JobSpec, shape: ModelShape, gpu: Gpu, server: ServerMemory, work: Workload, assumed: Assumptions
) -> Stage:
    """Steps with as many sequences as fit, followed by the steps of the longest responses, which run alone.

    A prompt's rounds follow each other, so some prompt waits for the longest response in every one of them.
    """
    num_gpus, bandwidth = spec.rollout.tensor_parallel_size, gpu.bandwidth * assumed.bandwidth_share
    length, peak = assumed.prompt_tokens + assumed.response_tokens / 2, _operations_per_second(spec, gpu, assumed)
    # With tensor parallelism, each layer sums its hidden states over the GPUs twice.
    latency = 2 * shape.num_layers * _ALL_REDUCE_SECONDS * (num_gpus > 1)
    exchanged = 4 * shape.num_layers * shape.width * resolved.value_bytes(spec.model, on_gpu=True) * (1 - 1 / num_gpus)
    per_server = work.num_samples / (spec.rollout.replicas * spec.rollout.data_parallel_size)
    at_once = max(1.0, min(spec.rollout.concurrency, per_server, server.cache / (server.cache_per_token * length)))
    step = {
        "memory bandwidth of the servers": (server.weights + at_once * length * server.cache_per_token) / bandwidth,
        "arithmetic of the servers": 2 * num_multiplied(shape) * at_once / (peak * num_gpus),
        "the servers' overhead for each token": assumed.step_seconds,
    }
    bound = max(step, key=lambda name: step[name])
    alone = max(server.weights / bandwidth, assumed.step_seconds) + latency
    num_steps = per_server * assumed.response_tokens / at_once
    together = num_steps * (step[bound] + latency)
    together += per_server * (assumed.prompt_tokens + assumed.response_tokens) * exchanged / (_LINK_SHARE * gpu.link)
    longest = spec.rollout.max_response_tokens
    steps_left = max(0, longest - assumed.response_tokens)
    if spec.allocation.schedule == "two_stage":  # a stage waits for all prompts
        steps_left *= work.num_rounds
    elif work.num_rounds > 1:
        steps_left = max(steps_left, work.num_rounds * longest - round(num_steps))
    tail = steps_left * alone
    prefill = forward_operations(shape, assumed.prompt_tokens) * per_server * assumed.prompt_tokens / (peak * num_gpus)
    fix = "rollout.maxResponseTokens bounds it" if tail > together else "more rollout.replicas help"
    if tail > together and work.num_rounds > 1 and spec.allocation.schedule == "sequential":
        fix = f"a lower allocation.maxSamples means fewer than {work.num_rounds} rounds, and {fix}"
    if spec.serves_adapter:
        fix += "; the time of vLLM's LoRA layers is not included"
    return Stage(
        name="sampling",
        seconds=together + tail + prefill,
        bound=f"{'the longest responses' if tail > together else bound}; {fix}",
    )


def training(spec: JobSpec, shape: ModelShape, gpu: Gpu, work: Workload, assumed: Assumptions) -> Stage:
    """Arithmetic, traffic between the processes, and offloading. None of them is taken to hide another."""
    learner = spec.learner
    rate = _operations_per_second(spec, gpu, assumed) * learner.replicas * learner.processes_per_node
    arithmetic = _training_operations(spec, shape, work, assumed) / rate
    sent = bytes_between_ranks(
        spec, shape, tokens_trained=work.tokens_packed, value_bytes=resolved.value_bytes(spec.model, on_gpu=True)
    )
    traffic = max(sent / (_LINK_SHARE * gpu.link), work.bytes_between_nodes / assumed.interconnect)
    offloading = _offloading_seconds(spec, shape, work, assumed)
    seconds = arithmetic + traffic + offloading + _reference_seconds(spec, shape, gpu, work, assumed)
    bound = "arithmetic of the learner; more learner.processesPerNode or learner.replicas help"
    if offloading > max(arithmetic, traffic):
        larger = "a larger learner.microBatchTokens, or " if learner.zero_stage == 3 else ""
        bound = f"offloading; {larger}model.lora in place of learner.offload helps"
    elif traffic > EFFICIENT_TRAFFIC * seconds:
        fix = "a larger learner.microBatchTokens"
        if learner.zero_stage < 3:
            fix = "fewer updates" if learner.reduce_once_per_update else f"{fix}, or learner.reduceOncePerUpdate"
        bound = f"traffic between the learner's GPUs; try {fix}"
        if learner.replicas > 1:
            bound = f"traffic between the learner's nodes; try {fix}, or a single node"
    return Stage(name="training", seconds=seconds, bound=bound, waiting=offloading)


def _training_operations(spec: JobSpec, shape: ModelShape, work: Workload, assumed: Assumptions) -> float:
    length = assumed.prompt_tokens + assumed.response_tokens
    trained = work.tokens_trained * _operations_per_token(spec, shape, length)
    trained -= work.tokens_shared * _operations_per_token(spec, shape, assumed.prompt_tokens)
    scored = 0.0
    if spec.allocation.measures_grad_norms:  # forwards, and backwards to the embeddings
        scored = 2 * assumed.accept_rate * work.num_samples * length
    predicted = 0
    if spec.predicts_accept_rates and not spec.allocation.is_auto:  # gvm_auto only reads prompts if that repays itself
        predicted = spec.algorithm.prompts_per_iteration * assumed.prompt_tokens
    return trained + forward_operations(shape, length) * (scored + predicted)


def _operations_per_token(spec: JobSpec, shape: ModelShape, length: int) -> float:
    """All passes of policy, reference and auxiliary models over a trained token, in a sequence of this length."""
    num_passes = training_passes(spec) + (spec.algorithm.old_logprobs == "learner")
    masked = masked_operations(shape.in_job(spec), length)
    operations = num_passes * (forward_operations(shape, length) + masked)
    if spec.model.lora is not None:  # attention has no weights whose gradients an adapter would save
        operations += attention_operations(shape, length) + masked
    return operations + sum(
        forward_operations(model, length) + masked_operations(model.in_job(spec), length) for model in shape.auxiliary
    )


def _reference_seconds(spec: JobSpec, shape: ModelShape, gpu: Gpu, work: Workload, assumed: Assumptions) -> float:
    """The time that linear attention takes without its kernels, which memory bandwidth limits."""
    if assumed.has_kernels:
        return 0.0
    learner, algorithm, length = spec.learner, spec.algorithm, assumed.prompt_tokens + assumed.response_tokens
    forward, backward = reference_bytes(shape, length)
    others = (learner.gradient_checkpointing, algorithm.kl_coefficient > 0, algorithm.old_logprobs == "learner")
    per_token = (1 + sum(map(bool, others))) * forward + backward
    per_token += sum(reference_bytes(model, length)[0] for model in shape.auxiliary)
    rate = assumed.bandwidth_share * gpu.bandwidth * learner.replicas * learner.processes_per_node
    return work.tokens_trained * per_token / rate


def _offloading_seconds(spec: JobSpec, shape: ModelShape, work: Workload, assumed: Assumptions) -> float:
    """Transfers between a GPU and its host, and the optimiser's steps on the CPU."""
    learner, value_bytes = spec.learner, resolved.value_bytes(spec.model, on_gpu=True)
    moved = bytes_through_host(
        spec, shape, tokens_trained=work.tokens_packed, value_bytes=value_bytes, counts_savings=assumed.counts_savings
    )
    updated = 0 if learner.offload == "none" else spec.algorithm.updates_per_iteration * num_trained(spec, shape)
    return (moved / (_LINK_SHARE * PCIE) + updated / _CPU_ADAM_RATE) / (learner.replicas * learner.processes_per_node)


def switching_seconds(learner: LearnerMemory, server: ServerMemory) -> float:
    """Time in which colocated servers and learner each move to the host and back."""
    return 2 * (learner.persistent + server.weights) / (_LINK_SHARE * PCIE)


def weight_sync(spec: JobSpec, work: Workload, assumed: Assumptions, *, model_bytes: int, switching: float) -> Stage:
    """The new weights on their way to the servers, averaged over iterations with and without a sync."""
    num_servers = spec.rollout.replicas
    per_server = work.bytes_per_sync / num_servers
    if spec.rollout.colocate:
        seconds = switching + per_server / assumed.disk
        bound = "the local disk, and moving learner and servers between GPU and host"
    elif spec.weight_sync.backend == "nccl":
        seconds, bound = per_server / assumed.interconnect, "NCCL's broadcast"
    else:  # with http, the other servers get them from the first ones, at the same time
        num_copies = min(num_servers, RELAY_FAN_OUT) if spec.weight_sync.backend == "http" else num_servers
        seconds, bound = num_copies * per_server / assumed.network, "the learner's network"
        if not spec.syncs_adapter:
            bound += "; weightSync.backend nccl sends from GPU to GPU"
    if spec.merges_on_servers:
        seconds += model_bytes / assumed.disk
        bound = (
            f"servers read the model again to add the adapter, at an assumed {assumed.disk / 1e9:g} GB/s; "
            "model.lora.serving adapter avoids this, but samples more slowly"
        )
    return Stage(name="weight sync", seconds=sync_share(spec) * seconds, bound=bound)


def sync_share(spec: JobSpec) -> float:
    """Share of the iterations that end with a weight sync."""
    if spec.algorithm.max_staleness <= 1:
        return 1.0
    first = range(1, min(spec.algorithm.max_iterations, 10_000) + 1)  # enough for an average
    return sum(map(spec.syncs_after, first)) / len(first)


def _operations_per_second(spec: JobSpec, gpu: Gpu, assumed: Assumptions) -> float:
    return assumed.compute_share * (gpu.float32 if resolved.value_bytes(spec.model, on_gpu=True) == 4 else gpu.bfloat16)
