"""Checks a log of verl or TRL against itself. Neither says which rows form a group, or which reward means "right"."""

import math
from collections import Counter, defaultdict
from collections.abc import Iterator

import numpy as np

_MAX_RESPONSES = 2**17
"""Only the groups at the beginning of a large log are checked."""
_TOLERATED = 0.1
"""Share of the groups that may be unusual, because of a length penalty or a repeated row, for example."""
_ENOUGH_GROUPS, _LEAST_CORRELATION = 100, 0.03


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

    def warnings(self, column_fix: str) -> Iterator[str]:
        """Signs that groups or verdicts are not what they were in the run."""
        groups = list(self._groups.values())
        unanimous = [wrong or right for wrong, right in groups if not (wrong and right)]
        num_ranked = sum(max(values) - min(values) > 1e-4 for values in unanimous)
        if disagreement := self.disagreement():
            yield (
                f"{disagreement}, so it is in another order than the rows, or does not say which answers are correct; "
                f"{column_fix}"
            )
        elif num_ranked > _TOLERATED * len(unanimous):
            yield (
                f"{self._trained} varies within {num_ranked:,} of the {len(unanimous):,} groups with a single verdict, "
                "which count as without gradient although the run learned from their other rewards"
            )
        sizes = Counter(len(wrong) + len(right) for wrong, right in groups)
        if max(sizes.values()) < (1 - _TOLERATED) * len(groups):
            yield (
                f"groups have from {min(sizes):,} to {max(sizes):,} judged responses, so rows are missing or repeated, "
                "or different prompts have the same text, as with images, and count as one"
            )
        has_advantages = self._trained == "advantage" and any(self._trained_values())
        if has_advantages and (num_merged := sum(map(_is_merged, groups))) > _TOLERATED * len(groups):
            yield (
                f"in {num_merged:,} of {len(groups):,} groups, responses have the advantage 0 despite mixed verdicts, "
                "so different prompts probably have the same text, as with images; they count as one"
            )
        if self._correlation() < _LEAST_CORRELATION:
            yield (
                f"{self._verdict} hardly depends on the prompt; unless all prompts are equally hard, it is in another "
                "order than the rows, or different prompts have the same text"
            )

    def _trained_values(self) -> list[float]:
        return [value for wrong, right in self._groups.values() for value in (*wrong, *right) if not math.isnan(value)]

    def _correlation(self) -> float:
        """Correlation between two verdicts of one group. NaN if there are too few groups or verdicts to tell."""
        wrong, right = np.array([list(map(len, group)) for group in self._groups.values()], dtype=float).T
        sizes = wrong + right
        if min((sizes > 1).sum(), wrong.sum(), right.sum()) < _ENOUGH_GROUPS:
            return math.nan
        rate = right.sum() / sizes.sum()
        return float(1 - wrong @ right / (sizes @ (sizes - 1)) / (rate * (1 - rate)))


def _is_merged(advantages: tuple[list[float], list[float]]) -> bool:
    """In a real group with both verdicts, several responses hardly ever have exactly the mean reward."""
    wrong, right = advantages
    return bool(wrong and right) and (wrong + right).count(0.0) > 1
