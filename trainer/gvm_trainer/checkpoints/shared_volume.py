"""Checks that the leader sees the files which other nodes write into the run directory."""

import secrets
import shutil
import socket
import time
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from pathlib import Path

from gvm_api.errors import InvalidInputError
from gvm_runs.disk.storage import replace_text, writing

AllGather = Callable[[list[str]], Sequence[list[str]]]
"""Returns the values of all ranks, ordered by rank."""

SHARE_IT = "use a claim with the access mode ReadWriteMany, or nfs; a hostPath is another folder on each node"
_CACHE_SECONDS = 15
"""How long a network file system may take to show a file that another node has written."""


def missing_files(paths: Iterable[Path]) -> list[Path]:
    """The files that are still missing after waiting for a network file system's cache."""
    missing = [path for path in paths if not path.is_file()]
    for _ in range(_CACHE_SECONDS):
        if not missing:
            break
        time.sleep(1)
        for folder in {path.parent for path in missing}:
            with suppress(FileNotFoundError):
                list(folder.iterdir())  # makes NFS ask its server
        missing = [path for path in missing if not path.is_file()]
    return missing


def check_shared(run_dir: Path, rank: int, all_gather: AllGather) -> None:
    """Let each rank write a file, and the leader look for them. All ranks call it.

    Raises:
        InvalidInputError: the volume is not shared, so that no checkpoint would be complete.
    """
    folder, name = run_dir / ".ranks", secrets.token_hex(8)
    with writing(run_dir):
        folder.mkdir(parents=True, exist_ok=True)
    replace_text(folder / name, "")
    hosts = {folder / file: host for file, host in all_gather([name, socket.gethostname()])}
    unseen = all_gather([] if rank else sorted({hosts[path] for path in missing_files(hosts)}))[0]
    shutil.rmtree(folder, ignore_errors=True)  # other ranks remove it at the same time
    if unseen:
        raise InvalidInputError(
            "spec.storage",
            f"the volume is not shared, because {next(iter(hosts.values()))} does not see what {', '.join(unseen)} "
            f"wrote into {run_dir}, so no checkpoint would be complete",
            SHARE_IT,
        )
