"""Finds this machine's NVIDIA GPUs, for every command that needs to know them."""

import os
import re
import shutil
import subprocess
import sys
from dataclasses import dataclass, replace
from functools import cache
from itertools import takewhile
from pathlib import Path

VARIABLE = "CUDA_VISIBLE_DEVICES"
DRIVER = 580
"""The oldest NVIDIA driver that runs CUDA 13, for which PyPI's torch and vLLM are built."""

_WSL_PROGRAMS = "/usr/lib/wsl/lib"
"""Where WSL 2 has nvidia-smi. It is not on the PATH under ssh or sudo."""
_DEVICE_FILES = Path("/dev")
_TIMEOUT_SECONDS = 30
_FIELDS = ("name", "memory.total", "compute_cap", "uuid")
_DEVICE_NAME = re.compile(r"\d+|(GPU|MIG)-.+")
_MIG_SLICE = re.compile(r"\s+MIG (\S*?(\d+)gb\S*)\s+Device\s+\d+: \(UUID: (\S+)\)")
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
    """Whether CUDA_VISIBLE_DEVICES gives a number beyond those of the GPUs that nvidia-smi lists."""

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
    """Its version. Empty if nvidia-smi does not tell, and None if only CUDA_VISIBLE_DEVICES suggests a driver."""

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
    drivers = query("driver_version", warns=True)
    if drivers and (listed := _listed_gpus()):
        chosen = sorted(listed, key=lambda gpu: (bool(gpu.why_unusable("bfloat16")), -(gpu.memory or 0)))
        return LocalGpus(devices=tuple(_named_gpus(names, listed) if names else chosen), driver=drivers[0][0])
    # A container may have GPUs without nvidia-smi.
    numbers = [str(number) for number, _ in enumerate(_DEVICE_FILES.glob("nvidia[0-9]*"))]
    return LocalGpus(devices=tuple(LocalGpu(id=name) for name in names or numbers), driver="" if numbers else None)


def _listed_gpus() -> list[LocalGpu]:
    """All GPUs in nvidia-smi's order. One that is divided into MIG slices is replaced by them."""
    gpus = []
    rows = query(*_FIELDS) or query(*_FIELDS[:2])  # old drivers refuse compute_cap
    for number, row in enumerate(rows):
        name, mebibytes, capability, uuid = (*row, "", "", "")[: len(_FIELDS)]
        version = re.fullmatch(r"(\d+)\.(\d+)", capability)
        gpus.append(
            LocalGpu(
                id=str(number),
                name=name,
                uuid=uuid,
                memory=int(mebibytes) * 2**20 if mebibytes.isdecimal() else None,
                capability=(int(version[1]), int(version[2])) if version else None,
            )
        )
    listings = dict(enumerate(re.split(r"^GPU \d+:", _nvidia_smi("-L"), flags=re.MULTILINE)[1:]))
    devices = [device for number, gpu in enumerate(gpus) for device in _slices(gpu, listings.get(number, "")) or [gpu]]
    return [replace(devices[0], id="0")] if len(devices) == 1 else devices


def _slices(gpu: LocalGpu, listing: str) -> list[LocalGpu]:
    """The MIG slices in a GPU's part of `nvidia-smi -L`. Only their profile, such as 3g.40gb, tells their memory."""
    return [
        replace(gpu, id=uuid, uuid=uuid, name=f"MIG {profile} of {gpu.name}", memory=int(gb) * 10**9, is_mig_slice=True)
        for profile, gb, uuid in _MIG_SLICE.findall(listing)
    ]


def _named_gpus(names: list[str], listed: list[LocalGpu]) -> list[LocalGpu]:
    """The GPUs with these numbers or starts of UUIDs. Nothing is known of those that nvidia-smi does not list."""

    def find_gpu(name: str) -> LocalGpu:
        matching = [gpu for gpu in listed if gpu.id == name or (not name.isdecimal() and gpu.uuid.startswith(name))]
        if len(matching) == 1:  # vLLM cannot resolve a shortened UUID, and CUDA refuses an ambiguous one
            return replace(matching[0], id=name if name.isdecimal() else matching[0].uuid)
        return LocalGpu(id=name, is_missing=name.isdecimal() and int(name) >= len(listed))

    return list(map(find_gpu, names))


def query(*fields: str, warns: bool = False) -> list[list[str]]:
    """A row of values for each GPU."""
    output = _nvidia_smi(f"--query-gpu={','.join(fields)}", "--format=csv,noheader,nounits", warns=warns)
    return [[value.strip() for value in line.split(",")] for line in output.splitlines() if line.strip()]


def _nvidia_smi(*arguments: str, warns: bool = False) -> str:
    """nvidia-smi's output. Empty if it is missing, fails or hangs. `warns` is for queries that all drivers know."""
    if (program := shutil.which("nvidia-smi") or shutil.which("nvidia-smi", path=_WSL_PROGRAMS)) is None:
        return ""
    try:
        process = subprocess.run(
            [program, *arguments], capture_output=True, text=True, timeout=_TIMEOUT_SECONDS, check=True
        )
    except subprocess.TimeoutExpired:
        _warn_once(f"nvidia-smi did not answer within {_TIMEOUT_SECONDS} s")
        return ""
    except (OSError, subprocess.CalledProcessError) as error:
        output = "" if isinstance(error, OSError) else f"{error.stdout} {error.stderr}"
        if warns:
            _warn_once(f"nvidia-smi failed ({' '.join(output.split()) or error})")
        return ""
    return process.stdout


@cache
def _warn_once(failure: str) -> None:
    print(f"gvm: warning: {failure}, so this machine's GPUs are not known; check the driver", file=sys.stderr)
