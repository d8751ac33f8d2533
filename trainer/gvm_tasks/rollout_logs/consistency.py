"""Checks a log of verl or TRL against itself. Neither says which reward means "right"."""

import math
from collections import defaultdict

_MAX_RESPONSES = 2**17
"""Only the groups at the beginning of a large log are checked."""
_TOLERATED = 0.1
"""Share of the groups that may be unusual, because of a length penalty or a repeated row, for example."""


class GroupChecks:
    """Compares the verdicts in the column `verdict` with `trained`, the score or advantage on which the run trained."""

    def __init__(self, verdict: str, trained: str) -> None:
        self._verdict, self._trained, self._num_responses = verdict, trained, 0
        self._groups: defaultdict[tuple[int, int], tuple[list[float], list[float]]] = defaultdict(lambda: ([], []))
        """By prompt and step, `trained` of the rejected and of the accepted responses. NaN if the log lacks it."""

    def add(self, key: int, step: int, is_accepted: bool, trained: float) -> None:
        """Add a judged response."""
        if self._num_responses < _MAX_RESPONSES or (key, step) in self._groups:
            self._num_responses += 1
            self._groups[key, step][is_accepted].append(trained)

    def disagreement(self) -> str:
        """A message if the run often did not prefer the accepted responses of a group. Otherwise empty."""
        mixed = [(wrong, right) for wrong, right in self._groups.values() if wrong and right]
        num_against = sum(sum(right) / len(right) <= sum(wrong) / len(wrong) for wrong, right in mixed)
        if num_against <= _TOLERATED * len(mixed) or len(set(self._trained_values())) < 2:
            return ""
        return f"{self._verdict} disagrees with {self._trained} in {num_against:,} of {len(mixed):,} mixed groups"

    def is_reordered(self) -> bool:
        """Whether verdicts and scores disagree, although as many responses have the highest score as are accepted."""
        values, num_accepted = self._trained_values(), sum(len(right) for _, right in self._groups.values())
        return bool(self.disagreement()) and values.count(max(values)) == num_accepted

    def _trained_values(self) -> list[float]:
        return [value for wrong, right in self._groups.values() for value in (*wrong, *right) if not math.isnan(value)]
