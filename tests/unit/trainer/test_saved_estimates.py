"""The estimates of prompts that were sampled ahead survive a checkpoint, even if they are unknown."""

import math

import pytest
from drawn_samples import named

from gvm_api.base import Contract
from gvm_tasks.datatypes.samples import Group, PlanFigures, SampledBatch
from gvm_trainer.checkpoints.saved_batch import SavedBatch


class State(Contract):
    """Writes NaN as text, like the learner's state."""

    ahead: SavedBatch


@pytest.mark.parametrize("estimate", [0.25, math.nan])
def test_estimates_are_read_back_as_numbers(estimate):
    groups = [Group(prompt=named("a"), accept_rate=estimate, grad_norm=estimate)]
    plan = PlanFigures(policy="gvm_auto")
    batch = SampledBatch(iteration=2, policy_version=0, groups=groups, plan=plan, sampling_seconds=1.0)
    (group,) = State.model_validate_json(State(ahead=batch).model_dump_json()).ahead.groups
    assert (group.accept_rate, group.grad_norm) == pytest.approx((estimate, estimate), nan_ok=True)
