"""What each kind of token takes in a job on GPUs, as far as the job and the model's size tell."""

from typing import NamedTuple

from gvm_api import resolved
from gvm_api.gpu_time.gpus import GPUS, Gpu
from gvm_api.gpu_time.lengths import assumed_lengths
from gvm_api.gpu_time.passes import TokenWork, elementwise_bytes
from gvm_api.gpu_time.sampling import sampling_time
from gvm_api.gpu_time.server_memory import server_memory
from gvm_api.gpu_time.speed import Speed, hand_over_seconds
from gvm_api.model_size import ModelSize
from gvm_api.spec import JobSpec

_PRICED_GPUS = ("H100", "H200", "B200")
"""Most published runs had the first. The others are for models that its memory cannot serve."""


class GpuSeconds(NamedTuple):
    """The time of one GPU, on average over an iteration."""

    generated: float
    """For a generated token, with its share of the wait for the longest response."""
    prefilled: float
    trained: float
    """For a token in a forward pass of the learner, and in an update."""
    hand_over: float
    """GPU seconds for waking a colocated learner and then its servers. 0 unless they may take turns."""


def priced_gpu(spec: JobSpec, size: ModelSize) -> Gpu:
    """The GPU whose times give a job's prices. It does not depend on the hardware, so neither does the allocation."""
    value_bytes, candidates = resolved.value_bytes(spec.model, on_gpu=True), [GPUS[name] for name in _PRICED_GPUS]
    for gpu in candidates:
        if server_memory(spec, size, value_bytes=value_bytes, gpu_memory=gpu.memory).num_sequences:
            return gpu
    return candidates[-1]


def gpu_seconds(spec: JobSpec, size: ModelSize, speed: Speed, *, gpu_memory: int) -> GpuSeconds:
    """The times at the lengths that `gvm plan` assumes, without the learner's traffic and offloading."""
    prompt, response = assumed_lengths(spec)
    rollout, num_samples = spec.rollout, spec.batch_size

    def forward(length: int) -> TokenWork:
        return TokenWork(
            matrices=2 * size.num_multiplied,
            attention=size.operations_per_key * size.keys_seen((length + 1) / 2),
            elementwise=elementwise_bytes(size, speed.value_bytes, has_adapter=spec.model.lora is not None),
        )

    server = server_memory(spec, size, value_bytes=speed.value_bytes, gpu_memory=gpu_memory)
    sampling = sampling_time(
        spec,
        size,
        server,
        speed,
        prompt_token=forward(prompt),
        num_samples=num_samples,
        prompt_tokens=prompt,
        response_tokens=response,
    )
    num_gpus = rollout.replicas * max(1, rollout.resources.num_gpus)
    hand_over = hand_over_seconds(_learner_bytes(spec, size, speed.value_bytes), server.weights)
    return GpuSeconds(
        generated=num_gpus * sampling.decoding / (num_samples * response),
        prefilled=forward(prompt + response).seconds(speed),
        trained=forward(prompt + response).in_training(spec).seconds(speed),
        hand_over=num_gpus * hand_over if rollout.shares_gpus and not spec.algorithm.max_staleness else 0.0,
    )


def _learner_bytes(spec: JobSpec, size: ModelSize, value_bytes: int) -> int:
    """What a colocated learner keeps on each GPU between updates. An adapter is too small to count."""
    weights = value_bytes * size.num_parameters
    if spec.model.lora is not None:
        return weights
    optimiser = 12 * size.num_parameters // spec.learner.processes_per_node if spec.learner.offload == "none" else 0
    return weights * (1 + (spec.algorithm.kl_coefficient > 0)) + optimiser
