"""What a policy is told about the prompts of an iteration, and the interface of an estimator of their rates."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import NamedTuple, Protocol

import numpy as np

from gvm_allocator.allocation.arrays import FloatArray, IntArray
from gvm_allocator.allocation.estimates.lengths import Lengths
from gvm_allocator.allocation.estimates.rows import Rows
from gvm_api.wire import ObserveRequest, PriorSource


@dataclass(frozen=True, kw_only=True, slots=True)
class BetaBelief:
    """Estimates for stopping rules: m prompts in the requested order."""

    a: FloatArray
    """Together with b, the Beta distribution that describes the estimate of p_i at this visit, including the prior;
    shape (m,)."""

    b: FloatArray
    lengths: Lengths
    """Expected tokens of accepted and of rejected responses."""

    grad_norm: FloatArray
    """G_i, shape (m,)."""

    num_observed: IntArray
    """Number of judged samples from earlier visits, shape (m,)."""

    num_visits: IntArray
    """Number of earlier visits, shape (m,)."""

    judged_share: FloatArray
    """Share of each prompt's next samples that can be expected to be judged, shape (m,)."""

    prior: PriorSource
    """Source of the prior."""

    prior_strength: float
    """Number of samples that the prior is worth."""

    unpredicted: tuple[FloatArray, FloatArray] | None = None
    """Under policy gvm_auto, a and b as they would be without predictions. None if there are no predictions."""

    @property
    def tokens(self) -> FloatArray:
        """Expected tokens of each prompt's next response, shape (m,)."""
        return self.lengths.expected(self.a, self.b)


@dataclass(frozen=True, kw_only=True, slots=True)
class Prior:
    """Beta(a, b) before a prompt's own results: one for all prompts, or one for each, shape (m,)."""

    source: PriorSource
    a: FloatArray
    b: FloatArray
    strength: float
    """Number of samples that it counts for, a + b."""

    @classmethod
    def of_all(cls, source: PriorSource, a: float, b: float) -> "Prior":
        """A prior that is the same for every prompt."""
        return cls(source=source, a=np.array(a), b=np.array(b), strength=a + b)


class Hints(NamedTuple):
    """What is known about the rates of m prompts apart from this run's results."""

    predicted_rates: Sequence[float] = ()
    """A rate predicted from each prompt's text, or empty."""

    known: FloatArray | None = None
    """Accepted and rejected samples from before the run, shape (2, m). Only gvm_select and gvm_auto use them."""

    predicted_disagreements: Sequence[float] = ()
    """See `wire.RulesRequest`. Only policy gvm_auto uses them."""


class RateEstimator(Protocol):
    """Estimates acceptance rates, and decides how quickly earlier results fade."""

    def forecast(self, rows: Rows, policy_version: int, hints: Hints) -> tuple[FloatArray, FloatArray, Prior]:
        """The two counts of each row's Beta distribution, shape (m,) each, and the prior that they include."""

    def learn_and_discount(self, all_rows: Rows, at: IntArray, request: ObserveRequest) -> None:
        """Learn from new results, and discount the earlier ones in the rows `at`. Call it before adding them."""
