"""Stopping rules: when to stop sampling a prompt, as a function of its own results, fixed before sampling.

The allocator makes the rules, the learner follows them, and the estimators compute exact weights from them. A rule sees
how many samples a prompt has and how many of them were accepted, and nothing else: no gradients of this iteration, no
response lengths, no order of arrival. This keeps the estimators sound (docs/objectives.md), which is why no other input
can be expressed here.
"""

from itertools import pairwise
from typing import Annotated, Self

from pydantic import Field, model_validator

from gvm_api.base import Contract


class StoppingRule(Contract):
    """When to stop sampling a prompt, depending on its number of samples and how many were accepted.

    Example:
        StoppingRule(looks=(1, 2, 4, 8), limits=(8,)) draws one sample, then one, two and four more until a look finds
        an accepted one; limits=(8, 4) goes on to a second accepted sample while fewer than four are drawn; looks=()
        does not sample the prompt at all; looks=(4,) draws four samples, always.
    """

    looks: tuple[Annotated[int, Field(ge=1)], ...] = ()
    """Numbers of samples after which the rule is applied, ascending. The samples between two of them form a round and
    are drawn together."""

    limits: tuple[Annotated[int, Field(ge=0)], ...] = ()
    """With k accepted among n samples, another round is drawn while n < limits[k], and never if k has no entry."""

    @model_validator(mode="after")
    def _ascend(self) -> Self:
        if any(later <= earlier for earlier, later in pairwise(self.looks)):
            raise ValueError(f"looks {self.looks} do not ascend")
        return self

    @property
    def first_round(self) -> int:
        """Number of samples in the first round. 0 skips the prompt in this iteration."""
        return self.looks[0] if self.looks else 0

    @property
    def max_samples(self) -> int:
        """The largest number of samples that the rule can draw."""
        longest = max(self.limits, default=0)
        return next((size for size in self.looks if size >= longest), self.looks[-1] if self.looks else 0)

    def next_round(self, num_samples: int, num_accepted: int) -> int:
        """Number of samples to draw next, after complete rounds. 0 stops."""
        if num_samples == 0:
            return self.first_round
        if num_accepted >= len(self.limits) or num_samples >= self.limits[num_accepted]:
            return 0
        return next((size - num_samples for size in self.looks if size > num_samples), 0)
