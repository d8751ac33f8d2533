"""The interface of a fitted baseline, and the earlier responses that it is fitted on.

Any baseline that does not depend on a response itself leaves the expected gradient at ∇ E[r], however poor its fit, and
only changes the variance. Until something is fitted it is p̂, the acceptance rate that was expected of the prompt.

GRPO divides by the standard deviation of a group. Here it is √(p̂(1 − p̂)), with p̂ between 1/8 and 7/8: a group of eight
shows no smaller spread either, and without a limit a lucky answer to a hopeless prompt would be the whole update.
"""

import math
from abc import ABC, abstractmethod
from collections import defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any, ClassVar, Generic, NamedTuple, TypeVar

import numpy as np
from numpy.typing import NDArray
from safetensors import SafetensorError
from safetensors.numpy import load_file, save_file

from gvm_api.iteration import Decision
from gvm_trainer.samples import Group, TrainingSample

Fit = TypeVar("Fit")

NUM_ITERATIONS = 6
"""A fit uses the responses of this many iterations, but no fewer and no more than the following."""
FEWEST_RESPONSES, MOST_RESPONSES = 256, 4096

_LEAST_RATE = 1e-3
_LEAST_VARIANCE = 1 / 8 * 7 / 8


class Responses(NamedTuple):
    """B judged responses that were trained on, the oldest first."""

    rewards: NDArray[np.float64]
    is_accepted: NDArray[np.bool_]
    accept_rates: NDArray[np.float64]
    """p̂ of their prompts, from before they were drawn."""
    shares: NDArray[np.float64]
    """Their weights among the responses to the same prompt, which add up to 1."""
    measured: NDArray[Any]
    """[B, …] what the update measured for the baseline."""


class DivergedError(Exception):
    """A fit cannot be used. The message says why."""


class Baseline(ABC, Generic[Fit]):
    """A baseline with what it has learned. The fit is a function of the responses that it keeps.

    Args:
        standardises: whether advantages are divided by the expected standard deviation, as for GRPO.
    """

    name: ClassVar[str]
    """Its value of `algorithm.baseline`."""

    def __init__(self, *, standardises: bool = False) -> None:
        self._standardises = standardises
        self._forget()

    @abstractmethod
    def _fitted(self, responses: Responses) -> Fit:
        """Fit the baseline, or raise DivergedError."""

    @abstractmethod
    def _subtracted(self, sample: TrainingSample, accept_rate: float, scale: float) -> TrainingSample:
        """Subtract `scale` times the baseline from a sample whose advantages are `scale` times its reward."""

    @abstractmethod
    def _figures(self, fit: Fit) -> dict[str, float | None]:
        """What the records show of a fit."""

    def _check(self, fit: Fit, new: Responses) -> None:
        """Raise DivergedError if a fit has failed on responses that it has not seen."""

    @property
    def decision(self) -> Decision:
        """The baseline that is in use, for the records."""
        if self.fit is None:
            return Decision(value="rate", reason="the expected acceptance rate, until the baseline has been fitted")
        return Decision(value=self.name, reason="fitted on earlier iterations", measured=self._figures(self.fit))

    def subtracted(self, sample: TrainingSample, accept_rate: float) -> TrainingSample:
        """A sample whose advantages are its reward, with the baseline. `accept_rate` is p̂ of its prompt."""
        assert 0.0 <= accept_rate <= 1.0, "every sampled prompt has an estimate"
        scale = 1 / math.sqrt(max(accept_rate * (1 - accept_rate), _LEAST_VARIANCE)) if self._standardises else 1.0
        return self._subtracted(replace(sample, advantages=scale * sample.advantages), accept_rate, scale)

    def learn(
        self, groups: Sequence[Group], updates: Iterable[tuple[Sequence[TrainingSample], NDArray[Any] | None]]
    ) -> str | None:
        """Fit the baseline of the next iteration. Returns a warning if it has diverged, and starts again then.

        Args:
            groups: the iteration's prompts.
            updates: the samples of each of its updates, and `UpdateStats.for_baseline`.
        """
        new = _responses(groups, updates)
        if new is None:
            return None
        try:
            if self.fit is not None:
                self._check(self.fit, new)
            self._keep(new)
        except DivergedError as error:
            self._forget()
            return (
                f"algorithm.baseline {self.name} has diverged: {error}. The next iteration subtracts the expected "
                "acceptance rate instead, which is unbiased too, and the fit starts again"
            )
        return None

    def save(self, directory: Path) -> None:
        """Write the responses into `directory`, if there are any."""
        if self._kept is not None:
            save_file(self._kept._asdict() | {"sizes": np.array(self._sizes)}, self._file(directory))

    def load(self, directory: Path) -> None:
        """Restore what `save` wrote. Without a file, nothing has been learned.

        Raises:
            ValueError: the file is damaged.
        """
        self._forget()
        file = self._file(directory)
        if not file.exists():
            return
        try:
            arrays = load_file(file)
            self._sizes = arrays["sizes"].tolist()
            self._kept = Responses(*(arrays[name] for name in Responses._fields))
            self.fit = self._fitted(self._kept)
        except (OSError, KeyError, ValueError, SafetensorError, DivergedError) as error:
            raise ValueError(f"{file} is damaged: {error}") from error

    def _file(self, directory: Path) -> Path:
        return directory / f"{self.name}_baseline.safetensors"

    def _forget(self) -> None:
        self.fit: Fit | None = None
        self._kept: Responses | None = None
        self._sizes: list[int] = []

    def _keep(self, new: Responses) -> None:
        self._sizes = [*self._sizes, len(new.rewards)][-NUM_ITERATIONS:]
        size = min(max(sum(self._sizes), FEWEST_RESPONSES), MOST_RESPONSES)
        parts = [new] if self._kept is None else [self._kept, new]
        self._kept = Responses(*(np.concatenate(column)[-size:].copy() for column in zip(*parts, strict=True)))
        self.fit = self._fitted(self._kept)


def log_odds(accept_rates: NDArray[np.float64] | float) -> NDArray[np.float64]:
    """log p/(1 − p), finite even if an estimate is certain."""
    rates = np.clip(accept_rates, _LEAST_RATE, 1 - _LEAST_RATE)
    return np.asarray(np.log(rates / (1 - rates)))


def _responses(
    groups: Sequence[Group], updates: Iterable[tuple[Sequence[TrainingSample], NDArray[Any] | None]]
) -> Responses | None:
    """The new responses, without stored ones, and without those of an update that was skipped for its NaNs."""
    drawn = {rollout.key: (group, rollout) for group in groups for rollout in group.rollouts}
    found = []
    for samples, measured in updates:
        assert measured is not None, "the engine measures what the job's baseline needs"
        found += [
            (*drawn[sample.key], sample.weight, own)  # type: ignore[index]  # the key of a new sample
            for sample, own in zip(samples, measured, strict=True)
            if not sample.is_replayed and np.isfinite(own).all()
        ]
    totals: dict[str, float] = defaultdict(float)
    for group, _, weight, _ in found:
        totals[group.prompt.id] += weight
    rows = [
        (rollout.reward, rollout.is_accepted, group.accept_rate, weight / totals[group.prompt.id], own)
        for group, rollout, weight, own in found
    ]
    return Responses(*(np.array(column) for column in zip(*rows, strict=True))) if rows else None
