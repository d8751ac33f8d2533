"""Predicts how likely a prompt's group is to be mixed, next to its acceptance rate.

Prompts that look alike are often solved always or never. Their mean rate can then be ½ although no group of theirs has
a gradient, so a second pair of regressions learns how often two samples of one prompt disagree.
"""

from pathlib import Path

import numpy as np

from gvm_trainer.allocation.saved_arrays import FloatArray
from gvm_trainer.method.predictor.correction import Correction, log_odds
from gvm_trainer.method.predictor.cost_aware import CostAwarePredictor, Forecast
from gvm_trainer.method.predictor.regression import Predictor

_CORRELATION = 0.5
"""Assumed correlation between the results of one prompt. A group says less about other prompts than single samples."""

_MOST_PAIRS = 2.0
"""A group counts as at most this many independent pairs, for the same reason."""

_SPREAD = 1.0
"""Standard deviation of the log odds of a disagreement that the rates are expected to miss."""


class GroupPredictor(CostAwarePredictor):
    """The predictor of rates and of mixed groups."""

    def _new_regressions(self) -> None:
        super()._new_regressions()
        self._pairs_by_outline = Predictor("predictor-pairs-outline", spread=_SPREAD)
        self._pairs_by_tokens = Correction("pairs-tokens")

    def disagreements(self, forecast: Forecast) -> FloatArray | None:
        """See `wire.RulesRequest.predicted_disagreements`; shape (m,). None until there have been groups."""
        by_outline = self._disagreements_by_outline(forecast, self.rates(forecast))
        return None if by_outline is None else self._pairs_by_tokens.correct(by_outline, forecast.counts)

    def learn(self, forecast: Forecast, judged: FloatArray, accepted: FloatArray) -> str:
        """See `CostAwarePredictor.learn`."""
        rates = self.rates(forecast)
        by_outline = self._disagreements_by_outline(forecast, rates)
        worth = 1.0 / (1.0 + _CORRELATION * np.maximum(judged - 1.0, 0.0))
        fault = super().learn(forecast, worth * judged, worth * accepted)
        if rates is None:
            return fault
        num_pairs = np.where(judged < 2, 0.0, np.minimum(judged / 2, _MOST_PAIRS))
        num_unequal = num_pairs * disagreement(judged, accepted)
        self._pairs_by_outline.observe(forecast.outlines, num_pairs, num_unequal, offsets=_offsets(rates))
        if by_outline is not None:
            self._pairs_by_tokens.observe(by_outline, forecast.counts, num_pairs, num_unequal)
        return max(fault, self._pairs_by_outline.fault, self._pairs_by_tokens.predictor.fault)

    def save(self, directory: Path) -> None:
        """See `CostAwarePredictor.save`."""
        super().save(directory)
        self._pairs_by_outline.save(directory)
        self._pairs_by_tokens.save(directory)

    def load(self, directory: Path) -> None:
        """See `CostAwarePredictor.load`."""
        super().load(directory)
        self._pairs_by_outline.load(directory)
        self._pairs_by_tokens.load(directory)

    def _disagreements_by_outline(self, forecast: Forecast, rates: FloatArray | None) -> FloatArray | None:
        return None if rates is None else self._pairs_by_outline.predict(forecast.outlines, offsets=_offsets(rates))


def disagreement(judged: FloatArray, accepted: FloatArray) -> FloatArray:
    """The share of a group's pairs with unequal results, whose mean is 2p(1 − p). 0 for groups without a pair."""
    shares: FloatArray = 2.0 * accepted * (judged - accepted) / np.maximum(judged * (judged - 1.0), 1.0)
    return shares


def _offsets(rates: FloatArray) -> FloatArray:
    """The log odds of a disagreement at these mean rates, if results are correlated as assumed."""
    return log_odds(2.0 * rates * (1.0 - rates) * (1.0 - _CORRELATION))
