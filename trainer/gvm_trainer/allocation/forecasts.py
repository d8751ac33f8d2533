"""Predicts the acceptance rates of an iteration's prompts, and learns from their results.

There is one forecaster for each value of `allocation.cost`. Neither knows how the model reads a prompt.
"""

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Protocol

import numpy as np

from gvm_api.cost import Prices
from gvm_api.iteration import Decision
from gvm_api.rounds import FEW
from gvm_api.spec import BUILT_IN, JobSpec, PolicyFacts
from gvm_api.spec.policies import estimator_kind
from gvm_trainer.allocation.alikeness import alikeness
from gvm_trainer.allocation.correction import Correction
from gvm_trainer.allocation.feature_store import FeatureStore
from gvm_trainer.allocation.market import Market
from gvm_trainer.allocation.predictor import FORGETTING, FloatArray, Predictor
from gvm_trainer.allocation.reading import Reading, choose_reading
from gvm_trainer.allocation.saved_arrays import load_arrays, save_arrays
from gvm_trainer.allocation.token_features import outlines, token_counts
from gvm_trainer.allocation.width import choose_width
from gvm_trainer.samples import Group, Prompt

Read = Callable[[Sequence[Prompt]], Awaitable[np.ndarray]]
"""Lets the model read prompts, and returns their features [m, D]."""

_FEWEST_WATCHED = 32
"""Prompts are watched in batches of at least this many, because the first batch sets the scale of the features."""
_GROUP = 4
"""Samples in the first round of an algorithm that needs groups."""
_FILE, _ALIKE_FILE = "reading.safetensors", "alikeness.safetensors"


class Forecaster(Protocol):
    """Called in this order in each iteration. A checkpoint is only written after `learn`."""

    async def predict(self, prompts: Sequence[Prompt], read: Read, iteration: int, /) -> FloatArray | None:
        """The rates, shape (m,). None before the first results."""

    @property
    def width(self) -> int:
        """How many samples to ask for where the policy would draw a single one."""

    async def follow(self, sampled: Sequence[int], read: Read, /) -> dict[str, Decision]:
        """Note the positions of the prompts that will be sampled, and say what was decided, by lever."""

    def learn(self, groups: Sequence[Group]) -> str:
        """Learn from the results. Returns why a fit was given up; usually that is empty."""

    def save(self, directory: Path) -> None:
        """Add the state to a checkpoint."""

    def load(self, directory: Path) -> None:
        """Restore what `save` wrote."""


class ReadsAll:
    """Reads every prompt in every iteration."""

    width = 1

    def __init__(self) -> None:
        self._predictor, self._features = Predictor(), np.empty((0, 0))
        self.save, self.load = self._predictor.save, self._predictor.load

    async def predict(self, prompts: Sequence[Prompt], read: Read, _iteration: int, /) -> FloatArray | None:
        """See `Forecaster`."""
        self._features = await read(prompts)
        return self._predictor.predict(self._features)

    async def follow(self, _sampled: Sequence[int], _read: Read, /) -> dict[str, Decision]:
        """Nothing is left to read or to decide."""
        return {}

    def learn(self, groups: Sequence[Group]) -> str:
        """See `Forecaster`."""
        self._predictor.observe(self._features, *_first_rounds(groups))
        return self._predictor.fault


@dataclass(kw_only=True, slots=True)
class _Iteration:
    """What `ReadsWhatPays` keeps from the prediction until the results."""

    number: int
    prompts: Sequence[Prompt]
    outlines: FloatArray
    counts: FloatArray
    by_outline: FloatArray | None = None
    by_tokens: FloatArray | None = None
    features: dict[int, np.ndarray] = field(default_factory=dict)
    num_reused: int = 0
    width: Decision | None = None
    reading: Reading = field(default_factory=lambda: Reading(reason="there are no results to predict from yet"))


class ReadsWhatPays:
    """Predicts from a prompt's length, then from its tokens, and from its hidden states only as far as that pays."""

    def __init__(self, spec: JobSpec, prices: Prices, rejected_share: Callable[[], float]) -> None:
        self._spec, self._prices, self._rejected_share = spec, prices, rejected_share
        self._outline = Predictor("predictor-outline")
        self._tokens, self._hidden = Correction("tokens"), Correction("hidden")
        self._store = FeatureStore()
        self._lengths: FloatArray = np.zeros((2, 2))
        """Discounted tokens and numbers (columns) of accepted and of rejected responses (rows)."""
        self._alike: FloatArray = np.zeros(2)
        """Discounted sum of the alikeness of accepted responses, and their number."""
        self._allowance = 0.0
        """Cost that has been put aside for watching, and not spent yet."""
        self._now: _Iteration | None = None

    async def predict(self, prompts: Sequence[Prompt], read: Read, iteration: int, /) -> FloatArray | None:
        """See `Forecaster`."""
        sources = [source.name for source in self._spec.dataset.sources]
        now = _Iteration(
            number=iteration, prompts=prompts, outlines=outlines(prompts, sources), counts=token_counts(prompts)
        )
        self._now, now.by_outline = now, self._outline.predict(now.outlines)
        if now.by_outline is None:
            return None
        now.by_tokens = self._tokens.corrected(now.by_outline, now.counts)
        now.width = self._chosen_width(self._market(prompts, now.by_tokens))
        now.features = self._store.of([prompt.id for prompt in prompts], iteration=iteration)
        now.num_reused, now.reading = len(now.features), self._reading(self._market(prompts, now.by_tokens))
        if stride := now.reading.stride:
            await self._read(now, [at for at in range(len(prompts)) if at not in now.features][::stride], read)
        rates = now.by_tokens.copy()
        if now.features:
            known, features = list(now.features), np.stack(list(now.features.values()))
            rates[known] = self._hidden.corrected(rates[known], features)
        return rates

    @property
    def width(self) -> int:
        """See `Forecaster`."""
        decided = self._now.width if self._now else None
        return int(decided.value or 1) if decided else 1

    async def follow(self, sampled: Sequence[int], read: Read, /) -> dict[str, Decision]:
        """See `Forecaster`. Reads some of the sampled prompts, to find out how much hidden states would predict."""
        now = self._now
        assert now is not None, "predict comes first"
        if now.reading.watching and now.by_tokens is not None:
            await self._read(now, self._watched(now, sampled, self._market(now.prompts, now.by_tokens).cost), read)
        reading = Decision(
            value=len(now.features) - now.num_reused,
            reason=now.reading.reason,
            measured={
                "num_reused": now.num_reused,
                "explained_by_tokens": self._tokens.evidence.explained(errors=0.0),
                "explained_by_hidden_states": self._hidden.evidence.explained(errors=0.0),
                "expected_saving": now.reading.saving,
            },
        )
        return {"predictor": reading} | ({"width": now.width} if now.width else {})

    def learn(self, groups: Sequence[Group]) -> str:
        """See `Forecaster`."""
        now, (judged, accepted) = self._now, _first_rounds(groups)
        assert now is not None, "predict comes first"
        self._outline.observe(now.outlines, judged, accepted)
        # The first results have no prediction to correct, so the fit to them stands in for one.
        by_outline = self._outline.predict(now.outlines) if now.by_outline is None else now.by_outline
        if by_outline is not None:
            self._tokens.observe(by_outline, now.counts, judged, accepted)
        faults = [self._outline.fault, self._tokens.predictor.fault]
        if now.features and now.by_tokens is not None:
            known, features = list(now.features), np.stack(list(now.features.values()))
            self._hidden.observe(now.by_tokens[known], features, judged[known], accepted[known])
            faults.append(self._hidden.predictor.fault)
        self._lengths = FORGETTING * self._lengths + _lengths(groups)
        num_accepted = sum(group.num_accepted for group in groups)
        self._alike = FORGETTING * self._alike + num_accepted * np.array([alikeness(groups), 1.0])
        return max(faults)

    def save(self, directory: Path) -> None:
        """See `Forecaster`."""
        for part in (self._outline, self._tokens, self._hidden, self._store):
            part.save(directory)
        save_arrays(directory / _FILE, lengths=self._lengths, allowance=np.array([self._allowance]))
        save_arrays(directory / _ALIKE_FILE, alike=self._alike)

    def load(self, directory: Path) -> None:
        """See `Forecaster`."""
        for part in (self._outline, self._tokens, self._hidden, self._store):
            part.load(directory)
        if found := load_arrays(directory / _FILE, "lengths", "allowance"):
            self._lengths, self._allowance = found["lengths"], float(found["allowance"][0])
        self._alike = load_arrays(directory / _ALIKE_FILE, "alike").get("alike", self._alike)

    def _chosen_width(self, market: Market) -> Decision | None:
        """None unless a sampled prompt would get a single sample."""
        allocation, (alike, num_accepted) = self._spec.allocation, self._alike.tolist()
        if allocation.policy != "gvm" or market.estimator == "rloo" or market.num_samples > FEW * market.rates.size:
            return None
        return choose_width(market, self._spec, alike=alike / num_accepted if num_accepted else 1.0)

    def _reading(self, market: Market) -> Reading:
        policy = self._spec.allocation.policy
        if not BUILT_IN.get(policy, PolicyFacts()).uses_rates:
            return Reading(reason=f"policy {policy} does not choose prompts by their rates")
        return choose_reading(market, self._hidden.evidence)

    def _market(self, prompts: Sequence[Prompt], rates: FloatArray) -> Market:
        allocation, algorithm = self._spec.allocation, self._spec.algorithm
        tokens, numbers = self._lengths.T
        mean = max(float(tokens.sum() / max(numbers.sum(), 1e-9)), 1.0)
        accepted, rejected = ((tokens + mean) / (numbers + 1.0)).tolist()
        size = allocation.tokens_per_prompt / mean if allocation.tokens_per_prompt else allocation.samples_per_prompt
        return Market(
            rates=rates,
            prompt_tokens=np.array([len(prompt.token_ids) for prompt in prompts], dtype=np.float64),
            accepted_tokens=accepted,
            rejected_tokens=rejected,
            num_samples=size * len(prompts),
            estimator=estimator_kind(algorithm.family, fits_baseline=algorithm.fits_baseline),
            rejected_share=self._rejected_share() if algorithm.fits_baseline else 0.0,
            prices=self._prices,
            width=_GROUP if algorithm.needs_groups else self.width,
        )

    def _watched(self, now: _Iteration, sampled: Sequence[int], iteration_cost: float) -> list[int]:
        """As many unread sampled prompts as the allowance pays for, once that is enough for a batch."""
        unread = [at for at in sampled if at not in now.features]
        costs = self._prices.prefilled * np.cumsum([0, *(len(now.prompts[at].token_ids) for at in unread)])
        self._allowance = min(self._allowance + now.reading.watching * iteration_cost, float(costs[-1]))
        num = int(np.searchsorted(costs, self._allowance, side="right")) - 1
        if num < min(_FEWEST_WATCHED, len(unread)):
            return []
        self._allowance -= float(costs[num])
        return unread[:num]

    async def _read(self, now: _Iteration, positions: list[int], read: Read) -> None:
        if positions:
            prompts = [now.prompts[at] for at in positions]
            features = await read(prompts)
            now.features |= zip(positions, features, strict=True)
            self._store.add([prompt.id for prompt in prompts], features, iteration=now.number)


def _first_rounds(groups: Sequence[Group]) -> tuple[FloatArray, FloatArray]:
    """Judged and accepted samples of each prompt. Only first rounds count, see `Group.first_round`."""
    judged = [sum(r.is_judged for r in group.first_round) for group in groups]
    accepted = [sum(r.is_accepted for r in group.first_round) for group in groups]
    return np.array(judged, dtype=np.float64), np.array(accepted, dtype=np.float64)


def _lengths(groups: Sequence[Group]) -> FloatArray:
    sums = np.zeros((2, 2))
    for group in groups:
        for rollout in group.rollouts:
            sums[0 if rollout.is_accepted else 1] += (rollout.num_generated, 1)
    return sums
