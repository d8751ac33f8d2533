"""How much of an iteration's gradient is signal: whether it has too few samples, or more than it needs. Pure.

Let G_i be what prompt i contributes to the gradient of an update: a common mean g plus noise, which is the chance of
its results and whatever concerns this prompt only. For two prompts E⟨G_i, G_j⟩ = ‖g‖², and E‖G_i‖² = ‖g‖² + v. Of the
squared length of a gradient of m prompts, m‖g‖² / (m‖g‖² + v) is signal. It is ½ at the gradient noise scale
(arXiv 1812.06162): with far fewer samples an update mostly follows noise, and far more hardly improve it.
"""

from collections.abc import Sequence
from dataclasses import dataclass

import numpy as np

from gvm_trainer.datatypes.samples import TrainingKey, TrainingSample


@dataclass(frozen=True, kw_only=True, slots=True)
class Agreement:
    """Sums over the prompts of one or more updates, without stored responses."""

    num_prompts: int = 0
    num_pairs: int = 0
    """Number of pairs of prompts within an update, counting both orders."""
    products: float = 0.0
    """Σ ⟨G_i, G_j⟩ over these pairs."""
    squares: float = 0.0
    """Σ ‖G_i‖²"""

    def __add__(self, other: "Agreement") -> "Agreement":
        return Agreement(
            num_prompts=self.num_prompts + other.num_prompts,
            num_pairs=self.num_pairs + other.num_pairs,
            products=self.products + other.products,
            squares=self.squares + other.squares,
        )

    @property
    def signal(self) -> float | None:
        """Share of signal in the gradient of all these prompts together, 0 to 1. None without two prompts to compare.

        Example: two prompts that contribute (1, 1) and (1, −1) agree in nothing: 0. With (1, 0) and (1, 0) it is 1.
        """
        if not self.num_pairs or self.squares <= 0:
            return None
        common = max(self.products / self.num_pairs, 0.0)
        noise = max(self.squares / self.num_prompts - common, 0.0)
        return self.num_prompts * common / (self.num_prompts * common + noise) if common else 0.0


def agreement(samples: Sequence[TrainingSample], sketches: dict[TrainingKey, np.ndarray]) -> Agreement:
    """The sums of one update.

    Args:
        samples: the samples that were trained on.
        sketches: sketches [K] of their score gradients by key. Samples without a finite sketch are left out.
    """
    contributions: dict[str, np.ndarray] = {}
    for sample in samples:
        sketch = sketches.get(sample.key)
        if sample.is_replayed or sketch is None or not np.isfinite(sketch).all():
            continue
        # A sketch covers the whole response, so its tokens count with their mean advantage.
        contribution = (
            sample.weight * np.mean(sample.advantages, where=sample.is_scored) * np.asarray(sketch, dtype=np.float64)
        )
        contributions[sample.key[0]] = contributions.get(sample.key[0], 0.0) + contribution
    if not contributions:
        return Agreement()
    stacked = np.stack(list(contributions.values()))
    total, squares, m = stacked.sum(axis=0), float((stacked**2).sum()), len(stacked)
    return Agreement(num_prompts=m, num_pairs=m * (m - 1), products=float(total @ total) - squares, squares=squares)
