"""Chooses and remembers the port and the token of a run's live page, so that its address works again after a resume.

They are kept in the user's own state directory, because run directories are shared, mirrored and downloaded.
"""

import hashlib
import os
import secrets
from pathlib import Path

from pydantic import Field

from gvm_api.base import Contract
from gvm_cli.run.ports import Reservation
from gvm_runs.directory import replace_file


class PageAddress(Contract):
    """The allocator's port and tokens."""

    port: int
    read_token: str
    """The page's token, which changes nothing."""
    token: str = Field(default_factory=lambda: secrets.token_urlsafe(24), exclude=True)
    """The job's own token. It is never stored, because the job's code can read the user's files."""


def take_address(former: PageAddress | None, reservation: Reservation) -> PageAddress:
    """The former address if its port can be reserved, or else a new one.

    A new port gets a new token. Whoever has the former port could pass an open page's requests on to the new one.
    """
    if former is not None and reservation.take(former.port):
        return former
    return PageAddress(port=reservation.take_any(), read_token=secrets.token_hex(32))


def recall_address(run_dir: Path) -> PageAddress | None:
    """The address with which this user last started the run on this machine, if it is known."""
    try:
        return PageAddress.model_validate_json(_file(run_dir).read_bytes())
    except OSError, ValueError:
        return None


def remember_address(run_dir: Path, address: PageAddress) -> None:
    """Store the address where only this user can read it.

    Raises:
        OSError: the state directory cannot be written.
    """
    path = _file(run_dir)
    path.parent.mkdir(parents=True, exist_ok=True)
    path.parent.chmod(0o700)  # before the token is in it
    replace_file(path, address.model_dump_json())
    path.chmod(0o600)


def _file(run_dir: Path) -> Path:
    state = Path(os.environ.get("XDG_STATE_HOME") or os.path.expanduser("~/.local/state"))  # noqa: PTH111
    if not state.is_absolute():  # as for a container's user without a home
        raise FileNotFoundError("there is no home directory; set XDG_STATE_HOME to an absolute path")
    return state / "gvm" / "pages" / f"{hashlib.sha256(bytes(run_dir.resolve())).hexdigest()}.json"
