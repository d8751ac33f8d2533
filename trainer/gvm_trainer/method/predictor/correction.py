"""Improves predicted acceptance rates with further features, as far as these have proved to help.

A regression learns what the given rates miss. Each of its predictions is compared with the result before it learns from
that result, which shows honestly how much of a proposed change is real. Features that predict nothing thus change
nothing.
"""

from dataclasses import astuple, dataclass
from pathlib import Path

import numpy as np

from gvm_trainer.allocation.saved_arrays import FloatArray, load_arrays, save_arrays
from gvm_trainer.method.predictor.regression import FORGETTING, Predictor

_SPREAD = 1.5
"""Standard deviation of the log odds that the given rates are expected to miss."""

_PRIOR_TRUST, _PRIOR_INFORMATION = 0.5, 4.0
_MOST_TRUST = 2.0
"""Upper bound on trust. Above 1, because a regression underestimates features that have just become predictive."""
_LEAST = 0.02
"""Distance from 0 and 1 at which a rate's variance is taken, so that no single result outweighs all others."""


@dataclass(frozen=True, slots=True)
class Evidence:
    """Discounted sums for a regression of y − p on e, weighted by 1/(p q).

    p is a given rate, e the proposed change, and y the accepted share of the prompt's samples.
    """

    products: float = 0.0
    information: float = 0.0
    """Σ e²/(p q), which is also the precision of the slope."""
    squares: float = 0.0
    """The same sum over all prompts with features, including those that were not sampled."""
    num_prompts: float = 0.0

    @property
    def trust(self) -> float:
        """The real change that is expected, as a multiple of the proposed one.

        Example: it is ½ without results. Once the `information` is 96, it is 0.98 if the proposed changes have all come
        true, and 0.02 if they were unrelated to the results.
        """
        slope = (self.products + _PRIOR_TRUST * _PRIOR_INFORMATION) / (self.information + _PRIOR_INFORMATION)
        return min(max(slope, 0.0), _MOST_TRUST)

    def explained(self, *, errors: float) -> float | None:
        """The share of a result's variance that the features explain, with the slope moved by some standard errors."""
        if self.information <= 0:
            return None
        slope = self.products / self.information + errors / np.sqrt(self.information)
        return float(np.clip(slope, 0.0, _MOST_TRUST) ** 2 * self.squares / self.num_prompts)


class Correction:
    """One regression on top of given rates. `name` names its files in a checkpoint."""

    def __init__(self, name: str) -> None:
        self._predictor = Predictor(f"predictor-{name}", spread=_SPREAD)
        self.evidence = Evidence()
        self._file = f"predictor-{name}-evidence.safetensors"

    def correct(self, rates: FloatArray, features: FloatArray) -> FloatArray:
        """Correct the `rates` (m,) of prompts with their `features` [m, D]."""
        return np.clip(rates + self.evidence.trust * self._changes(rates, features), rates / 8.0, (rates + 7.0) / 8.0)

    def observe(self, rates: FloatArray, features: FloatArray, judged: FloatArray, accepted: FloatArray) -> None:
        """Learn from results, see `Predictor.observe`. `rates` are those from before these results."""
        is_judged = judged > 0
        if not is_judged.any():
            return
        changes, weights = self._changes(rates, features), 1.0 / np.maximum(rates * (1.0 - rates), _LEAST)
        if changes.any():
            # A change that all prompts share does not help to choose among them.
            centred = changes[is_judged] - np.average(changes[is_judged], weights=weights[is_judged])
            residuals = accepted[is_judged] / judged[is_judged] - rates[is_judged]
            sums = (
                (weights[is_judged] * centred * residuals).sum(),
                (weights[is_judged] * centred**2).sum(),
                (weights * (changes - np.average(changes, weights=weights)) ** 2).sum(),
                rates.size,
            )
            self.evidence = Evidence(*(FORGETTING * np.array(astuple(self.evidence)) + sums).tolist())
        self._predictor.observe(features, judged, accepted, offsets=log_odds(rates))

    def save(self, directory: Path) -> None:
        """Write the state into `directory`."""
        self._predictor.save(directory)
        save_arrays(directory / self._file, sums=np.array(astuple(self.evidence)))

    def load(self, directory: Path) -> None:
        """Restore what `save` wrote, see `load_arrays`."""
        self._predictor.load(directory)
        arrays = load_arrays(directory / self._file, "sums")
        self.evidence = Evidence(*arrays["sums"].tolist()) if arrays else Evidence()

    def _changes(self, rates: FloatArray, features: FloatArray) -> FloatArray:
        proposed = self._predictor.predict(features, offsets=log_odds(rates))
        return np.zeros(rates.size) if proposed is None else proposed - rates


def log_odds(rates: FloatArray) -> FloatArray:
    """log p/(1 − p), finite also at 0 and 1."""
    inside = np.clip(rates, 1e-6, 1.0 - 1e-6)
    return np.log(inside / (1.0 - inside))
