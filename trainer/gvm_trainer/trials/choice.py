"""Chooses between training and the trial that the environment names."""

import asyncio
import os
from importlib import import_module
from typing import get_args

from gvm_api.errors import InvalidInputError
from gvm_api.trial import TRIAL, Trial
from gvm_trainer.checkpoints.room import Sizes, check_room
from gvm_trainer.loop import TrainingLoop


async def train_or_try(loop: TrainingLoop) -> None:
    """Run the loop, or a trial with its parts.

    Raises:
        InvalidInputError: there is no such trial, or the run directory belongs to a run that has trained.
        StorageError: the volume cannot hold the run's checkpoints.
    """
    trial = os.environ.get(TRIAL)
    if not trial:
        engine = loop.checkpointer.collective.engine
        sizes = Sizes.of(loop.spec, *engine.num_parameters, is_bfloat16=engine.is_bfloat16)
        await asyncio.to_thread(check_room, loop.spec, sizes, loop.checkpointer.run_dir)
        await loop.run()
        return
    if trial not in get_args(Trial) or loop.checkpointer.checkpoints.latest() is not None:
        run_dir = loop.checkpointer.run_dir
        raise InvalidInputError(
            "", f"{TRIAL} is {trial!r} for {run_dir}, but only gvm probe, doctor and eval set it", "unset it"
        )
    # Imported here, because training does not need their libraries.
    await getattr(import_module(f"gvm_trainer.trials.{trial}"), trial)(loop)
