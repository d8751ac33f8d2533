"""The machine that a new job is sized for: the one that the options describe, or this one."""

import re
from dataclasses import replace

from gvm_api.gpu_time.gpus import GPUS
from gvm_checks.local_gpus import LocalGpu, detect_gpus
from gvm_checks.plan.machine import Machine, gpu_named
from gvm_cli.plan.command import memory_here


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
