"""A stand-in for NVIDIA's driver, behind the functions of pynvml."""

from collections.abc import Sequence
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pynvml
import pytest


def nvidia_driver(
    folder: Path, monkeypatch: pytest.MonkeyPatch, *gpus: str, slices: Sequence[str] = (), version: str = "580.82.07"
) -> None:
    """Play a machine with these GPUs, on which `folder` is the only one on the PATH, and stands for /dev.

    Each is "name, MiB, compute capability" (default 9.0), with [N/A] for what the driver does not tell. The first one
    is divided into MIG `slices`, such as 3g.40gb.
    """
    devices = []
    for number, gpu in enumerate(gpus):
        name, mebibytes, capability = f"{gpu}, 9.0".split(", ")[:3]
        memory = SimpleNamespace(total=int(mebibytes) * 2**20) if mebibytes.isdecimal() else None
        numbers = tuple(map(int, capability.split("."))) if "." in capability else None
        devices.append({"Name": name, "UUID": f"GPU-{number}abc", "MemoryInfo": memory, "Capability": numbers})
    parts = [
        {
            "Name": f"{devices[0]['Name']} MIG {profile}",
            "UUID": f"MIG-{number}def",
            "MemoryInfo": SimpleNamespace(total=int(profile.rpartition(".")[2].removesuffix("gb")) * 10**9),
        }
        for number, profile in enumerate(slices)
    ]

    def told(value: Any, otherwise: int = pynvml.NVML_ERROR_NOT_SUPPORTED) -> Any:
        if value is None:
            raise pynvml.NVMLError(otherwise)
        return value

    functions = {
        "Init": lambda: told(gpus or None, pynvml.NVML_ERROR_LIBRARY_NOT_FOUND),
        "Shutdown": lambda: None,
        "SystemGetDriverVersion": lambda: version,
        "DeviceGetCount": lambda: len(devices),
        "DeviceGetHandleByIndex": devices.__getitem__,
        "DeviceGetName": lambda device: device["Name"],
        "DeviceGetUUID": lambda device: device["UUID"],
        "DeviceGetMemoryInfo": lambda device: told(device["MemoryInfo"]),
        "DeviceGetCudaComputeCapability": lambda device: told(device["Capability"]),
        "DeviceGetMaxMigDeviceCount": lambda device: told(7 if device is devices[0] and parts else None),
        "DeviceGetMigDeviceHandleByIndex": lambda _, index: told(
            dict(enumerate(parts)).get(index), pynvml.NVML_ERROR_NOT_FOUND
        ),
    }
    for name, function in functions.items():
        monkeypatch.setattr(pynvml, f"nvml{name}", function)
    monkeypatch.setenv("PATH", str(folder))
    monkeypatch.delenv("CUDA_VISIBLE_DEVICES", raising=False)
    monkeypatch.setattr("gvm_checks.local_gpus._DEVICE_FILES", folder)
