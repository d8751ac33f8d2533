"""Temporary folders that are deleted even if their process was killed: the next one does it."""

import fcntl
import os
import shutil
import tempfile
from contextlib import suppress
from pathlib import Path

IMAGES_PREFIX = "gvm-images-"
"""Prefix of the folders into which the checks of a job download its images."""

_OWNER = "owner"


class TemporaryFolder(tempfile.TemporaryDirectory[str]):
    """A private directory in `base`, deleted by `cleanup()`. It is locked while its process exists."""

    def __init__(self, prefix: str, base: Path) -> None:
        super().__init__(prefix=prefix, dir=base, ignore_cleanup_errors=True)
        self._owner = Path(self.name, _OWNER).open("w")  # noqa: SIM115  # open as long as it is locked
        fcntl.flock(self._owner, fcntl.LOCK_EX)
        print(os.getpid(), file=self._owner, flush=True)

    def cleanup(self) -> None:
        """Delete the directory with its content. What cannot be deleted is left to `delete_abandoned`."""
        super().cleanup()
        self._owner.close()


def delete_abandoned(prefix: str, base: Path) -> None:
    """Delete the folders of killed processes."""
    for path in base.glob(f"{prefix}*"):
        # Fails for folders that are in use or belong to another user.
        with suppress(OSError), (path / _OWNER).open("a") as owner:
            fcntl.flock(owner, fcntl.LOCK_EX | fcntl.LOCK_NB)
            # A folder that has nothing but an empty file may be new, and not locked yet.
            if owner.tell() or len(list(path.iterdir())) > 1:
                shutil.rmtree(path, ignore_errors=True)
