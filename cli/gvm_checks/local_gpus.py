"""Finds this machine's NVIDIA GPUs, for every command that needs to know them."""

import os
import re
import sys
from collections.abc import Callable
from dataclasses import dataclass, replace
from functools import cache
from itertools import takewhile
from pathlib import Path
from typing import Any

import pynvml

from gvm_checks.deadline import call_within

VARIABLE = "CUDA_VISIBLE_DEVICES"
DRIVER = 580
"""The oldest NVIDIA driver that runs CUDA 13, for which PyPI's torch and vLLM are built."""

_DEVICE_FILES = Path("/dev")
_TIMEOUT_SECONDS = 30
_DEVICE_NAME = re.compile(r"\d+|(GPU|MIG)-.+")
_NOT_TOLD = (
    pynvml.NVML_ERROR_NOT_SUPPORTED,
    pynvml.NVML_ERROR_NO_PERMISSION,
    pynvml.NVML_ERROR_NOT_FOUND,
    pynvml.NVML_ERROR_FUNCTION_NOT_FOUND,
)
_CUDA_13, _BFLOAT16 = (7, 5), (8, 0)
"""The lowest compute capabilities that support CUDA 13 and bfloat16."""


@dataclass(frozen=True, kw_only=True, slots=True)
class LocalGpu:
    """A whole GPU or a MIG slice. What the driver does not tell is None."""

    id: str
    """Selects it in CUDA_VISIBLE_DEVICES."""
    name: str = "GPU"
    uuid: str = ""
    memory: int | None = None
    """Bytes."""
    capability: tuple[int, int] | None = None
    is_mig_slice: bool = False
    is_missing: bool = False
    """Whether CUDA_VISIBLE_DEVICES gives a number beyond those of the GPUs that the driver lists."""

    def why_unusable(self, dtype: str) -> str:
        """Why it cannot run a model in this dtype. Empty if it can, or if its compute capability is not known."""
        # Every model needs CUDA 13. Only bfloat16 needs a higher capability than that.
        for needed, feature in ((_CUDA_13, "CUDA 13"), (_BFLOAT16 if dtype == "bfloat16" else _CUDA_13, dtype)):
            if self.capability is not None and self.capability < needed:
                has, needs = (f"{major}.{minor}" for major, minor in (self.capability, needed))
                return f"this machine's {self.name} has compute capability {has}, and {feature} needs {needs}"
        return ""


@dataclass(frozen=True, kw_only=True, slots=True)
class LocalGpus:
    """The GPUs that a program started here may use, in the order in which a run takes them."""

    devices: tuple[LocalGpu, ...] = ()
    driver: str | None = None
    """Its version. Empty if NVML is missing, and None if only CUDA_VISIBLE_DEVICES suggests a driver."""

    @property
    def has_old_driver(self) -> bool:
        """Whether the driver is known to be older than DRIVER."""
        major = (self.driver or "").partition(".")[0]
        return major.isdecimal() and int(major) < DRIVER


def detect_gpus() -> LocalGpus:
    """The GPUs in CUDA_VISIBLE_DEVICES, or else all: first those that support bfloat16, and among them the largest."""
    named = os.environ.get(VARIABLE)
    # CUDA ignores everything from the first entry that names no device, such as -1.
    names = list(takewhile(_DEVICE_NAME.fullmatch, (name.strip() for name in (named or "").split(","))))
    if named is not None and not names:
        return LocalGpus()
    driver, listed = _ask_driver()
    if listed:
        chosen = sorted(listed, key=lambda gpu: (bool(gpu.why_unusable("bfloat16")), -(gpu.memory or 0)))
        return LocalGpus(devices=tuple([_named_gpu(name, listed) for name in names] or chosen), driver=driver)
    # A container may have GPUs without NVML.
    numbers = [str(number) for number, _ in enumerate(_DEVICE_FILES.glob("nvidia[0-9]*"))]
    return LocalGpus(devices=tuple(LocalGpu(id=name) for name in names or numbers), driver="" if numbers else None)


def _ask_driver() -> tuple[str, list[LocalGpu]]:
    """The driver's version and its GPUs. Nothing if it is missing, fails or hangs."""

    def ask() -> tuple[str, list[LocalGpu]]:
        pynvml.nvmlInit()
        try:
            return pynvml.nvmlSystemGetDriverVersion(), _listed_gpus()
        finally:
            pynvml.nvmlShutdown()

    try:
        return call_within(_TIMEOUT_SECONDS, ask)
    except TimeoutError:
        _warn_once(f"NVIDIA's driver did not answer within {_TIMEOUT_SECONDS} s")
    except pynvml.NVMLError as error:
        if error.value != pynvml.NVML_ERROR_LIBRARY_NOT_FOUND:
            _warn_once(f"NVIDIA's driver failed ({error})")
    return "", []


def _listed_gpus() -> list[LocalGpu]:
    """All GPUs in the order of NVML and nvidia-smi. One that is divided into MIG slices is replaced by them."""
    gpus: list[LocalGpu] = []
    for number in range(pynvml.nvmlDeviceGetCount()):
        handle = pynvml.nvmlDeviceGetHandleByIndex(number)
        capability = _if_told(pynvml.nvmlDeviceGetCudaComputeCapability, handle)
        places = range(_if_told(pynvml.nvmlDeviceGetMaxMigDeviceCount, handle) or 0)
        slices = list(filter(None, (_if_told(pynvml.nvmlDeviceGetMigDeviceHandleByIndex, handle, at) for at in places)))
        for device in slices or [handle]:
            uuid, memory = pynvml.nvmlDeviceGetUUID(device), _if_told(pynvml.nvmlDeviceGetMemoryInfo, device)
            gpus.append(
                LocalGpu(
                    id=uuid if slices else str(number),
                    name=pynvml.nvmlDeviceGetName(device),
                    uuid=uuid,
                    memory=memory.total if memory else None,
                    capability=capability,
                    is_mig_slice=bool(slices),
                )
            )
    return [replace(gpus[0], id="0")] if len(gpus) == 1 else gpus


def _if_told(query: Callable[..., Any], *arguments: object) -> Any:
    """The answer of NVML, or None if this GPU has none, or does not give it to this container."""
    try:
        return query(*arguments)
    except pynvml.NVMLError as error:
        if error.value not in _NOT_TOLD:
            raise
        return None


def _named_gpu(name: str, listed: list[LocalGpu]) -> LocalGpu:
    """The GPU with this number or start of a UUID. Nothing is known of one that the driver does not list."""
    matching = [gpu for gpu in listed if gpu.id == name or (not name.isdecimal() and gpu.uuid.startswith(name))]
    if len(matching) == 1:  # vLLM cannot resolve a shortened UUID, and CUDA refuses an ambiguous one
        return replace(matching[0], id=name if name.isdecimal() else matching[0].uuid)
    return LocalGpu(id=name, is_missing=name.isdecimal() and int(name) >= len(listed))


@cache
def _warn_once(failure: str) -> None:
    print(f"gvm: warning: {failure}, so this machine's GPUs are not known; check the driver", file=sys.stderr)
