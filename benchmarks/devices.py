"""The option `--device`, and a clock that suits the device."""

import argparse
import time
from collections.abc import Callable
from typing import Literal

import torch

Device = Literal["cpu", "cuda"]


def add_device(parser: argparse.ArgumentParser, *, default: Device = "cpu") -> None:
    """Add `--device`."""
    parser.add_argument("--device", choices=("cpu", "cuda"), default=default, help="default: %(default)s")


def seconds(call: Callable[[], object], device: Device) -> float:
    """How long a call takes: until a GPU has finished, or in processor time, which other load hardly changes."""
    start = _now(device)
    call()
    return _now(device) - start


def _now(device: Device) -> float:
    if device == "cpu":
        return time.process_time()
    torch.cuda.synchronize()
    return time.perf_counter()
