"""The variance of the gradient estimate, as predicted by a plan and as measured, compared with uniform sampling.

Both sides include the pilot: a uniform run of the same cost has samplesPerPrompt samples for every prompt.

The measurement takes one sum of the gradients with random signs.
A prompt's accepted-mean gradient has the variance σ²/k, where σ² = E‖g − E g‖². Give k' = 2⌊k/2⌋ of its k accepted
samples signs s_a, half of them + and half −. Then E‖Σ_a s_a g_a‖² = k'σ², because the mean cancels. Prompts are
independent and signs are fair, so cross terms vanish and E‖Σ_i c_i Σ_a s_a g_a‖² = Σ_i c_i² k'_i σ_i².
"""

from collections.abc import Sequence

import numpy as np

from gvm_tasks.datatypes.samples import Variances
from gvm_trainer.method.schedules.two_stage.pilot import Pilot


def predicted(
    accept_rates: Sequence[float],
    grad_norms: Sequence[float],
    pilot_sizes: Sequence[int],
    sample_sizes: Sequence[int],
    *,
    samples_per_prompt: float,
    pilot: Pilot,
) -> Variances:
    """(1/m²) Σ G_i²/(n_i p_i), where n_i is the effective number of samples.

    Prompts without samples add no variance, and are left out on both sides.
    """
    p, squares = np.asarray(accept_rates, float), np.asarray(grad_norms, float) ** 2
    effective = np.array([pilot.effective_size(n1, n2) for n1, n2 in zip(pilot_sizes, sample_sizes, strict=True)])
    used = (effective > 0) & (p > 0)
    coefficients = squares[used] / p[used] / len(p) ** 2
    return Variances(
        plan=float((coefficients / effective[used]).sum()), uniform=float(coefficients.sum() / samples_per_prompt)
    )


def sign_coefficients(
    accepted_pilot: Sequence[int],
    accepted_main: Sequence[int],
    accept_rates: Sequence[float],
    *,
    samples_per_prompt: float,
    pilot: Pilot,
    generator: np.random.Generator,
    has_both_stages: Sequence[bool],
) -> list[np.ndarray]:
    """`balanced_sign_coefficients` for a two-stage estimator.

    Args:
        accepted_pilot: number of each prompt's accepted pilot samples that the estimator uses, [m].
        accepted_main: the same for the main stage.
        accept_rates: p̂_i, [m], to estimate the accepted samples under the uniform plan.
        has_both_stages: whether prompt i was sampled in both stages, [m], whatever was accepted: under `fixed`, the
            weight of a stage without accepted samples is not given to the other one.

    Returns:
        For each prompt an array [k_i, 2].
    """
    totals = [a + b for a, b in zip(accepted_pilot, accepted_main, strict=True)]
    columns = balanced_sign_coefficients(
        totals, [max(p, 1e-6) * samples_per_prompt for p in accept_rates], generator=generator
    )
    if pilot.reuse == "fixed":
        for coefficients, k1, k2, is_weighted in zip(
            columns, accepted_pilot, accepted_main, has_both_stages, strict=True
        ):
            if is_weighted:
                coefficients[:, 0] *= np.sqrt((k1 + k2) * pilot.inverse_size(k1, k2))
    return columns


def presence_coefficients(
    num_accepted: Sequence[int],
    num_samples: Sequence[int],
    accept_rates: Sequence[float],
    *,
    samples_per_prompt: float,
    generator: np.random.Generator,
) -> list[np.ndarray]:
    """Coefficients for the other part of the variance: whether a prompt has a gradient at all.

    A prompt without an accepted sample contributes 0. So its mean ḡ_i appears with probability q_i = 1 − (1 − p_i)^n_i,
    which adds q_i(1 − q_i)‖ḡ_i‖²/m² to the variance, even if its accepted samples are all alike. With one fair sign per
    prompt the cross terms vanish, and E‖Σ_b c_b g_b‖² is that sum, for this plan (column 0) and the uniform one (column
    1). Prompts without an accepted sample show no ḡ_i and are left out of both columns.

    Args:
        num_accepted: k_i, [m].
        num_samples: n_i over both stages, [m].
        accept_rates: p̂_i, [m].

    Returns:
        For each prompt an array [k_i, 2].
    """
    columns = []
    for k, n, p in zip(num_accepted, num_samples, accept_rates, strict=True):
        missed = np.array([(1.0 - p) ** n, (1.0 - p) ** samples_per_prompt])
        scale = np.sqrt(missed * (1.0 - missed)) / (len(num_accepted) * max(k, 1))
        columns.append(np.tile(generator.choice([-1.0, 1.0]) * scale, (k, 1)))
    return columns


def balanced_sign_coefficients(
    num_accepted: Sequence[int], uniform_accepted: Sequence[float], *, generator: np.random.Generator
) -> list[np.ndarray]:
    """Coefficients of each prompt's accepted samples, so that E‖S‖² is the variance of an estimate.

    Column 0 is for this plan, Σ_i σ_i²/(m² k_i), and column 1 for the uniform plan, estimated from the same samples,
    Σ_i σ_i²/(m² n̄ p̂_i). Prompts with fewer than two accepted samples show no variance and are left out of both
    columns. If their number is odd, a random one is left out, and the others are scaled up.

    Args:
        num_accepted: k_i for each of the m prompts, including those without accepted samples.
        uniform_accepted: n̄·p̂_i, the expected number of accepted samples under the uniform plan.
        generator: source of the signs.

    Returns:
        For each prompt an array [k_i, 2], with rows in the order of its samples.

    Raises:
        ValueError: the lengths differ, or `uniform_accepted` is not positive where k_i ≥ 2.
    """
    if len(num_accepted) != len(uniform_accepted):
        raise ValueError(
            f"uniform_accepted has {len(uniform_accepted)} entries: give one for each of the "
            f"{len(num_accepted)} prompts"
        )
    coefficients = []
    for i, (k, expected) in enumerate(zip(num_accepted, uniform_accepted, strict=True)):
        num_signed = k - k % 2
        signs = np.zeros((k, 1))
        scales = np.zeros((1, 2))
        if num_signed:
            if not expected > 0:
                raise ValueError(f"uniform_accepted[{i}] is {expected}: give a number above 0 where k is {k}")
            signs[:num_signed] = np.repeat([[1.0], [-1.0]], num_signed // 2, axis=0)
            scales = 1.0 / (len(num_accepted) * np.sqrt(num_signed * np.array([[k, expected]])))
        coefficients.append(generator.permutation(signs) * scales)
    return coefficients
