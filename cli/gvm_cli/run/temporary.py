"""The temporary directory of a run, for sockets, downloaded weights and launch logs; deleted with the run.

It is in the system's temporary directory and not in the run directory, because the path of a Unix socket is limited to
107 bytes.
"""

import os
import tempfile
from pathlib import Path

from gvm_host import temporary

_PREFIX = "gvm-run-"
_LONGEST_BASE = 50
"""Longest base path in bytes. The names of the directory and of a socket, which contains a UUID, must fit after it."""


def make() -> temporary.TemporaryFolder:
    """Create the directory.

    Raises:
        OSError: the system's temporary directory is not writable.
    """
    return temporary.TemporaryFolder(_PREFIX, _base())


def delete_abandoned() -> None:
    """Delete the directories of killed runs."""
    temporary.delete_abandoned(_PREFIX, _base())


def _base() -> Path:
    usual = Path(tempfile.gettempdir())
    return usual if len(os.fsencode(usual)) <= _LONGEST_BASE or not Path("/tmp").is_dir() else Path("/tmp")
