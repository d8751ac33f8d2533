"""Predicts each prompt's acceptance rate, and how likely its group is to be mixed.

The rate comes from three regressions, each of which corrects the one before: on the prompt's length and source, on its
tokens, and on its hidden states if the model has read it. The tuner decides which prompts are read.

Prompts that look alike are often solved always or never. Their mean rate can then be ½ although no group of theirs has
a gradient, so two more regressions learn how often two samples of one prompt disagree.
"""

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Any

import numpy as np

from gvm_tasks.datatypes.samples import Group, Prompt
from gvm_tasks.prompts.anticipation import Anticipated
from gvm_trainer.allocation.saved_arrays import FloatArray
from gvm_trainer.method.predictor.correction import Correction, Evidence, log_odds
from gvm_trainer.method.predictor.feature_store import FeatureStore
from gvm_trainer.method.predictor.features import TokenCounts, length_bands, outlines
from gvm_trainer.method.predictor.regression import Predictor

Read = Callable[[Sequence[Prompt]], Awaitable[np.ndarray]]
"""Lets the model read prompts, and returns their features [m, D]."""

_CORRELATION = 0.5
"""Assumed correlation between the results of one prompt. A group says less about other prompts than single samples."""

_MOST_PAIRS = 2.0
"""A group counts as at most this many independent pairs, for the same reason."""

_SPREAD = 1.0
"""Standard deviation of the log odds of a disagreement that the rates are expected to miss."""


@dataclass(kw_only=True, slots=True)
class Forecast:
    """What is known about an iteration's m prompts, from the first prediction until their results."""

    iteration: int
    prompts: Sequence[Prompt]
    outlines: FloatArray
    counts: FloatArray
    by_tokens: FloatArray | None = None
    """The rates without reading, shape (m,). None before the first results."""
    features: dict[int, np.ndarray] = field(default_factory=dict)
    """Hidden states by position."""
    num_reused: int = 0
    """How many of the hidden states come from earlier iterations."""

    def unread(self, positions: Sequence[int]) -> list[int]:
        """The positions that have no hidden states yet."""
        return [at for at in positions if at not in self.features]


class GroupPredictor:
    """The regressions, and the hidden states of recent prompts. `sources` are the names in a mixture.

    For a broad choice, it also has `length_bands` and selected `TokenCounts`.
    """

    def __init__(self, sources: Sequence[str], *, is_broad: bool = False) -> None:
        self._counts = TokenCounts(may_select=is_broad)
        self._store = FeatureStore()
        self._features = Anticipated(partial(_features, sources, self._counts, is_broad=is_broad))
        self._new_regressions()

    def _new_regressions(self) -> None:
        self._outline = Predictor("predictor-outline")
        self._tokens, self._hidden = Correction("tokens"), Correction("hidden")
        self._pairs_by_outline = Predictor("predictor-pairs-outline", spread=_SPREAD)
        self._pairs_by_tokens = Correction("pairs-tokens")

    def forget(self, forecast: Forecast) -> None:
        """Start again, so that the results of this forecast count as the first."""
        self._new_regressions()
        forecast.by_tokens = None

    @property
    def evidence(self) -> Evidence:
        """How well hidden states have predicted."""
        return self._hidden.evidence

    def anticipated(self) -> list[Anticipated[Any]]:
        """The features that `begin` needs, unless it is still open which tokens are counted."""
        return [self._features] if self._counts.is_settled else []

    def begin(self, prompts: Sequence[Prompt], iteration: int) -> Forecast:
        """The predictions that cost nothing."""
        outlines, counts = self._features(prompts)
        forecast = Forecast(iteration=iteration, prompts=prompts, outlines=outlines, counts=counts)
        if (by_outline := self._outline.predict(forecast.outlines)) is not None:
            forecast.by_tokens = self._tokens.correct(by_outline, forecast.counts)
            forecast.features = self._store.fresh_features([prompt.id for prompt in prompts], iteration=iteration)
            forecast.num_reused = len(forecast.features)
        return forecast

    async def read(self, forecast: Forecast, positions: list[int], read: Read) -> None:
        """Add the hidden states of some prompts."""
        if positions:
            prompts = [forecast.prompts[at] for at in positions]
            features = await read(prompts)
            forecast.features |= zip(positions, features, strict=True)
            self._store.add([prompt.id for prompt in prompts], features, iteration=forecast.iteration)

    def rates(self, forecast: Forecast) -> FloatArray | None:
        """The predicted rates, using any available hidden states, shape (m,). None before the first results."""
        if forecast.by_tokens is None:
            return None
        rates = forecast.by_tokens.copy()
        if forecast.features:
            positions, features = list(forecast.features), np.stack(list(forecast.features.values()))
            rates[positions] = self._hidden.correct(rates[positions], features)
        return rates

    def disagreements(self, forecast: Forecast) -> FloatArray | None:
        """See `wire.RulesRequest.predicted_disagreements`; shape (m,). None until there have been groups."""
        by_outline = self._disagreements_by_outline(forecast, self.rates(forecast))
        return None if by_outline is None else self._pairs_by_tokens.correct(by_outline, forecast.counts)

    def statistics(self, forecast: Forecast) -> dict[str, float | None]:
        """The predictor's statistics, for the iteration's record."""
        return {
            "num_reused": forecast.num_reused,
            "explained_by_tokens": self._tokens.evidence.explained(errors=0.0),
            "explained_by_hidden_states": self._hidden.evidence.explained(errors=0.0),
        }

    def learn(self, forecast: Forecast, judged: FloatArray, accepted: FloatArray) -> None:
        """Learn from the results, see `results_of`."""
        rates = self.rates(forecast)
        worth = 1.0 / (1.0 + _CORRELATION * np.maximum(judged - 1.0, 0.0))  # a group of 4 counts as 1.6 samples
        self._learn_rates(forecast, worth * judged, worth * accepted)
        if rates is None:
            return
        by_outline = self._disagreements_by_outline(forecast, rates)
        num_pairs = np.where(judged < 2, 0.0, np.minimum(judged / 2, _MOST_PAIRS))
        num_unequal = num_pairs * disagreement(judged, accepted)
        self._pairs_by_outline.observe(forecast.outlines, num_pairs, num_unequal, offsets=_offsets(rates))
        if by_outline is not None:
            self._pairs_by_tokens.observe(by_outline, forecast.counts, num_pairs, num_unequal)

    def _learn_rates(self, forecast: Forecast, judged: FloatArray, accepted: FloatArray) -> None:
        self._outline.observe(forecast.outlines, judged, accepted)
        # The tokens learn what the new fit still misses. If both corrected the same surprise, they would overshoot,
        # and the choice would swing between easy and hard prompts.
        if (by_outline := self._outline.predict(forecast.outlines)) is not None:
            self._tokens.observe(by_outline, forecast.counts, judged, accepted)
        if forecast.features and forecast.by_tokens is not None:
            positions, features = list(forecast.features), np.stack(list(forecast.features.values()))
            self._hidden.observe(forecast.by_tokens[positions], features, judged[positions], accepted[positions])

    def save(self, directory: Path) -> None:
        """Add the state to a checkpoint."""
        for part in self._parts():
            part.save(directory)

    def load(self, directory: Path) -> None:
        """Restore what `save` wrote."""
        for part in self._parts():
            part.load(directory)

    def _parts(self) -> list[Predictor | Correction | TokenCounts | FeatureStore]:
        of_rates = (self._outline, self._tokens, self._hidden)
        return [*of_rates, self._pairs_by_outline, self._pairs_by_tokens, self._counts, self._store]

    def _disagreements_by_outline(self, forecast: Forecast, rates: FloatArray | None) -> FloatArray | None:
        return None if rates is None else self._pairs_by_outline.predict(forecast.outlines, offsets=_offsets(rates))


def disagreement(judged: FloatArray, accepted: FloatArray) -> FloatArray:
    """The share of a group's pairs with unequal results, whose mean is 2p(1 − p). 0 for groups without a pair.

    Example: with 1 of 4 samples accepted, 3 of the 6 pairs are unequal, so it is ½.
    """
    shares: FloatArray = 2.0 * accepted * (judged - accepted) / np.maximum(judged * (judged - 1.0), 1.0)
    return shares


def _offsets(rates: FloatArray) -> FloatArray:
    """The log odds of a disagreement at these mean rates, if results are correlated as assumed."""
    return log_odds(2.0 * rates * (1.0 - rates) * (1.0 - _CORRELATION))


def _features(
    sources: Sequence[str], counts: TokenCounts, prompts: Sequence[Prompt], *, is_broad: bool
) -> tuple[FloatArray, FloatArray]:
    outline = outlines(prompts, sources)
    return np.hstack([outline, length_bands(prompts)]) if is_broad else outline, counts.of(prompts)


def results_of(groups: Sequence[Group]) -> tuple[FloatArray, FloatArray]:
    """Judged and accepted samples of each prompt, see `Group.results`."""
    judged, accepted = np.array([group.results for group in groups], dtype=np.float64).reshape(-1, 2).T
    return judged, accepted
