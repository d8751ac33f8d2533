"""A job's observations, together with the models of acceptance rates that are fitted to them, one for each source."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

import numpy as np

from gvm_allocator.allocation.arrays import FloatArray, IntArray
from gvm_allocator.allocation.estimates.accept_rates import discount_outdated
from gvm_allocator.allocation.estimates.observations import Observations, judged_results
from gvm_allocator.allocation.estimates.rows import Rows, source_numbers
from gvm_allocator.allocation.select.predictions import Predictions, PredictionTrust
from gvm_allocator.allocation.select.rate_model import History, RateModel, known_counts
from gvm_api.spec import AllocationSpec
from gvm_api.wire import ObserveRequest, PriorSource


@dataclass(frozen=True, kw_only=True, slots=True)
class BetaBelief:
    """The estimates for m prompts in the requested order. `interface.Block` describes the arrays."""

    a: FloatArray
    b: FloatArray
    num_observed: IntArray
    num_visits: IntArray
    judged_share: FloatArray
    unpredicted: tuple[FloatArray, FloatArray] | None
    prior: PriorSource
    prior_strength: float
    """Where the estimates come from before a prompt's own results, and how many samples that is worth on average."""


class Posterior(Observations):
    """The state of all prompts of a job."""

    def __init__(
        self, ids: Sequence[str] = (), rows: Sequence[Sequence[Any]] = (), models: Sequence[Sequence[float]] = ()
    ) -> None:
        """Start empty, or from earlier values of `ids`, `rows` and `models`.

        Raises:
            ValueError: they are not a valid state.
        """
        end = 1 + len(RateModel().numbers())
        self._models = {int(row[0]): RateModel.from_numbers(row[1:end]) for row in models if row}
        self._trusts = {int(row[0]): PredictionTrust.from_numbers(row[end:]) for row in models if row[end:]}
        super().__init__(ids, rows)

    def models(self) -> list[list[float]]:
        """One list per source: its number, the state of its model, and that of its trust if it has had predictions."""
        trusts = {source: trust.numbers() for source, trust in self._trusts.items()}
        return [[source, *model.numbers(), *trusts.get(source, ())] for source, model in self._models.items()]

    def observe(self, request: ObserveRequest, allocation: AllocationSpec) -> None:
        """Record results. A prompt may occur twice. Late results count towards the newest visit."""
        at = self._place(request.outcomes)
        if allocation.has_two_stages:
            discount_outdated(self._rows, at, allocation, request.policy_version)
        else:
            self._learn_and_discount(at, request, allocation)
        self._add_results(at, request, allocation)

    def believe_beta(
        self,
        ids: Sequence[str],
        allocation: AllocationSpec,
        *,
        policy_version: int,
        predicted_rates: Sequence[float] = (),
        predicted_disagreements: Sequence[float] = (),
        sources: Sequence[str] = (),
        known: FloatArray | None = None,
    ) -> BetaBelief:
        """Beta estimates for a visit at `policy_version`, from earlier visits alone. Nothing is changed.

        `wire.RulesRequest` describes the predictions and `sources`, and `History` describes `known`.
        """
        rows = self.gather(ids)
        rows["source"][:] = source_numbers(sources) if sources else 0
        history = _history(rows, policy_version, known)
        a, b, strength = self._forecast(rows, history, None)
        unpredicted = predictions = None
        if allocation.uses_predictions and predicted_rates:
            unpredicted, predictions = (a, b), Predictions.of(predicted_rates, predicted_disagreements)
            a, b, strength = self._forecast(rows, history, predictions)
        return BetaBelief(
            a=a,
            b=b,
            num_observed=rows["num_judged"],
            num_visits=rows["num_visits"],
            judged_share=(rows["accepted"] + rows["rejected"] + 1.0) / (rows["samples"] + 1.0),
            unpredicted=unpredicted,
            prior="predicted" if predictions is not None else "population" if self._models else "fixed",
            prior_strength=strength,
        )

    def _forecast(
        self, rows: Rows, history: History, predictions: Predictions | None
    ) -> tuple[FloatArray, FloatArray, float]:
        """The two counts of each row's Beta distribution, shape (m,) each, and the mean strength of their priors."""
        counts, prior = np.empty((2, 2, len(rows)))
        for source, members in _by_source(rows):
            model, earlier = self._models.get(source, RateModel()), history.subset(members)
            if predictions is None:
                counts[:, members], prior[:, members] = model.forecast(earlier), model.prior[:, None]
            else:
                trust = self._trusts.get(source, PredictionTrust())
                prior[:, members] = trust.priors(model.prior, predictions.subset(members))
                counts[:, members] = prior[:, members] + model.evidence(earlier)
        return counts[0], counts[1], float(prior.sum()) / max(len(rows), 1)

    def _learn_and_discount(self, at: IntArray, request: ObserveRequest, allocation: AllocationSpec) -> None:
        """Fit models and trust to new results, and discount the earlier ones of the rows `at` as the new fit says."""
        outcomes, version, rows = request.outcomes, request.policy_version, self._rows.subset(at)
        predictions = Predictions.of([o.predicted_rate for o in outcomes], [o.predicted_disagreement for o in outcomes])
        known = known_counts([o.known_accepted for o in outcomes], [o.known_samples for o in outcomes], len(rows))
        history, results = _history(rows, version, known), judged_results(outcomes)
        remembered = np.empty_like(results)
        for source, members in _by_source(rows):
            model, earlier = self._models.get(source, RateModel()), history.subset(members)
            if allocation.uses_predictions and predictions is not None:  # with the model that has not seen the results
                self._trusts[source] = self._trusts.get(source, PredictionTrust()).refit(
                    model.prior,
                    predictions.subset(members),
                    counts=model.evidence(earlier),
                    results=results[:, members],
                    policy_version=version,
                )
            self._models[source] = model = model.refit(earlier, results[:, members], version)
            remembered[:, members] = model.remembered_results(earlier)
        share = (remembered.sum(axis=0) + 1e-9) / (history.earlier.sum(axis=0) + 1e-9)
        self._rows["accepted"][at], self._rows["rejected"][at] = remembered
        self._rows["samples"][at], self._rows["tokens"][at] = share * rows["samples"], share * rows["tokens"]


def _history(rows: Rows, policy_version: int, known: FloatArray | None) -> History:
    counts = np.array([rows["accepted"], rows["rejected"]])
    age = np.maximum(policy_version - rows["policy_version"], 0)
    return History(counts, age, np.zeros_like(counts) if known is None else known)


def _by_source(rows: Rows) -> list[tuple[int, IntArray]]:
    return [(source, np.flatnonzero(rows["source"] == source)) for source in np.unique(rows["source"]).tolist()]
