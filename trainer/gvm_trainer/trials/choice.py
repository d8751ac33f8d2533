"""Chooses between training and the trial that the environment names."""

import os

from gvm_api.trial import TRIAL
from gvm_trainer.loop import TrainingLoop
from gvm_trainer.termination import InvalidInputError


async def train_or_try(loop: TrainingLoop) -> None:
    """Run the loop, or a trial with its parts.

    Raises:
        InvalidInputError: there is no such trial, or the run directory belongs to a run that has trained.
    """
    trial = os.environ.get(TRIAL)
    if not trial:
        await loop.run()
        return
    # Imported here, because training does not need their libraries.
    from gvm_trainer.trials.doctor import doctor
    from gvm_trainer.trials.probe import probe

    trials, run_dir = {"probe": probe, "doctor": doctor}, loop.checkpointer.run_dir
    if trial not in trials or loop.checkpointer.checkpoints.latest() is not None:
        raise InvalidInputError(
            f"{TRIAL} is {trial!r} for {run_dir}, but only gvm probe and gvm doctor set it; unset it"
        )
    await trials[trial](loop)
