"""The life of `algorithm.baseline: weighted`: what it subtracts from each response, and what it learns afterwards.

Any baseline that does not depend on a response itself leaves the expected gradient at ∇ E[r], however poor its fit, and
only changes the variance. A sample that could not be judged is left out, as if its reward equalled the baseline. The
clip and `maskMismatchAbove` add a bias under any baseline, but not on samples of the current policy.

The fit in `weighted` sees every source's rewards on one scale, on which a rejected response gets 0 on average, and an
accepted one 1. The reward that `reward_levels` expects of a response is then a *rate*. Whatever part of it lies beyond
0 and 1 is subtracted beforehand.
"""

import hashlib
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from gvm_api.cost import Prices
from gvm_api.iteration import Decision
from gvm_api.selection import standardising_factor
from gvm_tasks.datatypes.samples import Group, Rollout, TrainingKey, TrainingSample
from gvm_trainer.allocation.saved_arrays import FloatArray, load_arrays, save_arrays
from gvm_trainer.method.baselines.reward_levels import Levels, RewardLevels, low_and_span
from gvm_trainer.method.baselines.thinning import expected_norm, kept_chances, noise_price, response_costs
from gvm_trainer.method.baselines.weighted import UNFITTED, Responses, WeightedFit, fit_weighted
from gvm_trainer.method.migrations import upgraded_baseline

Updates = Iterable[tuple[Sequence[TrainingSample], NDArray[Any] | None]]
"""The samples of each update of an iteration, and its `UpdateStats.for_baseline`."""

NUM_ITERATIONS = 6
"""A fit uses the responses of this many iterations, within the following bounds on their number."""
FEWEST_RESPONSES, MOST_RESPONSES = 256, 4096


_FILE = "weighted_baseline.safetensors"
_USUAL_REWARDS = (-1.0, 2.0)
"""On the common scale. A rare extreme reward counts as one of these in the fit, and in the price of thinning."""


class _Prepared(NamedTuple):
    """A judged response of the current iteration."""

    rollout: Rollout
    reward: float
    """On the common scale."""
    rate: float
    verdict_weight: float
    scale: float
    """From the common scale to that of advantages."""
    share: float
    factor: float = 1.0


@dataclass(kw_only=True, eq=False)
class Baseline:
    """The baseline with what it has learned. For each iteration, call `prepare`, train, and call `learn`."""

    standardises: bool = False
    """Whether advantages are divided by the expected standard deviation, as for GRPO."""
    equalises_sources: bool = False
    """Whether the rewards of all sources are given the same span, as they are in GRPO's groups."""
    uses_others: bool = True
    """False if a response can change the rewards of its prompt's other responses."""
    prices: Prices | None = None
    """If given, responses are only trained on as far as this pays, see `thinning`."""
    seed: int = 0

    def __post_init__(self) -> None:
        self.levels = RewardLevels()
        self._prepared: dict[TrainingKey, _Prepared] = {}
        self.rejected_share = 1.0
        """The share of the latest rejected responses that was to be trained on."""
        self.fit: WeightedFit | None = None
        self._kept: Responses | None = None
        self._sizes: list[int] = []

    @property
    def decision(self) -> Decision:
        """The baseline that is in use, for the records."""
        if self.fit is None:
            return Decision(value="rate", reason="expected rewards, until the first update has measured gradients")
        measured = {"norm_ratio": self.fit.norm_ratio, "rejected_trained": self.rejected_share}
        return Decision(value="weighted", reason="fitted on earlier iterations", measured=measured)

    def prepare(self, groups: Sequence[Group]) -> None:
        """Give each judged response of an iteration its baseline, and decide which ones are trained on."""
        sampled = [group for group in groups if group.rollouts]
        responses = [
            each for pair in zip(sampled, self.levels.of(sampled), strict=True) for each in self._expect(*pair)
        ]
        if self.prices is not None and responses:
            keys = {response.rollout.key for response in responses}
            responses = self._thinned(responses, *response_costs(sampled, keys, self.prices))
        self._prepared = {response.rollout.key: response for response in responses}

    def factor(self, rollout: Rollout) -> float:
        """The factor on a rollout's weight: 1, or under thinning 1/κ with probability κ and otherwise 0."""
        return self._prepared[rollout.key].factor

    def subtract_from(self, sample: TrainingSample) -> TrainingSample:
        """The sample with its reward minus its baseline as its advantages."""
        response = self._prepared[sample.key]
        advantage = response.scale * (response.reward - self._baseline_of(response))
        return replace(sample, advantages=np.broadcast_to(advantage, sample.advantages.shape))

    def learn(self, groups: Sequence[Group], updates: Updates) -> None:
        """Fit the next iteration's baseline."""
        self.levels.observe(groups)
        new, self._prepared = self._responses(updates), {}
        if new is None:
            return
        self._sizes = [*self._sizes, len(new.rewards)][-NUM_ITERATIONS:]
        size = min(max(sum(self._sizes), FEWEST_RESPONSES), MOST_RESPONSES)
        parts = [new] if self._kept is None else [self._kept, new]
        self._refit(Responses(*(np.concatenate(column)[-size:].copy() for column in zip(*parts, strict=True))))

    def _refit(self, kept: Responses) -> None:
        self._kept, self.fit = kept, fit_weighted(kept)

    def save(self, directory: Path) -> None:
        """Write what has been learned into `directory`, if there is anything."""
        self.levels.save(directory)
        arrays = {} if self._kept is None else self._kept._asdict() | {"sizes": np.array(self._sizes)}
        if arrays or self.rejected_share != 1.0:
            save_arrays(directory / _FILE, **arrays, rejected_share=np.array([self.rejected_share]))

    def load(self, directory: Path) -> None:
        """Restore what `save` wrote. Without a file, nothing has been learned. Raises like `load_arrays`."""
        self.fit, self._kept, self._sizes = None, None, []
        self.levels.load(directory)
        try:
            if arrays := upgraded_baseline(load_arrays(directory / _FILE), _on_common_scale):
                self.rejected_share = float(arrays["rejected_share"][0])
            if "sizes" in arrays:
                self._sizes = arrays["sizes"].tolist()
                self._refit(Responses(*(arrays[name] for name in Responses._fields)))
        except KeyError as error:
            raise ValueError(f"{directory / _FILE} is damaged: {error}") from error

    def _expect(self, group: Group, levels: Levels) -> Iterator[_Prepared]:
        assert 0.0 <= group.accept_rate <= 1.0, "every sampled prompt has an estimate"
        scale = levels.span * standardising_factor(group.accept_rate) if self.standardises else levels.span
        if self.equalises_sources:
            scale *= self.levels.equalising_factor(group.prompt.source)
        judged = [(rollout, rollout.reward) for rollout in group.rollouts if rollout.reward is not None]
        for rollout, reward in judged:
            rewards = [other_reward for other, other_reward in judged if self.uses_others and other is not rollout]
            expected = (levels.expected(group.accept_rate, rewards) - levels.low) / levels.span
            rate = min(max(expected, 0.0), 1.0)
            scaled_reward = (reward - levels.low) / levels.span - (expected - rate)
            yield _Prepared(rollout, scaled_reward, rate, levels.verdict_weight, scale, 1 / len(judged))

    def _baseline_of(self, response: _Prepared) -> float:
        """A fit takes the rate for a chance of being right. As far as it is the prompt's level, it stays as it is."""
        fitted = (self.fit or UNFITTED).baseline(response.rate)
        return response.rate + response.verdict_weight * (fitted - response.rate)

    def _thinned(self, responses: Sequence[_Prepared], costs: FloatArray, sampling_cost: float) -> list[_Prepared]:
        rewards, values = np.array([(response.reward, self._baseline_of(response)) for response in responses]).T
        norms = np.array(
            [r.scale * r.share * expected_norm(r.rollout.logprobs[r.rollout.is_trained]) for r in responses]
        )
        price = noise_price(norms * np.abs(np.clip(rewards, *_USUAL_REWARDS) - values), costs, sampling_cost)
        kept = kept_chances(norms * np.abs(rewards - values), costs, price)
        if (is_rejected := np.array([not r.rollout.is_accepted for r in responses])).any():
            self.rejected_share = float(kept[is_rejected].mean())
        return [
            response._replace(factor=1 / chance if self._uniform_draw(response.rollout) < chance else 0.0)
            for response, chance in zip(responses, kept.tolist(), strict=True)
        ]

    def _uniform_draw(self, rollout: Rollout) -> float:
        identity = repr((self.seed, rollout.policy_version, rollout.key)).encode()
        return int.from_bytes(hashlib.blake2b(identity, digest_size=8).digest(), "big") / 2**64

    def _responses(self, updates: Updates) -> Responses | None:
        """The new responses that were trained on, except in an update that was skipped for its NaNs."""
        rows = []
        for samples, measured in updates:
            assert measured is not None, "the engine measures what the job's baseline needs"
            rows += [
                (r.reward, r.rollout.is_accepted, r.factor * r.share, measurement)
                for sample, measurement in zip(samples, measured, strict=True)
                if (r := self._prepared.get(sample.key)) and np.isfinite(measurement)
            ]
        if not rows:
            return None
        rewards, *others = (np.array(column) for column in zip(*rows, strict=True))
        return Responses(np.clip(rewards, *_USUAL_REWARDS), *others)


def _on_common_scale(rewards: FloatArray, is_accepted: NDArray[np.bool_]) -> FloatArray:
    low, span = low_and_span(rewards, is_accepted)
    return np.clip((rewards - low) / span, *_USUAL_REWARDS)
