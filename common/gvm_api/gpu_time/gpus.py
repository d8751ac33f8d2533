"""GPUs with their makers' figures. Peak rates are for dense matrices, without sparsity."""

from dataclasses import dataclass

GB = 10**9
PCIE = 32e9
"""Bytes per second in each direction of PCIe 4.0 x16."""


@dataclass(frozen=True, kw_only=True, slots=True)
class Gpu:
    """One GPU."""

    memory: int
    """Bytes; drivers report a little more than these decimal gigabytes."""
    bandwidth: float
    """Bytes per second."""
    bfloat16: float
    """Floating-point operations per second on tensor cores."""
    float32: float
    """The same in float32, for which torch uses no tensor cores by default."""
    link: float = PCIE
    """Bytes per second to the other GPUs of its node, in each direction."""


GPUS = {
    "A10G": Gpu(memory=24 * GB, bandwidth=600e9, bfloat16=70e12, float32=35e12),
    "L4": Gpu(memory=24 * GB, bandwidth=300e9, bfloat16=121e12, float32=30e12),
    "RTX-4090": Gpu(memory=24 * GB, bandwidth=1008e9, bfloat16=165e12, float32=83e12),
    "A100-40": Gpu(memory=40 * GB, bandwidth=1555e9, bfloat16=312e12, float32=19.5e12, link=300e9),
    "L40S": Gpu(memory=48 * GB, bandwidth=864e9, bfloat16=362e12, float32=92e12),
    "A100-80": Gpu(memory=80 * GB, bandwidth=2039e9, bfloat16=312e12, float32=19.5e12, link=300e9),
    "H100": Gpu(memory=80 * GB, bandwidth=3350e9, bfloat16=989e12, float32=67e12, link=450e9),
    "H20": Gpu(memory=96 * GB, bandwidth=4000e9, bfloat16=148e12, float32=44e12, link=450e9),
    "H200": Gpu(memory=141 * GB, bandwidth=4800e9, bfloat16=989e12, float32=67e12, link=450e9),
    "B200": Gpu(memory=180 * GB, bandwidth=7700e9, bfloat16=2250e12, float32=75e12, link=900e9),
}
"""By name, smallest memory first. Data centre GPUs have the figures of their fastest variant (SXM)."""
_DRIVER_NAMES = {
    "GeForce RTX 4090": "RTX-4090",
    "A100-SXM4-40GB": "A100-40",
    "A100-PCIE-40GB": "A100-40",
    "A100-SXM4-80GB": "A100-80",
    "A100 80GB PCIe": "A100-80",
    "H100 80GB HBM3": "H100",
}


def gpu_called(driver_name: str) -> Gpu | None:
    """The GPU with the peak rates of a device, such as NVIDIA H200. None for slower variants and for MIG slices."""
    name = driver_name.removeprefix("NVIDIA ")
    return GPUS.get(_DRIVER_NAMES.get(name, name))
