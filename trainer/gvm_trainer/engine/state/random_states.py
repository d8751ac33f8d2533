"""Seeds, saves and restores the random states of a process: Python's, NumPy's and torch's."""

import random
from typing import Any

import numpy as np
import torch


def seed_everything(seed: int) -> None:
    """Seed Python, NumPy and torch."""
    random.seed(seed)
    np.random.seed(seed % 2**32)  # libraries that we use draw from the global state
    torch.manual_seed(seed)


def random_states(device: torch.device) -> dict[str, Any]:
    """The current states, as plain values and tensors."""
    generator, numbers, *position = np.random.get_state()
    # Plain numbers in place of an array, so that reading them back cannot run code.
    states = {
        "python": random.getstate(),
        "numpy": (generator, np.asarray(numbers).tolist(), *position),
        "torch": torch.get_rng_state(),
    }
    return states | ({"cuda": torch.cuda.get_rng_state(device)} if device.type == "cuda" else {})


def set_random_states(states: dict[str, Any], device: torch.device) -> None:
    """Continue from what `random_states` returned."""
    random.setstate(states["python"])
    np.random.set_state(states["numpy"])
    torch.set_rng_state(states["torch"])
    if device.type == "cuda" and "cuda" in states:  # the run may have begun on a CPU
        torch.cuda.set_rng_state(states["cuda"], device)
