"""Estimates how long an iteration takes, from what its stages have to compute, read and send. Pure.

The times of tokens come from `gvm_api.gpu_time`, like a run's prices. This module adds what a model's real layers
change, and the learner's traffic. Not included: judging and checkpoints.
"""

from dataclasses import dataclass, replace

from gvm_api.gpu_time.gpus import Gpu
from gvm_api.gpu_time.passes import TokenWork
from gvm_api.gpu_time.sampling import sampling_time
from gvm_api.gpu_time.server_memory import ServerMemory, pipeline_size
from gvm_api.gpu_time.speed import HOST_RATE, STEP_SECONDS, Speed
from gvm_api.spec import JobSpec
from gvm_api.spec.running import RELAY_FAN_OUT
from gvm_api.wording import counted
from gvm_checks.plan.fields import with_fields
from gvm_checks.plan.learner import num_trained, value_bytes_of
from gvm_checks.plan.model_shape import ModelShape
from gvm_checks.plan.operations import attention_operations, forward_work, size_of
from gvm_checks.plan.traffic import bytes_between_ranks, bytes_through_host
from gvm_checks.plan.workload import Assumptions, Workload
from gvm_runs.figures.cadence import Cadence

EFFICIENT_TRAFFIC = 0.25
"""Largest share of the training time for traffic between nodes that is called efficient."""
_CPU_ADAM_RATE = 1e9
"""Parameters per second that a process updates with an offloaded optimiser. An estimate."""
_PAUSE_SECONDS = 3.0
"""For which servers stop to load weights in mid-response. An estimate."""
_SECONDS_PER_PROMPT, _SECONDS_PER_PREDICTED_PROMPT, _SECONDS_PER_SAMPLE = 1e-5, 3e-5, 6e-5
"""For `allocation`, as benchmarks/planning.py measures them on an AMD EPYC."""


@dataclass(frozen=True, kw_only=True, slots=True)
class Stage:
    """A stage of an iteration."""

    name: str
    seconds: float
    bound: str
    """What limits the speed, and the field that helps without more GPUs."""
    waiting: float = 0.0
    """Seconds of it in which the GPUs wait for offloaded state, or servers for the longest responses."""


def sampling(
    spec: JobSpec,
    shape: ModelShape,
    gpu: Gpu,
    server: ServerMemory,
    num_samples: int,
    assumed: Assumptions,
    *,
    learner_seconds: float | None = None,
) -> Stage:
    """Prefill and decoding, until the longest response has ended.

    With `learner_seconds`, for which the learner works on an iteration, it overlaps with the later ones that are open.
    """
    speed, prompt = _speed(spec, gpu, assumed), assumed.prompt_tokens
    forward = forward_work(shape, prompt, value_bytes=speed.value_bytes)
    time = sampling_time(
        spec,
        size_of(shape),
        server,
        speed,
        prompt_token=replace(forward, attention=attention_operations(shape, prompt)),  # vLLM computes no masked pairs
        num_samples=num_samples,
        prompt_tokens=prompt,
        response_tokens=assumed.response_tokens,
    )
    waits_for_kernels = pipeline_size(spec) * server.weights / speed.bandwidth < STEP_SECONDS
    parts = {
        "memory bandwidth of the servers": time.cache + (0 if waits_for_kernels else time.steps),
        "arithmetic of the servers": time.arithmetic + time.prefill,
        "the servers' overhead for each token": time.steps if waits_for_kernels else 0,
    }
    together = sum(parts.values())
    bound = max(parts, key=lambda name: parts[name])
    waiting = time.tail
    if learner_seconds is not None:
        waiting = time.period(spec.algorithm.max_staleness, learner_seconds) + _PAUSE_SECONDS - together
    if waiting > max(parts.values()):
        bound = "the longest responses; a larger batch shortens their share"
    if spec.serves_adapter:
        bound += "; the time of vLLM's LoRA layers is not included"
    return Stage(name="sampling", seconds=together + waiting, bound=bound, waiting=waiting)


def evaluations(
    spec: JobSpec, shape: ModelShape, gpu: Gpu, server: ServerMemory, assumed: Assumptions, iteration_seconds: float
) -> Stage:
    """As many as the run makes with these times. Servers sample one set after the other, while the learner waits."""
    seconds, waiting = 0.0, 0.0
    for data in spec.evaluation.datasets:
        limit = data.max_response_tokens or spec.rollout.max_response_tokens
        limited = with_fields(spec, {"rollout.maxResponseTokens": limit})
        num_samples = data.samples * (data.hold_out or data.limit or assumed.held_out_prompts)
        lengths = replace(assumed, response_tokens=min(assumed.response_tokens, limit))
        stage = sampling(limited, shape, gpu, server, num_samples, lengths)
        seconds, waiting = seconds + stage.seconds, waiting + stage.waiting
    cadence = Cadence(spec=spec, iteration_seconds=iteration_seconds, evaluation_seconds=seconds)
    count = spec.evaluation.before_training + cadence.num_evaluations(after=0)
    return Stage(name="evaluation", seconds=count * seconds, bound="sampling", waiting=count * waiting)


def training(spec: JobSpec, shape: ModelShape, gpu: Gpu, work: Workload, assumed: Assumptions) -> Stage:
    """The passes, traffic between the processes, and offloading. None of them is taken to hide another."""
    learner, speed = spec.learner, _speed(spec, gpu, assumed)
    arithmetic = _seconds_of_passes(spec, shape, speed, work, assumed) / (learner.replicas * learner.processes_per_node)
    sent = bytes_between_ranks(spec, shape, tokens_trained=work.tokens_packed)
    traffic = max(sent / speed.link, work.bytes_between_nodes / assumed.interconnect)
    offloading = _offloading_seconds(spec, shape, work, assumed)
    seconds = arithmetic + traffic + offloading
    bound = "arithmetic of the learner"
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


def _seconds_of_passes(spec: JobSpec, shape: ModelShape, speed: Speed, work: Workload, assumed: Assumptions) -> float:
    """The time of all of an iteration's passes, if one GPU made them."""
    prompt, length = assumed.prompt_tokens, assumed.prompt_tokens + assumed.response_tokens
    seconds = work.tokens_trained * _seconds_per_token(spec, shape, speed, length)
    seconds -= work.tokens_shared * _seconds_per_token(spec, shape, speed, prompt)
    num_read = 0.0
    if spec.allocation.has_two_stages:  # forwards, and backwards to the embeddings
        num_read += 2 * assumed.accept_rate * work.num_samples * length
    return seconds + num_read * _policy_forward(spec, shape, speed, length).seconds(speed)


def _seconds_per_token(spec: JobSpec, shape: ModelShape, speed: Speed, length: int) -> float:
    """All passes of policy, reference and auxiliary models over a trained token, in a sequence of this length."""
    forward = _policy_forward(spec, shape, speed, length)
    passes = [forward.in_training(spec), *([forward] if spec.algorithm.old_logprobs == "learner" else [])]
    passes += [forward_work(model.in_job(spec), length, value_bytes=speed.value_bytes) for model in shape.auxiliary]
    return sum(work.seconds(speed) for work in passes)


def _policy_forward(spec: JobSpec, shape: ModelShape, speed: Speed, length: int) -> TokenWork:
    has_adapter = spec.model.lora is not None
    return forward_work(shape.in_job(spec), length, value_bytes=speed.value_bytes, has_adapter=has_adapter)


def _offloading_seconds(spec: JobSpec, shape: ModelShape, work: Workload, assumed: Assumptions) -> float:
    """Transfers between a GPU and its host, and the optimiser's steps on the CPU."""
    learner = spec.learner
    moved = bytes_through_host(spec, shape, tokens_trained=work.tokens_packed, counts_savings=assumed.counts_savings)
    updated = 0 if learner.offload == "none" else spec.algorithm.updates_per_iteration * num_trained(spec, shape)
    return (moved / HOST_RATE + updated / _CPU_ADAM_RATE) / (learner.replicas * learner.processes_per_node)


def weight_sync(spec: JobSpec, shape: ModelShape, work: Workload, assumed: Assumptions, *, hand_over: float) -> Stage:
    """The new weights on their way to the servers."""
    num_servers = spec.rollout.replicas
    per_server = work.bytes_per_sync / num_servers
    if spec.rollout.colocate:
        seconds = work.num_hand_overs * hand_over + per_server / assumed.disk
        bound, hand_overs = "the local disk", counted(work.num_hand_overs, "hand-over")
        if work.num_hand_overs:
            bound += f", and {hand_overs} in which learner and servers move between GPU and host"
    elif spec.weight_sync.backend == "nccl":
        seconds, bound = per_server / assumed.interconnect, "NCCL's broadcast"
    else:  # with http, the other servers get them from the first ones, at the same time
        num_copies = min(num_servers, RELAY_FAN_OUT) if spec.weight_sync.backend == "http" else num_servers
        seconds, bound = num_copies * per_server / assumed.network, "the learner's network"
        if not spec.syncs_adapter and spec.algorithm.sync_waits_for_responses:
            bound += "; weightSync.backend nccl sends from GPU to GPU"
    if spec.merges_on_servers:
        seconds += value_bytes_of(spec) * shape.num_parameters / assumed.disk
        bound = (
            f"servers read the model again to add the adapter, at an assumed {assumed.disk / 1e9:g} GB/s; "
            "model.lora.serving adapter avoids this, but samples more slowly"
        )
    return Stage(name="weight sync", seconds=seconds, bound=bound)


def allocation(spec: JobSpec, work: Workload) -> Stage:
    """Rank 0 and the allocator learn from the results and choose the next prompts. No GPU works meanwhile."""
    per_prompt = _SECONDS_PER_PREDICTED_PROMPT if spec.predicts_accept_rates else _SECONDS_PER_PROMPT
    seconds = per_prompt * spec.algorithm.prompts_per_iteration + _SECONDS_PER_SAMPLE * work.num_samples
    return Stage(name="allocation", seconds=seconds, bound="one CPU core; fewer algorithm.promptsPerIteration help")


def _speed(spec: JobSpec, gpu: Gpu, assumed: Assumptions) -> Speed:
    return Speed.of(gpu, spec.model, compute_share=assumed.compute_share, bandwidth_share=assumed.bandwidth_share)
