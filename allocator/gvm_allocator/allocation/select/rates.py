"""Estimates acceptance rates with one `RateModel` for each source of prompts, and with predictions if given."""

from collections.abc import Sequence
from typing import NamedTuple

import numpy as np

from gvm_allocator.allocation.arrays import FloatArray, IntArray
from gvm_allocator.allocation.estimates.observations import judged_results
from gvm_allocator.allocation.estimates.rows import Rows
from gvm_allocator.allocation.select.predictions import Predictions, PredictionTrust
from gvm_allocator.allocation.select.rate_model import History, RateModel, known_counts
from gvm_api.wire import ObserveRequest, PriorSource


class Prior(NamedTuple):
    """Where the estimates come from before a prompt's own results, and how many samples that is worth on average."""

    source: PriorSource
    strength: float


class FittedRates:
    """The fitted models of all sources. It starts from `numbers`, a saved state, if given."""

    def __init__(self, numbers: Sequence[Sequence[float]] = ()) -> None:
        end = 1 + len(RateModel().numbers())
        self._models = {int(row[0]): RateModel.from_numbers(row[1:end]) for row in numbers if row}
        self._trusts = {int(row[0]): PredictionTrust.from_numbers(row[end:]) for row in numbers if row[end:]}

    def numbers(self) -> list[list[float]]:
        """One list per source: its number, the state of its model, and that of its trust if it has had predictions."""
        trusts = {source: trust.numbers() for source, trust in self._trusts.items()}
        return [[source, *model.numbers(), *trusts.get(source, ())] for source, model in self._models.items()]

    def forecast(
        self, rows: Rows, policy_version: int, known: FloatArray | None, predictions: Predictions | None = None
    ) -> tuple[FloatArray, FloatArray, Prior]:
        """The two counts of each row's Beta distribution, shape (m,) each, and the prior that they include."""
        history = _history(rows, policy_version, known)
        counts, prior = np.empty((2, 2, len(rows)))
        for source, members in _by_source(rows):
            model, earlier = self._models.get(source, RateModel()), history.subset(members)
            if predictions is None:
                counts[:, members], prior[:, members] = model.forecast(earlier), model.prior[:, None]
            else:
                trust = self._trusts.get(source, PredictionTrust())
                prior[:, members] = trust.priors(model.prior, predictions.subset(members))
                counts[:, members] = prior[:, members] + model.evidence(earlier)
        origin: PriorSource = "predicted" if predictions is not None else "population" if self._models else "fixed"
        return counts[0], counts[1], Prior(origin, strength=float(prior.sum()) / max(len(rows), 1))

    def learn_trust(self, rows: Rows, request: ObserveRequest) -> None:
        """Fit the trust in predictions to new results of these rows. Call it before `learn_and_discount`."""
        outcomes = request.outcomes
        predictions = Predictions.of([o.predicted_rate for o in outcomes], [o.predicted_disagreement for o in outcomes])
        if predictions is None:
            return
        history, results = _history_before(rows, request), judged_results(outcomes)
        for source, members in _by_source(rows):
            model = self._models.get(source, RateModel())
            self._trusts[source] = self._trusts.get(source, PredictionTrust()).refit(
                model.prior,
                predictions.subset(members),
                counts=model.evidence(history.subset(members)),
                results=results[:, members],
                policy_version=request.policy_version,
            )

    def learn_and_discount(self, all_rows: Rows, at: IntArray, request: ObserveRequest) -> None:
        """Fit the models to new results, and discount the earlier results of the rows `at` as the new fit says."""
        rows, results = all_rows.subset(at), judged_results(request.outcomes)
        history, remembered = _history_before(rows, request), np.empty_like(results)
        for source, members in _by_source(rows):
            earlier = history.subset(members)
            model = self._models.get(source, RateModel()).refit(earlier, results[:, members], request.policy_version)
            self._models[source], remembered[:, members] = model, model.remembered_results(earlier)
        share = (remembered.sum(axis=0) + 1e-9) / (history.earlier.sum(axis=0) + 1e-9)
        all_rows["accepted"][at], all_rows["rejected"][at] = remembered
        all_rows["samples"][at], all_rows["tokens"][at] = share * rows["samples"], share * rows["tokens"]


def _history_before(rows: Rows, request: ObserveRequest) -> History:
    outcomes = request.outcomes
    known = known_counts([o.known_accepted for o in outcomes], [o.known_samples for o in outcomes], len(rows))
    return _history(rows, request.policy_version, known)


def _history(rows: Rows, policy_version: int, known: FloatArray | None) -> History:
    counts = np.array([rows["accepted"], rows["rejected"]])
    age = np.maximum(policy_version - rows["policy_version"], 0)
    return History(counts, age, np.zeros_like(counts) if known is None else known)


def _by_source(rows: Rows) -> list[tuple[int, IntArray]]:
    return [(source, np.flatnonzero(rows["source"] == source)) for source in np.unique(rows["source"]).tolist()]
