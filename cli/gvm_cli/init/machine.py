"""The machine that a new job is sized for: the one that the options describe, or this one."""

import re
from dataclasses import dataclass, replace

from gvm_checks.local_gpus import LocalGpu, detect_gpus
from gvm_checks.plan.gpus import DEFAULT_GPU, GPUS, GPUS_PER_NODE, gpu_named
from gvm_checks.plan.learner import PROCESS_MEMORY
from gvm_cli.plan.command import memory_here

_HOST_PER_GPU_MEMORY = 4
"""Another machine is taken to have at most this many times the memory of its GPUs."""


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


def choose_machine(num_gpus: int, gpu: str, host_memory: str = "") -> Machine:
    """The machine that --gpus, --gpu and --host-memory describe. What they leave open is detected or assumed.

    Raises:
        ValueError: an option is invalid, or the job is for this machine and cannot run on its GPUs.
    """
    if gpu and not num_gpus:
        raise ValueError(f"--gpu {gpu} does not apply to --gpus 0; remove it, or give the number of GPUs")
    if gpu:
        machine = Machine(num_gpus=num_gpus, gpu=gpu_named(gpu))
    else:
        machine = _this_machine(num_gpus) if num_gpus else Machine(num_gpus=0, host_memory=memory_here())
    return replace(machine, host_memory=_bytes(host_memory), memory_option=host_memory) if host_memory else machine


def _this_machine(num_gpus: int) -> Machine:
    local = detect_gpus()
    if local.driver is None:
        return Machine(num_gpus=num_gpus, origin="assumed; give yours with --gpu")
    used, is_for_here = local.devices[:num_gpus], num_gpus <= len(local.devices)
    problem = next(filter(None, (device.why_unusable("bfloat16") for device in used)), "")
    if num_gpus > 1 and any(device.is_mig_slice for device in used):
        problem = problem or "this machine's GPUs are MIG slices, which NCCL cannot connect"
    if problem and is_for_here:
        raise ValueError(
            f"--gpus {num_gpus}: {problem}; lower --gpus (0 uses the CPU), or give another machine's --gpu"
        )
    smallest = min(used, key=lambda device: device.memory or 0)
    machine = _closest_known(smallest, num_gpus)
    if machine.origin and not is_for_here:
        machine = replace(machine, origin=f"{machine.origin}; this machine has only {len(local.devices)}")
    return replace(machine, host_memory=memory_here() if is_for_here else None, problem=problem or machine.problem)


def _closest_known(device: LocalGpu, num_gpus: int) -> Machine:
    if device.memory is None:
        return Machine(
            num_gpus=num_gpus, problem=f"nvidia-smi does not tell the memory of this machine's {device.name}"
        )
    # With ECC, drivers report a little less than the nominal memory.
    no_larger = [name for name, card in GPUS.items() if card.memory <= 1.02 * device.memory]
    if not no_larger:
        size = round(device.memory / (10**9 if device.is_mig_slice else 2**30))
        problem = f"this machine's {device.name} has {size} GB, less than any GPU that gvm plan knows"
        return Machine(num_gpus=num_gpus, problem=problem)
    same = [name for name in no_larger if re.search(rf"\b{re.sub(r'^RTX-|-[48]0$', '', name)}\b", device.name)]
    same = [] if device.is_mig_slice else same
    return Machine(
        num_gpus=num_gpus,
        gpu=max(same or no_larger, key=lambda name: GPUS[name].memory),
        origin="detected" if same else f"the closest in memory to this machine's {device.name}",
    )


def _bytes(size: str) -> int:
    """A size as Kubernetes or people write it: 32Gi, 32GiB, 34G or 34GB. A plain number is in GiB."""
    parts = re.fullmatch(r"(\d{1,7}(?:\.\d+)?) ?(?:([MGT])(I?)B?)?", size.strip().upper())
    if parts is None or not float(parts[1]):
        raise ValueError(f"--host-memory {size!r} is not a size; write it like 32Gi")
    number, prefix, binary = parts.groups()
    base = 1000 if prefix and not binary else 1024
    return max(1, int(float(number) * base ** ("MGT".index(prefix or "G") + 2)))
