"""What fits on the GPUs of a vLLM server: its share of the weights, and sequences in the remaining memory. Pure."""

import re
from collections.abc import Mapping
from dataclasses import dataclass

from gvm_api.errors import SpecError
from gvm_api.spec import JobSpec
from gvm_cli.plan.gpus import GB
from gvm_cli.plan.model_shape import ModelShape

FIXED_CACHE = "kv-cache-memory-bytes"
"""The option with which vLLM takes a cache of a given size, and ignores gpu-memory-utilization."""
SHARE_TAKEN = 0.92
"""vLLM's default for gpu-memory-utilization."""
_PREFILL_TOKENS = 8192
"""vLLM's default for max-num-batched-tokens on large GPUs."""
_MAMBA_STATE = 2 * 128
"""Values in the state of a Mamba-2 layer per unit of the model's width, at its default expansion and state size."""


@dataclass(frozen=True, kw_only=True, slots=True)
class ServerMemory:
    """Bytes on each GPU of a server."""

    usable: int
    """Memory that vLLM may use."""
    weights: int
    working_space: int
    """Activations of a prefill, logits of a step, CUDA context and graphs. An estimate."""
    cache_per_token: float
    """Keys and values of one token, if all layers see everything."""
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


def server_memory(spec: JobSpec, shape: ModelShape, *, longest: int, value_bytes: int, gpu_memory: int) -> ServerMemory:
    """Calculate a server's memory.

    Args:
        spec: the job's spec.
        shape: the model's sizes.
        longest: tokens of the longest sequence, prompt and response together.
        value_bytes: size of a weight, and of a cached value unless kv-cache-dtype says otherwise.
        gpu_memory: memory of one GPU, in bytes.

    Raises:
        ValueError: a size in engineArgs is not a number.
    """
    args = spec.rollout.engine_args
    tensor, pipeline = spec.rollout.tensor_parallel_size, int(args.get("pipeline-parallel-size", 1))
    cached = 1 if str(args.get("kv-cache-dtype", "auto")).startswith("fp8") else value_bytes
    # If there are fewer heads than GPUs, several GPUs keep the same ones.
    per_layer = 2 * max(1.0, shape.num_pairs / tensor) * shape.head_dim * cached / pipeline
    prefill = _size(args, "max-num-batched-tokens", _PREFILL_TOKENS)
    activations = prefill * (2 * shape.mlp_width / tensor + 4 * shape.width) * value_bytes
    weights = shape.num_parameters * value_bytes // (tensor * pipeline)
    working_space = int(activations + 2 * 4 * spec.rollout.concurrency * shape.num_vocab + GB)
    cache, share = _size(args, FIXED_CACHE, 0), float(args.get("gpu-memory-utilization", SHARE_TAKEN))
    return ServerMemory(
        usable=weights + working_space + cache if cache else int(gpu_memory * share),
        weights=weights,
        working_space=working_space,
        cache_per_token=max(1, shape.num_layers - shape.num_recurrent) * per_layer,
        cache_per_sequence=max(1, shape.keys_seen(longest)) * per_layer + _state_bytes(shape) / (tensor * pipeline),
    )


def _state_bytes(shape: ModelShape) -> int:
    """The state of one sequence in all recurrent layers, in float32. An unknown kind of layer counts as Mamba-2."""
    num_values = 0
    if heads := shape.details.linear_attention:
        num_values = heads.num_value_heads * heads.key_dim * heads.value_dim + 3 * heads.convolved_width
    elif shape.has_unknown_layers:
        num_values = _MAMBA_STATE * shape.width
    return 4 * shape.num_recurrent * num_values


def _size(args: Mapping[str, object], name: str, default: int) -> int:
    """An option that vLLM also accepts with a suffix: 8k is 8,000, and 8K is 8,192."""
    text = str(args.get(name, default))
    match = re.fullmatch(r"(\d+(?:\.\d+)?)([kmgtKMGT]?)", text)
    if match is None:
        raise SpecError(f"spec.rollout.engineArgs.{name}", f"{text} is not a size", "write it like 8192, 8k or 20G")
    number, suffix = match.groups()
    power = "kmgt".index(suffix.lower()) + 1 if suffix else 0
    return int(float(number) * (1024 if suffix.isupper() else 1000) ** power)
