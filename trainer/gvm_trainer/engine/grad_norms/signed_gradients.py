"""Sums of gradients with given coefficients, accumulated over micro-batches.

The scoring pass provides slices of the head's D and H, or the gradients of an adapter (see `gradients`). With random
signs as coefficients, the squared norm of such a sum estimates a variance.
"""

from collections.abc import Sequence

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
