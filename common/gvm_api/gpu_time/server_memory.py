"""What fits on the GPUs of a vLLM server: its share of the weights, and sequences in the remaining memory."""

import re
from collections.abc import Mapping
from dataclasses import dataclass

from gvm_api.errors import SpecError
from gvm_api.gpu_time.gpus import GB
from gvm_api.model_size import ModelSize
from gvm_api.spec import JobSpec
from gvm_api.spec.roles import USUAL_CONCURRENCY

SHARE, SLEEP_MODE = "gpu-memory-utilization", "enable-sleep-mode"
FIXED_CACHE = "kv-cache-memory-bytes"
"""The option with which vLLM takes a cache of a given size, and ignores gpu-memory-utilization."""
SHARE_TAKEN = 0.92
"""The share of its GPUs that a server gets, unless a learner stays on them. vLLM's default depends on its release."""
CUDA_CONTEXT = round(1.5 * GB)
"""Bytes that CUDA and NCCL keep on a GPU for a learner, and that neither its torch nor a server can use."""
_LARGE_GPU, _MOST_CONCURRENCY = 75 * GB, 1024
"""From this memory on, a GPU decodes so many responses at once. vLLM's default is the same."""
_USUAL_LENGTH = 0.25
"""The share of the longest sequence that a running one holds: it is half done, and ends at half of the limit."""
_PREFILL_TOKENS = 8192
"""vLLM's default for max-num-batched-tokens on large GPUs."""


@dataclass(frozen=True, kw_only=True, slots=True)
class ServerMemory:
    """Bytes on each GPU of a server."""

    usable: int
    """Memory that vLLM may use."""
    weights: int
    working_space: int
    """Activations of a prefill, logits of a step, CUDA context and graphs. An estimate."""
    cache_per_key: float
    """The key and the value of one token in one layer."""
    cache_per_sequence: float
    """Keys and values of a sequence of full length, and its state in recurrent layers."""
    concurrency_range: tuple[int, int]
    """The fewest and the most responses at once that the job, the GPU and the model allow."""

    @property
    def concurrency(self) -> int:
        """Responses at once: as many of the usual length as the cache holds, in steps of the fewest."""
        fewest, most = self.concurrency_range
        return min(most, max(1, int(self.num_sequences / _USUAL_LENGTH / fewest)) * fewest)

    @property
    def cache(self) -> int:
        """Memory left for keys and values. Negative if not even the weights fit."""
        return self.usable - self.weights - self.working_space

    @property
    def num_sequences(self) -> int:
        """Number of full-length sequences that fit at the same time."""
        return max(0, int(self.cache / self.cache_per_sequence))

    def parts(self) -> Mapping[str, int]:
        """Bytes by part, in the order of a table."""
        return {"weights": self.weights, "working space": self.working_space, "KV cache": max(0, self.cache)}


def server_memory(
    spec: JobSpec, size: ModelSize, *, value_bytes: int, gpu_memory: int, num_parameters: int | None = None
) -> ServerMemory:
    """`memory_with_options` for the servers of a job."""
    return memory_with_options(
        {**spec.rollout.engine_args, "tensor-parallel-size": spec.rollout.tensor_parallel_size},
        size,
        longest=spec.longest_sequence,
        concurrency=spec.rollout.fixed_concurrency,
        value_bytes=value_bytes,
        gpu_memory=gpu_memory,
        num_parameters=num_parameters,
    )


def memory_with_options(
    options: Mapping[str, object],
    size: ModelSize,
    *,
    longest: int,
    concurrency: int | None,
    value_bytes: int,
    gpu_memory: int,
    num_parameters: int | None = None,
) -> ServerMemory:
    """Calculate a server's memory, without the states of recurrent layers.

    Args:
        options: vLLM's options, by their names on its command line.
        longest: tokens of the longest sequence.
        concurrency: responses at once. None: as the GPU and the cache allow.
        value_bytes: size of a weight, and of a cached value unless kv-cache-dtype says otherwise.
        gpu_memory: memory of one GPU, in bytes.
        num_parameters: the model's exact number, if it is known.

    Raises:
        ValueError: a size in engineArgs is not a number.
    """
    tensor, pipeline = (_size(options, f"{kind}-parallel-size", 1) for kind in ("tensor", "pipeline"))
    # vLLM refuses to start unless the recurrent states of all responses fit.
    most = _MOST_CONCURRENCY if gpu_memory >= _LARGE_GPU and not size.has_state else USUAL_CONCURRENCY
    cached = 1 if str(options.get("kv-cache-dtype", "auto")).startswith("fp8") else value_bytes
    # If there are fewer heads than GPUs, several GPUs keep the same ones.
    per_key = 2 * max(1.0, size.num_kv_heads / tensor) * size.head_dim * cached / pipeline
    prefill = _size(options, "max-num-batched-tokens", _PREFILL_TOKENS)
    activations = prefill * (2 * size.used_mlp_width / tensor + 4 * size.width) * value_bytes
    weights = (num_parameters or size.num_parameters) * value_bytes // (tensor * pipeline)
    working_space = int(activations + 2 * 4 * (concurrency or most) * size.num_vocab + GB)
    cache, share = _size(options, FIXED_CACHE, 0), float(str(options.get(SHARE, SHARE_TAKEN)))
    return ServerMemory(
        usable=weights + working_space + cache if cache else int(gpu_memory * share),
        weights=weights,
        working_space=working_space,
        cache_per_key=per_key,
        cache_per_sequence=per_key * size.keys_seen(longest),
        concurrency_range=(concurrency or USUAL_CONCURRENCY, concurrency or most),
    )


def num_places(concurrency: int, num_probes: int, options: Mapping[str, object]) -> int:
    """vLLM's max-num-seqs. Probes need places of their own, because a priority evicts no running request."""
    tokens = str(options.get("max-num-batched-tokens"))  # vLLM demands a token of each step for each place
    return min(concurrency + num_probes, int(tokens)) if tokens.isdecimal() else concurrency + num_probes


def pipeline_size(spec: JobSpec) -> int:
    """GPUs among which a server divides the layers."""
    return int(spec.rollout.engine_args.get("pipeline-parallel-size", 1))


def _size(args: Mapping[str, object], name: str, default: int) -> int:
    """An option that vLLM also accepts with a suffix: 8k is 8,000, and 8K is 8,192."""
    text = str(args.get(name, default))
    match = re.fullmatch(r"(\d+(?:\.\d+)?)([kmgtKMGT]?)", text.replace("_", ""))
    if match is None:
        raise SpecError(f"spec.rollout.engineArgs.{name}", f"{text} is not a size", "write it like 8192, 8k or 20G")
    number, suffix = match.groups()
    power = "kmgt".index(suffix.lower()) + 1 if suffix else 0
    return int(float(number) * (1024 if suffix.isupper() else 1000) ** power)
