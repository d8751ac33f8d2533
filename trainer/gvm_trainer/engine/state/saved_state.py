"""The learner's part of a checkpoint: weights, optimiser and random states. All ranks call both functions."""

import pickle
from concurrent.futures import Future
from contextlib import nullcontext
from pathlib import Path
from typing import Any

import torch

from gvm_api.errors import InvalidInputError
from gvm_api.migrations import first_release
from gvm_runs.disk.checksums import Sums
from gvm_runs.disk.storage import writing
from gvm_trainer.engine.gang import Gang
from gvm_trainer.engine.state.deepspeed_checkpoint import read_ranks
from gvm_trainer.engine.state.file_writer import FileWriter, spare_bytes
from gvm_trainer.engine.state.optimizer_state import load_deepspeed_optimizer, load_optimizer, save_optimizer
from gvm_trainer.engine.state.random_states import random_states, set_random_states
from gvm_trainer.engine.state.reference import TunedReference, has_reference

_STATE = "state"


def save_state(
    engine: Any, gang: Gang, directory: Path, *, num_updates: int, reference: TunedReference | None = None
) -> Future[Sums]:
    """Copy the state of a DeepSpeed engine, which may then go on training, and write it in the background.

    `load_state` accepts any number of ranks and any ZeRO stage. Returns the result of `FileWriter.finish`.
    """
    state, writer = directory / _STATE, FileWriter(gang, directory, room=spare_bytes())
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


def has_saved_reference(directory: Path) -> bool:
    """Whether `save_state` was given a reference."""
    return has_reference(directory / _STATE)


def load_reference(reference: TunedReference, directory: Path) -> None:
    """See `TunedReference.load`."""
    reference.load(directory / _STATE)


def load_state(engine: Any, gang: Gang, directory: Path) -> int:
    """Restore what `save_state` wrote, and return the number of updates. Additional ranks keep their random states.

    Raises:
        InvalidInputError: the directory does not contain such a state.
    """
    if (directory / first_release.RANKS).exists():
        return _load_first_release(engine, gang, directory)
    state = directory / _STATE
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
    load_optimizer(engine, state, num_steps=num_updates, is_linked=rank_state.get("is_linked", False))
    if rank_file.exists():
        set_random_states(rank_state["random"], gang.device)
    return num_updates


def _load_first_release(engine: Any, gang: Gang, directory: Path) -> int:
    ranks = read_ranks(directory)
    num_updates: int = ranks[0]["num_updates"]
    load_deepspeed_optimizer(engine, directory, num_steps=num_updates)
    if gang.rank < len(ranks):
        set_random_states(ranks[gang.rank]["random"], gang.device)
    return num_updates


def _rank_file(rank: int) -> str:
    return f"{rank:04}.pt"
