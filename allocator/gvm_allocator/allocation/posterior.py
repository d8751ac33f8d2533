"""A job's observations, together with the fitted model of their acceptance rates."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

from gvm_allocator.allocation.arrays import FloatArray, IntArray
from gvm_allocator.allocation.estimates.accept_rates import discount_outdated
from gvm_allocator.allocation.estimates.observations import Observations
from gvm_allocator.allocation.estimates.rows import source_numbers
from gvm_allocator.allocation.select.predictions import Predictions
from gvm_allocator.allocation.select.rates import FittedRates, Prior
from gvm_api.spec import AllocationSpec
from gvm_api.wire import ObserveRequest


@dataclass(frozen=True, kw_only=True, slots=True)
class BetaBelief:
    """The estimates for m prompts in the requested order. `interface.Block` describes the arrays."""

    a: FloatArray
    b: FloatArray
    num_observed: IntArray
    num_visits: IntArray
    judged_share: FloatArray
    unpredicted: tuple[FloatArray, FloatArray] | None
    prior: Prior


class Posterior(Observations):
    """The state of all prompts of a job."""

    def __init__(
        self, ids: Sequence[str] = (), rows: Sequence[Sequence[Any]] = (), models: Sequence[Sequence[float]] = ()
    ) -> None:
        """Start empty, or from earlier values of `ids`, `rows` and `models`.

        Raises:
            ValueError: they are not a valid state.
        """
        self._rates = FittedRates(models)
        super().__init__(ids, rows)

    def models(self) -> list[list[float]]:
        """One list per source, see `FittedRates.numbers`."""
        return self._rates.numbers()

    def observe(self, request: ObserveRequest, allocation: AllocationSpec) -> None:
        """Record results. A prompt may occur twice. Late results count towards the newest visit."""
        at = self._place(request.outcomes)
        if allocation.uses_predictions:
            self._rates.learn_trust(self._rows.subset(at), request)
        if allocation.has_two_stages:
            discount_outdated(self._rows, at, allocation, request.policy_version)
        else:
            self._rates.learn_and_discount(self._rows, at, request)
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
        a, b, prior = self._rates.forecast(rows, policy_version, known)
        unpredicted = None
        if allocation.uses_predictions and predicted_rates:
            unpredicted, predictions = (a, b), Predictions.of(predicted_rates, predicted_disagreements)
            a, b, prior = self._rates.forecast(rows, policy_version, known, predictions)
        return BetaBelief(
            a=a,
            b=b,
            num_observed=rows["num_judged"],
            num_visits=rows["num_visits"],
            judged_share=(rows["accepted"] + rows["rejected"] + 1.0) / (rows["samples"] + 1.0),
            unpredicted=unpredicted,
            prior=prior,
        )
