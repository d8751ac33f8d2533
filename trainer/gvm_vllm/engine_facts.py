"""What the learner needs to know about a server: its places and memory, its NCCL, and whether it is working."""

import time
from functools import lru_cache
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from vllm.config import VllmConfig

_PROGRESS = ("vllm:generation_tokens", "vllm:prompt_tokens")


def describe(config: VllmConfig) -> dict[str, float | str | None]:
    """The answer to `GET /gvm/v1/info`. What a server does not have, or does not use, is None."""
    from vllm import __version__

    tokens, transfer = config.cache_config.kv_cache_size_tokens, config.weight_transfer_config
    return {
        "vllm_version": __version__,
        "cache_tokens": tokens and tokens * config.parallel_config.data_parallel_size,
        "places": config.scheduler_config.max_num_seqs * config.parallel_config.data_parallel_size,
        "memory_share": config.cache_config.gpu_memory_utilization,
        "can_sleep": config.model_config.enable_sleep_mode,
        "nccl_version": _nccl_version() if transfer is not None and transfer.backend == "nccl" else None,
    }


def _nccl_version() -> int:
    from vllm.distributed.device_communicators.pynccl_wrapper import NCCLLibrary

    return int(NCCLLibrary().ncclGetRawVersion())


def num_processed() -> int:
    """Tokens that the engine has read or generated for anybody, up to a second ago. 0 with --disable-log-stats."""
    return _num_processed(int(time.monotonic()))


@lru_cache(maxsize=1)
def _num_processed(_second: int) -> int:
    from vllm.v1.metrics.reader import get_metrics_snapshot

    return sum(metric.value for metric in get_metrics_snapshot() if metric.name in _PROGRESS)
