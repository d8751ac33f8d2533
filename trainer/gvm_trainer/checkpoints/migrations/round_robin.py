"""Release 0.2.0 saved the optimiser without `link_round_robin`. The file of its ranks then lacks `is_linked`."""

from pathlib import Path
from typing import Any

from gvm_trainer.engine.state import optimizer_state


def load_unlinked_optimizer(engine: Any, directory: Path, *, num_steps: int) -> None:
    """`load_optimizer` for such files. The same wrong links put the partitions back, but not the model's weights."""
    if getattr(engine.optimizer, "round_robin_gradients", False):  # loading another checkpoint corrects the links
        engine.optimizer._link_all_hp_params()
    optimizer_state.restore_tensors(engine, optimizer_state.read_tensors(directory), directory, num_steps=num_steps)
    if optimizer_state.link_round_robin(engine):
        optimizer_state.take_master_weights(engine)
