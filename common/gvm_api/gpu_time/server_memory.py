"""What fits on the GPUs of a vLLM server: its share of the weights, and sequences in the remaining memory."""

import re
from collections.abc import Mapping
from dataclasses import dataclass

from gvm_api.errors import SpecError
from gvm_api.gpu_time.gpus import GB
from gvm_api.model_size import ModelSize
from gvm_api.spec import JobSpec

FIXED_CACHE = "kv-cache-memory-bytes"
"""The option with which vLLM takes a cache of a given size, and ignores gpu-memory-utilization."""
SHARE_TAKEN = 0.92
"""vLLM's default for gpu-memory-utilization."""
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
    """Calculate a server's memory, without the states of recurrent layers.

    Args:
        spec: the job's spec.
        size: the model's sizes.
        value_bytes: size of a weight, and of a cached value unless kv-cache-dtype says otherwise.
        gpu_memory: memory of one GPU, in bytes.
        num_parameters: the model's exact number, if it is known.

    Raises:
        ValueError: a size in engineArgs is not a number.
    """
    args, tensor, pipeline = spec.rollout.engine_args, spec.rollout.tensor_parallel_size, pipeline_size(spec)
    cached = 1 if str(args.get("kv-cache-dtype", "auto")).startswith("fp8") else value_bytes
    # If there are fewer heads than GPUs, several GPUs keep the same ones.
    per_key = 2 * max(1.0, size.num_kv_heads / tensor) * size.head_dim * cached / pipeline
    prefill = _size(args, "max-num-batched-tokens", _PREFILL_TOKENS)
    activations = prefill * (2 * size.used_mlp_width / tensor + 4 * size.width) * value_bytes
    weights = (num_parameters or size.num_parameters) * value_bytes // (tensor * pipeline)
    working_space = int(activations + 2 * 4 * spec.rollout.concurrency * size.num_vocab + GB)
    cache, share = _size(args, FIXED_CACHE, 0), float(args.get("gpu-memory-utilization", SHARE_TAKEN))
    return ServerMemory(
        usable=weights + working_space + cache if cache else int(gpu_memory * share),
        weights=weights,
        working_space=working_space,
        cache_per_key=per_key,
        cache_per_sequence=per_key * size.keys_seen(spec.longest_sequence),
    )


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
