"""What each rank of the learner runs on, and how fast the ranks reach each other."""

import re
import socket
import time
from dataclasses import dataclass
from importlib.metadata import distributions
from pathlib import Path

import torch
import torch.distributed as dist

_PACKAGES = re.compile(r"torch|transformers|deepspeed|gvm-operator|nvidia-nccl-cu\d+")
_DRIVER = Path("/proc/driver/nvidia/version")
_REDUCED_NUMBERS = {"cuda": 2**26, "cpu": 2**22}


@dataclass(frozen=True, kw_only=True, slots=True)
class RankFacts:
    """One rank's hardware, package versions and measurements."""

    host: str
    gpu: str
    """Name and memory; empty on a CPU."""
    gpu_name: str
    driver: str
    versions: dict[str, str]
    """Installed versions, by package name."""
    bytes_per_second: float
    """Bus bandwidth of an all-reduce, as nccl-tests define it. 0 with a single rank."""
    is_sum_right: bool
    peak_memory_share: float
    """Peak share of the GPU's memory that the rank has used so far. 0 on a CPU."""


def survey(device: torch.device, control: dist.ProcessGroup) -> list[RankFacts]:
    """The facts of all ranks. All of them must call it."""
    gpu = torch.cuda.get_device_properties(device) if device.type == "cuda" else None
    driver = re.search(r"\d+\.\d+(\.\d+)?", _DRIVER.read_text()) if _DRIVER.exists() else None
    peak_memory_share = torch.cuda.max_memory_reserved(device) / gpu.total_memory if gpu else 0.0
    bytes_per_second, is_sum_right = _all_reduce(device)
    facts = RankFacts(
        host=socket.gethostname(),
        gpu=f"{gpu.name} ({gpu.total_memory / 2**30:.0f} GiB)" if gpu else "",
        gpu_name=gpu.name if gpu else "",
        driver=driver[0] if driver else "",
        versions={name: dep.version for dep in distributions() if _PACKAGES.fullmatch(name := dep.name or "")},
        bytes_per_second=bytes_per_second,
        is_sum_right=is_sum_right,
        peak_memory_share=peak_memory_share,
    )
    gathered = [facts] * dist.get_world_size()
    dist.all_gather_object(gathered, facts, group=control)
    return gathered


def _all_reduce(device: torch.device) -> tuple[float, bool]:
    size, numbers = dist.get_world_size(), torch.ones(_REDUCED_NUMBERS[device.type], device=device)
    for _ in range(2):  # the first one sets up the connections
        begun = time.perf_counter()
        dist.all_reduce(numbers)
        lowest, highest = map(float, numbers.aminmax())  # waits for the GPU
    return 2 * (size - 1) / size * numbers.nbytes / (time.perf_counter() - begun), lowest == highest == size**2
