"""Keeps the features of prompts that the model has read, so that a prompt that comes back soon is not read again."""

import json
from collections.abc import Sequence
from pathlib import Path

import numpy as np

from gvm_trainer.allocation.saved_arrays import load_arrays, save_arrays

MAX_AGE = 16
"""Iterations after which features are discarded, because the policy has changed."""

MOST_PROMPTS = 2**15
"""32 MB of features. A full store takes no more: prompts come back in cycles, so the oldest are needed first."""

_FILE = "prompt-features.safetensors"


class FeatureStore:
    """Features by prompt ID."""

    def __init__(self) -> None:
        self._kept: dict[str, tuple[int, np.ndarray]] = {}

    def fresh_features(self, ids: Sequence[str], *, iteration: int) -> dict[int, np.ndarray]:
        """The features that are still fresh, by position in `ids`."""
        self._kept = {key: kept for key, kept in self._kept.items() if iteration - kept[0] <= MAX_AGE}
        return {position: self._kept[key][1] for position, key in enumerate(ids) if key in self._kept}

    def add(self, ids: Sequence[str], features: np.ndarray, *, iteration: int) -> None:
        """Keep features [m, D] as far as there is room, unless they contain NaN or infinities."""
        for key, row in zip(ids, features, strict=True):
            if len(self._kept) < MOST_PROMPTS and np.isfinite(row).all():
                self._kept[key] = (iteration, row.copy())

    def save(self, directory: Path) -> None:
        """Write the features into `directory`, if there are any."""
        if self._kept:
            iterations, rows = zip(*self._kept.values(), strict=True)
            ids = np.frombuffer(json.dumps(list(self._kept)).encode(), np.uint8)
            save_arrays(directory / _FILE, ids=ids, iterations=np.array(iterations), features=np.stack(rows))

    def load(self, directory: Path) -> None:
        """Restore what `save` wrote, see `load_arrays`."""
        self._kept = {}
        if arrays := load_arrays(directory / _FILE, "ids", "iterations", "features"):
            kept = zip(arrays["iterations"].tolist(), arrays["features"], strict=True)
            self._kept = dict(zip(json.loads(arrays["ids"].tobytes()), kept, strict=True))
