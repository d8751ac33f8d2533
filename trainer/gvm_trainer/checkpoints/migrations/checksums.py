"""Checkpoints of release 0.1.0 have no SHA256SUMS. Their state consists of zip archives, which contain checksums."""

import pickle
import zipfile
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from gvm_api.migrations.first_release import RANKS
from gvm_runs.disk import checksums


def damage(checkpoint: Path, on_progress: Callable[[float], None] = lambda _: None) -> str | None:
    """`checksums.damage` for a checkpoint of any release."""
    if (checkpoint / checksums.SUMS).exists():
        return checksums.damage(checkpoint, on_progress)
    return _damage_of_first_release(checkpoint)


def _damage_of_first_release(directory: Path) -> str | None:
    ranks, state = directory / RANKS, sorted(directory.glob("state/*_states.pt"))
    if not ranks.exists():
        return f"{ranks.name} is missing" if state else None
    files = [ranks, *state]
    with ThreadPoolExecutor() as threads:
        verdicts = zip(files, threads.map(_is_intact, files), strict=True)
        changed = [str(path.relative_to(directory)) for path, is_intact in verdicts if not is_intact]
    if changed:
        return f"{', '.join(changed)} has changed since it was written"
    models = [path for path in state if path.name.endswith("_model_states.pt")]
    if not models:
        return "a file state/*_model_states.pt is missing"
    # Without ZeRO the optimiser is part of the model's file. With it, every rank has a file of its own.
    num_expected = 0 if _outline(models[0]).get("optimizer") else len(_outline(ranks))
    return "a file state/*_optim_states.pt is missing" if len(state) - len(models) < num_expected else None


def _is_intact(path: Path) -> bool:
    try:
        with zipfile.ZipFile(path) as archive:
            return archive.testzip() is None
    except zipfile.BadZipFile, EOFError, NotImplementedError, UnicodeDecodeError:
        return False


def _outline(path: Path) -> Any:
    """The lists and dictionaries in a file of `torch.save`. Needs no torch, and runs none of the file's code."""
    with zipfile.ZipFile(path) as archive:
        name = next(name for name in archive.namelist() if name.endswith("/data.pkl"))
        with archive.open(name) as content:
            return _Outliner(content).load()


class _Placeholder(dict[Any, Any]):
    """Stands for any object in a pickle."""

    def __init__(self, *_: object) -> None:
        super().__init__()

    def __setstate__(self, _: object) -> None:
        """Ignore the object's attributes."""


class _Outliner(pickle.Unpickler):
    def find_class(self, *_: str) -> type[_Placeholder]:
        return _Placeholder

    def persistent_load(self, _: object) -> None:
        """Ignore a tensor's data."""
