"""The realised variance of a gradient estimate, from one sum of its samples' gradients with random signs.

Contains the signs and the accumulator of gradients. Independent of models and of how samples were allocated: the
scoring pass provides slices of the head's D and H, or the gradients of an adapter (see `gradients`).

A prompt's accepted-mean gradient has the variance σ²/k, where σ² = E‖g − E g‖². Give k' = 2⌊k/2⌋ of its k accepted
samples signs s_a, half of them + and half −. Then E‖Σ_a s_a g_a‖² = k'σ², because the mean cancels. Prompts are
independent and signs are fair, so cross terms vanish and E‖Σ_i c_i Σ_a s_a g_a‖² = Σ_i c_i² k'_i σ_i².
"""

from collections.abc import Sequence

import numpy as np
import torch
from torch import Tensor


class SignedGradientSum:
    """K sums S_k = Σ_b c[b, k] g_b over micro-batches, in float32. g has the `shape` [V, d], or [P] for an adapter.

    With V = 151,936 and d = 1,536 a column takes 0.93 GB. `sums` may be all-reduced (summed) over ranks
    before `sq_norms` is read.
    """

    def __init__(self, *, num_columns: int, shape: Sequence[int], device: torch.device | str) -> None:
        self.sums = torch.zeros(num_columns, *shape, dtype=torch.float32, device=device)

    def add(self, start: int, D: Tensor, H: Tensor, coefficients: Tensor) -> None:
        """Add the slice of the vocabulary from `start`: D [B, T, v], H [B, T, d], coefficients [B, K]."""
        if coefficients.shape != (len(D), len(self.sums)):
            raise ValueError(f"coefficients has shape {tuple(coefficients.shape)}: give ({len(D)}, {len(self.sums)})")
        flat = D.flatten(0, 1)
        for total, column in zip(self.sums, coefficients.to(H).unbind(dim=1), strict=True):
            total[start : start + D.shape[2]] += flat.mT @ (H * column[:, None, None]).flatten(0, 1)

    def add_gradients(self, start: int, gradients: Tensor, coefficients: Tensor) -> None:
        """Add the p entries from `start`: gradients [B, p], coefficients [B, K]."""
        self.sums[:, start : start + gradients.shape[1]] += coefficients.to(gradients).mT @ gradients

    def sq_norms(self) -> Tensor:
        """‖S_k‖² for each column: [K]."""
        squares: Tensor = torch.linalg.vector_norm(self.sums.flatten(1), dim=1).square()  # norms need no squared copy
        return squares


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
