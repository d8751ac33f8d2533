"""Lets gvm_auto choose the prompts of TRL's GRPOTrainer; see docs/tutorials/other-trainer.md."""

from gvm_trl.trainer import GVMTrainer

__all__ = ["GVMTrainer"]
