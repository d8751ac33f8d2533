"""How the lengths of responses vary around their mean.

A response is taken to end at each token with the same probability, until the limit cuts it off. That needs no
constant, and it gives about the shares of truncated responses that published runs of reasoning models have.
"""

import math
from dataclasses import dataclass
from functools import cache

from gvm_api.spec import JobSpec

_EULER = 0.5772


def assumed_lengths(spec: JobSpec) -> tuple[int, int]:
    """The mean tokens of a prompt and of a response, if nothing is known about them: half of their limits."""
    return max(1, spec.dataset.max_prompt_tokens // 2), max(1, spec.rollout.max_response_tokens // 2)


@dataclass(frozen=True, kw_only=True, slots=True)
class ResponseLengths:
    """An exponential distribution that is cut off at `limit`, with this `mean` after the cut. Both are in tokens."""

    mean: float
    limit: int

    @property
    def mean_position(self) -> float:
        """Tokens of its own response that a generated token has behind it, on average.

        Long responses contribute more tokens, so this lies between half of the mean and the whole mean.
        """
        scale = _scale(self.mean, self.limit)
        truncated_share = math.exp(-self.limit / scale)
        return scale - self.limit * truncated_share / -math.expm1(-self.limit / scale)

    def longest(self, num_responses: float) -> float:
        """About how long the longest of so many is."""
        if num_responses <= 1:
            return self.mean
        harmonic = math.log(num_responses) + _EULER + 1 / (2 * num_responses)
        return min(self.limit, harmonic * _scale(self.mean, self.limit))


@cache
def _scale(mean: float, limit: int) -> float:
    """The mean length without the cut, by bisection."""
    low, high = min(mean, limit), 1e4 * limit
    for _ in range(60):
        middle = math.sqrt(low * high)
        low, high = (middle, high) if -middle * math.expm1(-limit / middle) < mean else (low, middle)
    return low
