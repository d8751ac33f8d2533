"""A prompt's number of samples, for a trainer whose loop asks how many more to draw."""

from typing import NamedTuple


class StoppingRule(NamedTuple):
    """Stops sampling a prompt at a size that was fixed beforehand. Stopping by results would bias the gradient."""

    size: int

    def next_round(self, num_samples: int, num_accepted: int) -> int:  # noqa: ARG002 (results change nothing)
        """Number of samples that are still to be drawn. 0 stops."""
        return max(self.size - num_samples, 0)
