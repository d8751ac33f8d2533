"""Turns `gvm resume --iteration` into a request for the learner."""

import secrets
import sys
from datetime import UTC, datetime

import typer

from gvm_api.rewind import Rewind


def new_rewind(iteration: int) -> Rewind:
    """A request that deletes nothing."""
    return Rewind(id=f"{datetime.now(UTC):%Y%m%d-%H%M%S}-{secrets.token_hex(2)}", iteration=iteration)


def after_asking(rewind: Rewind) -> Rewind:
    """Say where the later iterations go. At a terminal, offer to delete their checkpoints, which can fill a volume."""
    typer.echo(f"the iterations after {rewind.iteration} will be moved to abandoned/{rewind.id} in the run", err=True)
    if not (sys.stdin.isatty() and sys.stderr.isatty()):
        return rewind
    question = "Delete all checkpoints in abandoned/ to free their space, and keep only the records?"
    return rewind.model_copy(update={"deletes_checkpoints": typer.confirm(question, default=False, err=True)})
