"""Tells a server or learner whether it was given GPUs, so that it can fail if its software does not use them."""

import os
import sys

from gvm_api import env

IMAGE = "GVM_GPU_IMAGE"
"""Environment variable with the image of a container that requests GPUs. Unset in other containers."""
BUILT_FOR_CPUS = "its vLLM is built for CPUs"


class CpuBuildError(RuntimeError):
    """A server has GPUs, but a vLLM for CPUs. No restart and no other node can help it."""

    exit_code = 78  # EX_CONFIG in sysexits.h


def ended_as_cpu_build(exit_code: int | None, last_output: str) -> bool:
    """Whether a server ended with a CpuBuildError. Images of releases before 0.7.0 only say so in their output."""
    return exit_code == CpuBuildError.exit_code or BUILT_FOR_CPUS in last_output


def are_given() -> bool:
    """Whether this process was given GPUs. On a machine without any, `gvm run` runs the same job on the CPU."""
    return IMAGE in os.environ and (not _is_local() or bool(os.environ.get("CUDA_VISIBLE_DEVICES")))


def software() -> str:
    """The image or Python environment of a process with GPUs, for messages."""
    return f"the environment {sys.prefix}" if _is_local() else f"the image {os.environ.get(IMAGE)}"


def _is_local() -> bool:
    return os.environ.get(env.HOST) == "127.0.0.1"
