"""Where a process keeps the models that it downloads: in a pod that has the job's volume, there if they fit."""

import os
import shutil
from contextlib import suppress
from pathlib import Path

from gvm_api import env

ROOM = 3
"""A model only goes onto a volume that has this many times its size free, because checkpoints come first."""
_CHOSEN_BY_USER = {"HF_HUB_CACHE", "HF_HOME", "XDG_CACHE_HOME"}


def caches() -> list[Path]:
    """The hub's usual cache, followed by that on the volume if there is one."""
    from huggingface_hub import constants

    has_volume = env.CACHE_DIR in os.environ and _CHOSEN_BY_USER.isdisjoint(os.environ)
    return [Path(constants.HF_HUB_CACHE), *([Path(os.environ[env.CACHE_DIR], "hub")] if has_volume else [])]


def snapshots(cache: Path, repository: str) -> Path:
    """The folder that has one folder for each commit of a model."""
    return cache / f"models--{repository.replace('/', '--')}" / "snapshots"


def cache_for(repository: str, commit: str, num_bytes: int) -> Path:
    """The cache that has files of this commit, or else the one into which to download it."""
    usual, *on_volume = caches()
    if begun := [cache for cache in (usual, *on_volume) if (snapshots(cache, repository) / commit).is_dir()]:
        return begun[0]
    return next((cache for cache in on_volume if _can_take(cache, num_bytes)), usual)


def _can_take(cache: Path, num_bytes: int) -> bool:
    with suppress(OSError):  # the learner reports a volume that it cannot use
        cache.mkdir(parents=True, exist_ok=True)
    return os.access(cache, os.W_OK) and shutil.disk_usage(cache).free >= ROOM * num_bytes
