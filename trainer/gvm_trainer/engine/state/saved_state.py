"""The learner's part of a checkpoint: weights, optimiser and random states. All ranks call both functions."""

import pickle
from concurrent.futures import Future
from contextlib import nullcontext
from pathlib import Path
from typing import Any

import torch

from gvm_api.errors import InvalidInputError
from gvm_runs.disk.checksums import Sums
from gvm_runs.disk.storage import writing
from gvm_trainer.checkpoints.migrations.deepspeed_checkpoint import load_deepspeed_state
from gvm_trainer.checkpoints.migrations.round_robin import load_unlinked_optimizer
from gvm_trainer.engine.gang import Gang
from gvm_trainer.engine.state.file_writer import FileWriter, spare_bytes
from gvm_trainer.engine.state.optimizer_state import STATE, load_optimizer, save_optimizer
from gvm_trainer.engine.state.random_states import random_states, set_random_states
from gvm_trainer.engine.state.reference import TunedReference


def save_state(
    engine: Any, gang: Gang, directory: Path, *, num_updates: int, reference: TunedReference | None = None
) -> Future[Sums]:
    """Copy the state of a DeepSpeed engine, which may then go on training, and write it in the background.

    `load_state` accepts any number of ranks and any ZeRO stage. Returns the result of `FileWriter.finish`.
    """
    state, writer = directory / STATE, FileWriter(gang, directory, room=spare_bytes())
    # Every rank writes its share. The caller commits the checkpoint, and reports the leader's errors.
    with nullcontext() if gang.is_leader else writing(directory):
        state.mkdir(parents=True, exist_ok=True)
        save_optimizer(engine, state, writer.write)
        if reference is not None:
            reference.save(state, writer.write)
        rank_state = {"num_updates": num_updates, "random": random_states(gang.device), "is_linked": True}
        torch.save(rank_state, state / _rank_file(gang.rank))
        writer.add(state / _rank_file(gang.rank))
    return writer.finish()


def load_state(engine: Any, gang: Gang, directory: Path) -> int:
    """Restore what `save_state` wrote, and return the number of updates. Additional ranks keep their random states.

    Raises:
        InvalidInputError: the directory does not contain such a state.
    """
    if engine.zero_optimization_stage() == 3:  # a forward pass leaves gathered weights, which would stay
        engine.optimizer.empty_partition_cache()
    if (migrated := load_deepspeed_state(engine, gang, directory)) is not None:
        return migrated
    state = directory / STATE
    rank_file = state / _rank_file(gang.rank)
    try:
        # weights_only: whoever wrote the file cannot make this process run code.
        rank_state = torch.load(rank_file if rank_file.exists() else state / _rank_file(0), weights_only=True)
    except (FileNotFoundError, pickle.UnpicklingError) as error:
        raise InvalidInputError(
            "",
            f"{directory} has no state that this version can resume",
            f"start a new run with another name, and with model.path: {directory}/model if it should continue from "
            "these weights",
        ) from error
    num_updates: int = rank_state["num_updates"]
    load = load_optimizer if rank_state.get("is_linked") else load_unlinked_optimizer
    load(engine, state, num_steps=num_updates)
    if rank_file.exists():
        set_random_states(rank_state["random"], gang.device)
    return num_updates


def _rank_file(rank: int) -> str:
    return f"{rank:04}.pt"
