"""The schedules are those of transformers, apart from the first step of the warm-up, which is not 0."""

import pytest
import torch
from transformers import get_scheduler

from gvm_api.spec import JobSpec
from gvm_trainer.engine.learning_rate import learning_rate


@pytest.mark.parametrize("warmup", [0, 5])
@pytest.mark.parametrize("schedule", ["constant", "linear", "cosine"])
def test_the_rate_follows_its_schedule(schedule: str, warmup: int) -> None:
    spec = JobSpec.model_validate(
        {
            "model": {"path": "m"},
            "dataset": {"path": "d"},
            "algorithm": {"maxIterations": 10, "updatesPerIteration": 4},
            "learner": {"learningRate": 2e-4, "learningRateSchedule": schedule, "warmupSteps": warmup},
        }
    )
    rates = [learning_rate(spec, num_updates=step, position=step) for step in range(45)]
    assert rates[:warmup] == pytest.approx([2e-4 * (step + 1) / (warmup + 1) for step in range(warmup)])

    optimiser = torch.optim.SGD([torch.zeros(1, requires_grad=True)], lr=2e-4)
    name = "constant_with_warmup" if schedule == "constant" else schedule
    theirs = get_scheduler(name, optimiser, num_warmup_steps=warmup, num_training_steps=40)
    for step in range(40):
        if step >= warmup:
            assert rates[step] == pytest.approx(theirs.get_last_lr()[0])
        optimiser.step()
        theirs.step()
    assert rates[40:] == pytest.approx([2e-4 if schedule == "constant" else 0.0] * 5)
    assert learning_rate(spec, num_updates=20, position=39) == rates[39], "empty mini-batches count too"
