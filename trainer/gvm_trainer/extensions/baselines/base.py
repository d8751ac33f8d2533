"""The interface of a fitted baseline, and the earlier responses that it is fitted on.

Any baseline that does not depend on a response itself leaves the expected gradient at ∇ E[r], however poor its fit, and
only changes the variance. Until something is fitted it is p̂/(p̂ + ρq̂), where p̂ is the acceptance rate that was expected
of the prompt, and ρ is `FIRST_NORM_RATIO`, on the scale of `reward_levels`. A sample that could not be judged is left
out, as if its reward equalled the baseline. The clip and `maskMismatchAbove` add a bias under any baseline, but not on
samples of the current policy.

GRPO divides by the standard deviation of a group. Here it is √(p̂(1 − p̂)), with p̂ between 1/8 and 7/8: a group of eight
shows no smaller spread either, and without a limit a lucky answer to a hopeless prompt would be the whole update.
"""

import hashlib
from abc import ABC, abstractmethod
from collections.abc import Container, Iterable, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any, ClassVar, Generic, NamedTuple, TypeVar

import numpy as np
from numpy.typing import NDArray
from safetensors import SafetensorError
from safetensors.numpy import load_file, save_file

from gvm_api.cost import Prices
from gvm_api.iteration import Decision
from gvm_trainer.allocation.prompt_work import PromptWork
from gvm_trainer.estimator.advantages.alone import RawReward
from gvm_trainer.extensions.baselines.reward_levels import RewardLevels, reward_levels
from gvm_trainer.extensions.baselines.thinning import Floats, Observed, Thinning, first_thinning, fit_thinning
from gvm_trainer.losses.prefixes import expected_shared
from gvm_trainer.samples import Group, Rollout, TrainingKey, TrainingSample

Fit = TypeVar("Fit")

Updates = Iterable[tuple[Sequence[TrainingSample], NDArray[Any] | None]]
"""The samples of each update of an iteration, and its `UpdateStats.for_baseline`."""

NUM_ITERATIONS = 6
"""A fit uses the responses of this many iterations, within the following bounds on their number."""
FEWEST_RESPONSES, MOST_RESPONSES = 256, 4096

_LEAST_RATE = 1e-3
_LEAST_VARIANCE = 1 / 8 * 7 / 8


class Responses(NamedTuple):
    """B judged responses that were trained on, the oldest first."""

    rewards: Floats
    is_accepted: NDArray[np.bool_]
    accept_rates: Floats
    """p̂ of each response's prompt, as estimated before sampling."""
    shares: Floats
    """The responses' weights. They sum to 1 for a prompt, or to 1 on average if some were dropped at random."""
    measured: NDArray[Any]
    """[B, …] what the update measured for the baseline."""
    lengths: NDArray[np.int64] = np.empty((0, 3), np.int64)
    """See `Observed.lengths`. Only `thinning` needs them."""


class DivergedError(Exception):
    """A fit cannot be used. The message says why."""


class Baseline(ABC, Generic[Fit]):
    """A baseline with what it has learned. The fit is a function of the responses that it keeps.

    Args:
        standardises: whether advantages are divided by the expected standard deviation, as for GRPO.
        prices: if given, rejected responses are only trained on as far as this pays, see `thinning`.
        seed: seed for choosing which rejected responses are trained on.
    """

    name: ClassVar[str]
    """The value of `algorithm.baseline` that selects this baseline."""

    def __init__(self, *, standardises: bool = False, prices: Prices | None = None, seed: int = 0) -> None:
        self._standardises, self._prices, self._seed = standardises, prices, seed
        self._sizes: list[int] = []
        self._levels: dict[TrainingKey, RewardLevels] = {}
        self._forget()

    @abstractmethod
    def _compute_fit(self, responses: Responses) -> Fit:
        """Fit the baseline, or raise DivergedError."""

    @abstractmethod
    def _subtract_scaled(self, sample: TrainingSample, accept_rate: float, scale: float) -> TrainingSample:
        """Subtract `scale` times the baseline from a sample's advantages."""

    @abstractmethod
    def _terms(self, fit: Fit, responses: Responses) -> tuple[Floats, Floats | None]:
        """`Observed.squares` and `Observed.baselines`."""

    @abstractmethod
    def _figures(self, fit: Fit) -> dict[str, float | None]:
        """The statistics of a fit, for the iteration's record."""

    def _check(self, fit: Fit, new: Responses) -> None:
        """Raise DivergedError if a fit has failed on responses that it has not seen."""

    @property
    def decision(self) -> Decision:
        """The baseline that is in use, for the records."""
        if self.fit is None:
            return Decision(value="rate", reason="expected acceptance rates, until a rejected response is trained on")
        measured = self._figures(self.fit) | {"rejected_trained": self.rejected_share()}
        return Decision(value=self.name, reason="fitted on earlier iterations", measured=measured)

    def rejected_share(self) -> float:
        """The share of rejected responses that will be trained on, if prompts are like the last ones. 1 at first."""
        if self._thinning is None or (responses := self._kept) is None:
            return 1.0
        kept, _ = self._thinning.at(responses.accept_rates, self._scales(responses.accept_rates))
        kept[responses.rewards != self._thinning.plain_reward] = 1.0
        return float(np.average(kept, weights=responses.shares * ~responses.is_accepted))

    def prepare(self, groups: Sequence[Group]) -> None:
        """Take the scale of the rewards from the iteration that is about to be trained on, unless a fit has it."""
        self._levels = reward_levels(groups) if self.fit is None else {}

    def subtract_from(self, sample: TrainingSample, accept_rate: float) -> TrainingSample:
        """A sample whose advantages are its reward, with the baseline. `accept_rate` is p̂ of its prompt."""
        assert 0.0 <= accept_rate <= 1.0, "every sampled prompt has an estimate"
        scale, (plain_reward, _, shrunk) = float(self._scales(accept_rate)), self._thinning_parameters(accept_rate)
        low, span = self._levels.get(sample.key, RewardLevels())
        rewards = sample.advantages - low - (1 - shrunk) * plain_reward
        return self._subtract_scaled(replace(sample, advantages=scale * rewards), accept_rate, scale * shrunk * span)

    def factor(self, rollout: Rollout, accept_rate: float) -> float:
        """The factor on a rollout's weight: 1, or under thinning 1/κ with probability κ and otherwise 0."""
        plain_reward, kept, _ = self._thinning_parameters(accept_rate)
        low, _ = self._levels.get(rollout.key, RewardLevels())
        if rollout.is_accepted or rollout.reward != low + plain_reward or kept == 1.0:
            return 1.0
        identity = repr((self._seed, rollout.policy_version, rollout.key)).encode()
        uniform_draw = int.from_bytes(hashlib.blake2b(identity, digest_size=8).digest(), "big") / 2**64
        return 1 / kept if uniform_draw < kept else 0.0

    def learn(self, groups: Sequence[Group], updates: Updates) -> str | None:
        """Fit the next iteration's baseline. If it has diverged, reset it and return a warning."""
        new = self._responses(groups, updates)
        if new is None:
            return None
        try:
            if self.fit is not None:
                self._check(self.fit, new)
            self._keep(new)
        except DivergedError as error:
            self._forget()
            return (
                f"algorithm.baseline {self.name} has diverged: {error}. The next iteration's baseline follows from "
                "the expected acceptance rate alone, which is unbiased too, and the fit starts again"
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
            if arrays["lengths"].shape[1:] == (2,):  # formats up to 6 have one column for the prompt
                arrays["lengths"] = arrays["lengths"].take([0, 0, 1], axis=1)
            self._refit(Responses(*(arrays[name] for name in Responses._fields)))
        except (OSError, KeyError, ValueError, SafetensorError, DivergedError) as error:
            raise ValueError(f"{file} is damaged: {error}") from error

    def _file(self, directory: Path) -> Path:
        return directory / f"{self.name}_baseline.safetensors"

    def _forget(self) -> None:
        self.fit: Fit | None = None
        self._thinning: Thinning | None = None
        self._kept: Responses | None = None
        self._sizes = []

    def _keep(self, new: Responses) -> None:
        self._sizes = [*self._sizes, len(new.rewards)][-NUM_ITERATIONS:]
        size = min(max(sum(self._sizes), FEWEST_RESPONSES), MOST_RESPONSES)
        parts = [new] if self._kept is None else [self._kept, new]
        self._refit(Responses(*(np.concatenate(column)[-size:].copy() for column in zip(*parts, strict=True))))

    def _refit(self, kept: Responses) -> None:
        self._kept, self.fit, self._thinning = kept, None, None
        if self._prices is not None and kept.is_accepted.all():
            return  # the rejected ones may just have been left out
        self.fit = self._compute_fit(kept)
        if self._prices is not None:
            prompts = (kept.accept_rates, self._scales(kept.accept_rates), kept.lengths)
            observed = Observed(kept.rewards, kept.is_accepted, kept.shares, *prompts, *self._terms(self.fit, kept))
            self._thinning = fit_thinning(observed, self._prices)

    def _scales(self, accept_rates: Floats | float) -> Floats:
        variances = np.maximum(accept_rates * (1 - accept_rates), _LEAST_VARIANCE)
        return np.asarray(variances**-0.5 if self._standardises else np.ones_like(variances))

    def _thinning_parameters(self, accept_rate: float) -> tuple[float, float, float]:
        """r₀, κ and α of `thinning`."""
        if self._prices is None:
            return 0.0, 1.0, 1.0
        if self._thinning is None:
            rule, scale = first_thinning(round(accept_rate, 2), self._prices), 1.0
        else:
            rule, scale = self._thinning, float(self._scales(accept_rate))
        kept, shrunk = rule.at(accept_rate, scale)
        return rule.plain_reward, float(kept), float(shrunk)

    def _responses(self, groups: Sequence[Group], updates: Updates) -> Responses | None:
        """The new responses that were trained on, except in an update that was skipped for its NaNs."""
        measured_by_key: dict[TrainingKey, NDArray[Any]] = {}
        for samples, measured in updates:
            assert measured is not None, "the engine measures what the job's baseline needs"
            measured_by_key |= {
                sample.key: measurement
                for sample, measurement in zip(samples, measured, strict=True)
                if np.isfinite(measurement).all()
            }
        sampled = [group for group in groups if group.rollouts]
        rows = [
            (
                reward,
                rollout.is_accepted,
                group.accept_rate,
                self.factor(rollout, group.accept_rate) / divisor,
                measured_by_key[rollout.key],
                (*prompt_tokens, len(rollout.token_ids)),
            )
            for group, prompt_tokens in zip(sampled, self._prompt_tokens(sampled, measured_by_key), strict=True)
            for rollout, reward, divisor in RawReward().grade(group.rollouts, group.rule)
            if rollout.key in measured_by_key
        ]
        return Responses(*(np.array(column) for column in zip(*rows, strict=True))) if rows else None

    def _prompt_tokens(self, groups: Sequence[Group], trained: Container[TrainingKey]) -> NDArray[np.int64]:
        """[m, 2] a response's share of the prefilled and of the trained tokens of its prompt."""
        prompts = [group.prompt.token_ids for group in groups]
        lengths = list(map(len, prompts))
        if self._prices is None or self._prices.sharing is None:
            return np.column_stack([lengths, lengths])
        work = PromptWork.of(lengths, self._prices.sharing, expected_shared(prompts, num_drawn=len(prompts)))
        sizes = [len(group.rollouts) for group in groups]
        kept = [max(sum(r.key in trained for r in group.rollouts), 1) for group in groups]
        return np.column_stack([work.prefilled(sizes) / sizes, work.trained(kept) / kept]).round().astype(np.int64)


def log_odds(accept_rates: Floats | float) -> Floats:
    """log p/(1 − p), finite even if an estimate is certain."""
    rates = np.clip(accept_rates, _LEAST_RATE, 1 - _LEAST_RATE)
    return np.asarray(np.log(rates / (1 - rates)))
