"""Checks the compilers with which a job builds its GPU kernels. docs/tutorials/gpu-node.md lists them."""

import shutil
import sysconfig
from collections.abc import Mapping
from importlib.util import find_spec
from pathlib import Path

from gvm_api.errors import SpecError
from gvm_checks.local_gpus import LocalGpu

_INSTALL = "install what is missing, on Debian or Ubuntu with sudo apt-get install build-essential python3-dev"

_HOPPER, _BLACKWELL = 9, 10
"""The major compute capabilities of H100 and B200."""


def triton_problem(environment: Mapping[str, str]) -> SpecError | None:
    """What Triton lacks to build the C module that launches its kernels. It is looked for where Triton looks."""
    names = [environment["CC"]] if "CC" in environment else ["gcc", "clang"]
    compiler = next(filter(None, (shutil.which(name, path=environment.get("PATH")) for name in names)), None)
    headers = Path(sysconfig.get_path("include", "posix_prefix"))
    missing = [] if compiler else [f"a C compiler ({' or '.join(names)})"]
    missing += [] if (headers / "Python.h").is_file() else [f"Python's headers ({headers / 'Python.h'})"]
    if not missing:
        return None
    reason = f"Triton compiles GPU kernels when a job starts, and this machine lacks {' and '.join(missing)}"
    return SpecError("", reason, _INSTALL)


def flashinfer_problem(
    gpu: LocalGpu, engine_args: Mapping[str, object], environment: Mapping[str, str]
) -> SpecError | None:
    """What FlashInfer lacks to build its attention, if a server in bfloat16 would choose it on this GPU."""
    if not _uses_flashinfer(gpu, engine_args) or find_spec("flashinfer_jit_cache"):  # which has the kernels
        return None
    path = environment.get("PATH")
    toolkit = environment.get("CUDA_HOME") or environment.get("CUDA_PATH")
    has_nvcc = Path(toolkit or "/usr/local/cuda", "bin/nvcc").is_file() or (
        not toolkit and shutil.which("nvcc", path=path)
    )
    cxx = environment.get("CXX", "c++")
    if not has_nvcc:
        missing, fix = "nvcc", "install the package cuda-toolkit-13-0 from NVIDIA's repository, or set CUDA_HOME"
    elif not shutil.which(cxx, path=path):
        missing, fix = f"a C++ compiler ({cxx})", "install g++"
    else:
        return None
    return SpecError(
        "",
        f"vLLM compiles FlashInfer's attention for the {gpu.name}, and this machine lacks {missing}",
        f"{fix}; rollout.engineArgs {{attention-backend: TRITON_ATTN}} works without it, but is slower",
    )


def _uses_flashinfer(gpu: LocalGpu, engine_args: Mapping[str, object]) -> bool:
    """vLLM prefers FlashInfer on a B200, and uses it for an FP8 cache where FlashAttention cannot read one."""
    if chosen := [str(value) for name, value in engine_args.items() if name.startswith("attention-")]:
        return any("FLASHINFER" in value.upper() for value in chosen)
    if gpu.capability is None:
        return False
    has_fp8_cache = str(engine_args.get("kv-cache-dtype", "")).startswith("fp8")
    return gpu.capability[0] == _BLACKWELL or (has_fp8_cache and gpu.capability[0] != _HOPPER)
