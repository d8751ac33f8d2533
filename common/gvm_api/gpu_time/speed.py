"""The rates that a GPU reaches in practice."""

from dataclasses import dataclass
from typing import Self

from gvm_api import resolved
from gvm_api.gpu_time.gpus import PCIE, Gpu
from gvm_api.spec import ModelSpec

COMPUTE_SHARE = 0.4
"""Share of a GPU's peak compute rate that matrix products and attention reach."""
BANDWIDTH_SHARE = 0.6
"""Share of its peak memory bandwidth reached in decoding and in elementwise operations."""
STEP_SECONDS = 0.005
"""Shortest time of a decoding step, for scheduling and kernel launches."""
LINK_SHARE = 0.6
"""Share of the peak rate of NVLink and PCIe that transfers reach. An estimate."""
HOST_RATE = LINK_SHARE * PCIE
"""Bytes per second between a GPU and its host."""


@dataclass(frozen=True, kw_only=True, slots=True)
class Speed:
    """One GPU at work on a model."""

    operations: float
    """Floating-point operations per second."""
    bandwidth: float
    link: float
    """Bytes per second in its own memory, and to the other GPUs of its node."""
    value_bytes: int
    """The size of a weight or an activation."""

    @classmethod
    def of(
        cls,
        gpu: Gpu,
        model: ModelSpec,
        *,
        compute_share: float = COMPUTE_SHARE,
        bandwidth_share: float = BANDWIDTH_SHARE,
    ) -> Self:
        """That of a GPU in the precision of a job's model."""
        value_bytes = resolved.value_bytes(model, on_gpu=True)
        return cls(
            operations=compute_share * (gpu.float32 if value_bytes == 4 else gpu.bfloat16),
            bandwidth=bandwidth_share * gpu.bandwidth,
            link=LINK_SHARE * gpu.link,
            value_bytes=value_bytes,
        )


def hand_over_seconds(learner_bytes: int, server_bytes: int) -> float:
    """Time in which a colocated learner and a server, with so many bytes on a GPU, each move to the host and back."""
    return 2 * (learner_bytes + server_bytes) / HOST_RATE
