"""The files of a checkpoint, and how they are committed. Loads no torch, so that `gvm run` can check them."""

from gvm_trainer.checkpoints.migrations.formats import FORMAT
from gvm_trainer.checkpoints.store import Checkpoints, LoopState, write_final

__all__ = ["FORMAT", "Checkpoints", "LoopState", "write_final"]
