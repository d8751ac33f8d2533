"""The variance of an iteration's gradient, predicted and measured: `variance`'s formulas, applied to groups."""

from collections.abc import Sequence

import numpy as np

from gvm_api.spec import JobSpec
from gvm_tasks.datatypes.samples import Group, Rollout, Variances
from gvm_trainer.method.schedules.two_stage import variance
from gvm_trainer.method.schedules.two_stage.pilot import Pilot


def predicted_variances(spec: JobSpec, groups: Sequence[Group]) -> Variances:
    """The variance that the plan predicts, including the pilot; see `variance.predicted`."""
    return variance.predicted(
        [group.accept_rate for group in groups],
        [group.grad_norm for group in groups],
        [group.size("pilot") for group in groups],
        [group.planned_size for group in groups],
        samples_per_prompt=spec.allocation.samples_per_prompt,
        pilot=Pilot.of(spec),
    )


def variance_coefficients(
    spec: JobSpec, groups: Sequence[Group], scored: Sequence[Rollout], *, generator: np.random.Generator
) -> np.ndarray:
    """[B, 4] for the B samples in `scored`, 0 for those that the accepted-mean gradient does not use.

    Columns 0 and 1: the spread among a prompt's accepted samples, under this plan and the uniform one
    (`variance.sign_coefficients`). Columns 2 and 3: whether the prompt is solved at all
    (`variance.presence_coefficients`). `realised_variances` uses the sums.
    """
    accept_rates = [group.accept_rate for group in groups]
    used = [group.of_stage("main") if spec.pilot_reuse == "discard" else group.rollouts for group in groups]
    accepted = [[s for s in rollouts if s.is_accepted] for rollouts in used]
    spread = variance.sign_coefficients(
        [sum(s.stage == "pilot" for s in rollouts) for rollouts in accepted],
        [sum(s.stage == "main" for s in rollouts) for rollouts in accepted],
        accept_rates,
        samples_per_prompt=spec.allocation.samples_per_prompt,
        pilot=Pilot.of(spec),
        generator=generator,
        has_both_stages=[{s.stage for s in rollouts} == {"pilot", "main"} for rollouts in used],
    )
    presence = variance.presence_coefficients(
        [len(rollouts) for rollouts in accepted],
        [len(rollouts) for rollouts in used],
        accept_rates,
        samples_per_prompt=spec.allocation.samples_per_prompt,
        generator=generator,
    )
    rows = {
        sample.key: row
        for rollouts, *columns in zip(accepted, spread, presence, strict=True)
        for sample, row in zip(rollouts, np.hstack(columns), strict=True)
    }
    return np.array([rows.get(s.key, np.zeros(4)) for s in scored])


def realised_variances(sq_norms: Sequence[float]) -> Variances:
    """The two variances from ‖Σ_b c_b g_b‖² of the four columns, each the sum of spread and presence."""
    spread_plan, spread_uniform, presence_plan, presence_uniform = sq_norms
    return Variances(plan=spread_plan + presence_plan, uniform=spread_uniform + presence_uniform)
