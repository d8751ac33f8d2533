"""Keeps what was known when each batch was chosen, until its rewards arrive. A trainer may read several in advance."""

from collections import deque
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import NamedTuple

import numpy as np

from gvm_allocator.allocation.arrays import FloatArray
from gvm_trainer.method.predictor.groups import Forecast
from gvm_trainer.method.selection.uniform_estimates import ChosenGroup

_MOST_AWAITED = 256


class Result(NamedTuple):
    """A row's group."""

    rewards: FloatArray
    """NaN stands for a sample that was not judged."""
    is_useful: bool


@dataclass(eq=False)
class Choice:
    """One batch and its candidates."""

    candidates: list[int]
    forecast: Forecast | None = None
    rates: dict[int, float] = field(default_factory=dict)
    disagreements: dict[int, float] = field(default_factory=dict)
    """The predictions by row. Either may be empty."""
    beliefs: list[float] = field(default_factory=list)
    chances: list[float] = field(default_factory=list)
    """Each candidate's estimated rate, and its chance of being chosen."""
    rows: list[int] = field(default_factory=list)
    """The chosen rows, in the batch's order."""
    results: dict[int, Result] = field(default_factory=dict)
    """The first group of each chosen row that has had one."""

    @property
    def awaited(self) -> list[int]:
        """The chosen rows that have had no rewards."""
        return [row for row in self.rows if row not in self.results]

    def groups(self) -> list[ChosenGroup]:
        """The results so far."""
        positions, groups = {row: at for at, row in enumerate(self.candidates)}, []
        for row, (rewards, is_useful) in self.results.items():
            judged = rewards[~np.isnan(rewards)].tolist()
            groups.append(ChosenGroup(positions[row], rewards.size, judged, len(set(judged)) > 1, is_useful))
        return groups


class OpenChoices:
    """The batches that have not had all their rewards."""

    def __init__(self) -> None:
        self._choices: deque[Choice] = deque(maxlen=_MOST_AWAITED)

    def add(self, choice: Choice) -> None:
        """Await the rewards of a new batch."""
        self._choices.append(choice)

    @property
    def unscored(self) -> list[list[int]]:
        """The rows of each batch that has had no rewards at all, oldest first."""
        return [choice.rows for choice in self._choices if not choice.results]

    def claim(self, results: Mapping[int, Result]) -> Choice:
        """Give the groups of some rows to the batch that awaits most of them. An empty batch if none awaits any."""
        waiting = [choice for choice in self._choices if results.keys() & choice.awaited]
        if not waiting:
            return Choice(candidates=[])
        choice = max(waiting, key=lambda each: len(results.keys() & each.awaited))
        choice.results |= {row: results[row] for row in choice.awaited if row in results}
        for each in list(self._choices):  # the missing rows of a batch before this one have been dropped for good
            if each.results and (each is not choice or not each.awaited):
                self._choices.remove(each)
        return choice
