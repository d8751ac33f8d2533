"""The GPUs and the host memory for which a layout is planned. Pure."""

from dataclasses import dataclass

from gvm_api.gpu_time.gpus import GPUS
from gvm_checks.plan.learner import PROCESS_MEMORY

_HOST_PER_GPU_MEMORY = 4
"""Another machine is taken to have at most this many times the memory of its GPUs."""
DEFAULT_GPU = "A100-80"
GPUS_PER_NODE = 8


@dataclass(frozen=True, kw_only=True, slots=True)
class Machine:
    """GPUs of one type, on nodes of up to eight."""

    num_gpus: int
    gpu: str = DEFAULT_GPU
    host_memory: int | None = None
    """Bytes of each node, if they are known."""
    memory_option: str = ""
    """The value of --host-memory, if that is where they come from."""
    process_memory: int = PROCESS_MEMORY
    """Bytes of host memory to allow for each process, beyond those that can be calculated."""
    origin: str = ""
    """Tells the user where the type comes from, if not from --gpu."""
    problem: str = ""
    """Why no job can be sized for it."""

    @property
    def nodes(self) -> list[int]:
        """GPUs of each node."""
        return [min(GPUS_PER_NODE, left) for left in range(self.num_gpus, 0, -GPUS_PER_NODE)]

    @property
    def node_memory(self) -> int:
        """Bytes of host memory that the job may use on a node."""
        return self.host_memory or _HOST_PER_GPU_MEMORY * GPUS[self.gpu].memory * self.nodes[0]

    @property
    def described_memory(self) -> str:
        """`node_memory` and where it comes from, for messages."""
        size = f"{self.node_memory / 2**30:.0f} GiB"
        if self.host_memory is None:
            return f"an assumed {size} (give yours with --host-memory)"
        return f"the {size} of --host-memory" if self.memory_option else f"this machine's {size}"


def gpu_named(name: str, *, source: str = "--gpu") -> str:
    """The spelling of a name in the table. `source` says where the name was given.

    Raises:
        ValueError: the GPU is not in the table.
    """
    wanted = name.upper().replace(" ", "-").replace("_", "-").removesuffix("GB")
    if wanted not in GPUS:
        raise ValueError(f"{source} {name!r} is not known; give one of {', '.join(GPUS)}")
    return wanted
