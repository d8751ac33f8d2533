"""Named arrays in a file of a checkpoint."""

from pathlib import Path

import numpy as np
import numpy.typing as npt
from safetensors import SafetensorError, safe_open
from safetensors.numpy import load_file, save_file

FloatArray = npt.NDArray[np.float64]


def save_arrays(file: Path, **arrays: np.ndarray) -> None:
    """Write the arrays."""
    save_file(arrays, file)


def add_arrays(file: Path, **arrays: np.ndarray) -> None:
    """Write the arrays into a file that another part of the run writes to as well."""
    save_file((load_file(file) if file.exists() else {}) | arrays, file)


def load_arrays(file: Path, *names: str) -> dict[str, np.ndarray]:
    """Copies of these arrays, or of all. Empty if there is no such file, because the run had nothing to save in it.

    Raises:
        ValueError: the file is damaged.
    """
    if not file.exists():
        return {}
    try:
        with safe_open(file, framework="numpy") as content:
            return {name: np.array(content.get_tensor(name)) for name in names or content.offset_keys()}
    except (OSError, KeyError, ValueError, SafetensorError) as error:
        raise ValueError(f"{file} is damaged: {error}") from error
