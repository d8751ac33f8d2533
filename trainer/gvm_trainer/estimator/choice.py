"""Chooses the gradient estimator for a job, and measures its variance.

Connects the spec with `weighting` (from samples to a gradient) and `variance` (formulas).
"""

from collections.abc import Sequence

import numpy as np

from gvm_api.spec import AllocationSpec, JobSpec
from gvm_trainer.estimator import variance
from gvm_trainer.estimator.weighting import Estimator, fixed_pilot_weight
from gvm_trainer.samples import Group, Sample


def estimator_of(spec: JobSpec) -> Estimator:
    """The gradient estimator of a job. It is the same for every iteration, so it does not depend on data."""
    return Estimator(
        algorithm=spec.algorithm.name,
        weighting=spec.algorithm.weights,
        pilot_reuse=spec.pilot_reuse,
        pilot_weight=_pilot_weight(spec),
        response_length=spec.rollout.max_response_tokens,
        keeps_zero_advantage=spec.algorithm.kl_coefficient > 0,
        masks_truncated=spec.algorithm.mask_truncated,
        old_logprobs=spec.algorithm.old_logprobs,
    )


def needs_grad_norms(spec: AllocationSpec) -> bool:
    """Whether gradient norms are measured, either for the plan or to report what the plan saves."""
    return spec.schedule == "two_stage" and (spec.measure_variance or spec.policy != "uniform")


def needs_sketches(spec: AllocationSpec) -> bool:
    """Whether updates sketch the gradients of samples, which shows how much gradients vary and what the rules save."""
    return spec.schedule == "sequential" and spec.measure_variance


def predicted_variances(spec: JobSpec, groups: Sequence[Group]) -> variance.Variances:
    """The variance that the plan predicts, including the pilot; see `variance.predicted`."""
    return variance.predicted(
        [group.accept_rate for group in groups],
        [group.grad_norm for group in groups],
        [group.size("pilot") for group in groups],
        [group.planned_size for group in groups],
        samples_per_prompt=spec.allocation.samples_per_prompt,
        pilot_reuse=spec.pilot_reuse,
        pilot_weight=_pilot_weight(spec),
    )


def variance_coefficients(
    spec: JobSpec, groups: Sequence[Group], scored: Sequence[Sample], *, generator: np.random.Generator
) -> np.ndarray:
    """[B, 4] for the B samples in `scored`, 0 for those that the accepted-mean gradient does not use.

    Columns 0 and 1: the spread among a prompt's accepted samples, under this plan and the uniform one
    (`variance.sign_coefficients`). Columns 2 and 3: whether the prompt is solved at all
    (`variance.presence_coefficients`). `realised_variances` uses the sums.
    """
    accept_rates = [group.accept_rate for group in groups]
    used = [group.of_stage("main") if spec.pilot_reuse == "discard" else group.samples for group in groups]
    accepted = [[s for s in own if s.is_accepted] for own in used]
    by_stage = {
        stage: [sum(s.completion.stage == stage for s in own) for own in accepted] for stage in ("pilot", "main")
    }
    spread = variance.sign_coefficients(
        by_stage["pilot"],
        by_stage["main"],
        accept_rates,
        samples_per_prompt=spec.allocation.samples_per_prompt,
        pilot_reuse=spec.pilot_reuse,
        pilot_weight=_pilot_weight(spec),
        generator=generator,
        has_both_stages=[{s.completion.stage for s in own} == {"pilot", "main"} for own in used],
    )
    presence = variance.presence_coefficients(
        [len(own) for own in accepted],
        [len(own) for own in used],
        accept_rates,
        samples_per_prompt=spec.allocation.samples_per_prompt,
        generator=generator,
    )
    rows = {
        sample.completion.key: row
        for own, *columns in zip(accepted, spread, presence, strict=True)
        for sample, row in zip(own, np.hstack(columns), strict=True)
    }
    return np.array([rows.get(s.completion.key, np.zeros(4)) for s in scored])


def realised_variances(sq_norms: Sequence[float]) -> variance.Variances:
    """The two variances from ‖Σ_b c_b g_b‖² of the four columns, each the sum of spread and presence."""
    spread_plan, spread_uniform, presence_plan, presence_uniform = sq_norms
    return variance.Variances(plan=spread_plan + presence_plan, uniform=spread_uniform + presence_uniform)


def _pilot_weight(spec: JobSpec) -> float | None:
    if spec.pilot_reuse != "fixed":
        return None
    num_pilot = spec.allocation.pilot_samples
    return fixed_pilot_weight(num_pilot, spec.allocation.samples_per_prompt - num_pilot)
