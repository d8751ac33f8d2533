"""A job's observations, together with the estimator of acceptance rates that its policy uses."""

from collections.abc import Sequence
from typing import Any

from gvm_allocator.allocation.arrays import FloatArray
from gvm_allocator.allocation.estimates.beliefs import BetaBelief, Hints, RateEstimator
from gvm_allocator.allocation.estimates.gradient_norms import grad_norms
from gvm_allocator.allocation.estimates.lengths import lengths_by_source
from gvm_allocator.allocation.estimates.observations import Observations
from gvm_allocator.allocation.estimates.rows import source_numbers
from gvm_allocator.allocation.rounds.priors.visit_log import VisitLog
from gvm_allocator.allocation.rounds.rates import DiscountedRates
from gvm_allocator.allocation.select.rates import FittedRates
from gvm_api.spec import AllocationSpec
from gvm_api.wire import GradientsRequest, ObserveRequest


class Posterior(Observations):
    """The state of all prompts of a job. It keeps the state of both estimators, because a job's policy can change."""

    def __init__(
        self,
        ids: Sequence[str] = (),
        rows: Sequence[Sequence[Any]] = (),
        visits: Sequence[Sequence[float]] = (),
        models: Sequence[Sequence[float]] = (),
    ) -> None:
        """Start empty, or from earlier values of `ids`, `rows`, `visit_log.rows` and `models`.

        Raises:
            ValueError: they are not a valid state.
        """
        self.visit_log = VisitLog(visits)
        self._fitted = FittedRates(models)
        super().__init__(ids, rows)

    def models(self) -> list[list[float]]:
        """One list per source, see `FittedRates.numbers`."""
        return self._fitted.numbers()

    def observe(self, request: ObserveRequest, allocation: AllocationSpec) -> None:
        """Record results. A prompt may occur twice. Late results count towards the newest visit."""
        at = self._place(request.outcomes)
        if allocation.predicts_groups:
            self._fitted.learn_trust(self._rows.subset(at), request)
        self._rates(allocation).learn_and_discount(self._rows, at, request)
        self._add_results(at, request, allocation)

    def observe_gradients(self, request: GradientsRequest, allocation: AllocationSpec) -> None:
        """Record gradient measurements: norms for the newest visit, and compared pairs.

        Raises:
            ValueError: a prompt was never observed.
        """
        rows = self.gather([measured.id for measured in request.gradients])
        a, b, _ = self._rates(allocation).forecast(rows, request.policy_version, Hints())
        self._add_gradients(request, allocation, a, b)

    def believe_beta(
        self,
        ids: Sequence[str],
        allocation: AllocationSpec,
        *,
        policy_version: int,
        predicted_rates: Sequence[float] = (),
        predicted_disagreements: Sequence[float] = (),
        response_tokens: float = 1.0,
        sources: Sequence[str] = (),
        known: FloatArray | None = None,
    ) -> BetaBelief:
        """Beta estimates for a visit at `policy_version`, from earlier visits alone. Nothing is changed.

        Predictions and `known` are described in `Hints`. `response_tokens` is the expected length until there are
        responses. With `sources`, one for each prompt, each source has its own prior and usual lengths.
        """
        rows = self.gather(ids)
        rows["source"][:] = source_numbers(sources) if sources else 0
        rates, unpredicted = self._rates(allocation), None
        hints = Hints(predicted_rates, known, predicted_disagreements)
        if allocation.facts.selects and not allocation.uses_predictions:
            hints = Hints(known=known)
        elif allocation.facts.selects and predicted_rates:
            unpredicted = rates.forecast(rows, policy_version, Hints(known=known))[:2]
        a, b, prior = rates.forecast(rows, policy_version, hints)
        return BetaBelief(
            a=a,
            b=b,
            lengths=lengths_by_source(rows, self.all_rows, default=response_tokens),
            grad_norm=grad_norms(rows, self.all_rows, allocation, policy_version, before=None),
            num_observed=rows["num_judged"],
            num_visits=rows["num_visits"],
            judged_share=(rows["accepted"] + rows["rejected"] + 1.0) / (rows["samples"] + 1.0),
            prior=prior.source,
            prior_strength=prior.strength,
            unpredicted=unpredicted,
        )

    def _rates(self, allocation: AllocationSpec) -> RateEstimator:
        return self._fitted if allocation.facts.selects else DiscountedRates(self.visit_log, allocation)
