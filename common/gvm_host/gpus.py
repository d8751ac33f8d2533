"""Tells a server or learner whether it was given GPUs, so that it can fail if its software does not use them."""

import os
import sys

from gvm_api import env

IMAGE = "GVM_GPU_IMAGE"
"""Environment variable with the image of a container that requests GPUs. Unset in other containers."""


class CpuBuildError(RuntimeError):
    """A server has GPUs, but a vLLM for CPUs. No restart and no other node can help it."""

    exit_code = 78  # EX_CONFIG in sysexits.h


def are_given() -> bool:
    """Whether this process was given GPUs. On a machine without any, `gvm run` runs the same job on the CPU."""
    return IMAGE in os.environ and (not _is_local() or bool(os.environ.get("CUDA_VISIBLE_DEVICES")))


def software() -> str:
    """The image or Python environment of a process with GPUs, for messages."""
    return f"the environment {sys.prefix}" if _is_local() else f"the image {os.environ.get(IMAGE)}"


def _is_local() -> bool:
    return os.environ.get(env.HOST) == env.LOOPBACK
