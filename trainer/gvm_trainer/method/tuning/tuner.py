"""Chooses an iteration's group size, and how many prompts to embed, from moving averages of the run's samples.

To *read* a prompt is to embed it: a forward pass gives the hidden states from which its acceptance rate is predicted.
A *trial read* embeds a prompt that is sampled anyway, to find out whether such predictions are worth their cost.

After an iteration, `observe_samples` updates the lengths of responses, and how often two accepted responses to a prompt
are the same. Before the next, these go into a `CostModel`, from which `group_size.py` and `reading.py` decide.

Example: the first iteration has 10 accepted responses of 100 tokens, and 30 rejected ones of 200. Their mean length is
175, and one response of that length is added to each kind as a prior. So an accepted response is expected to have
(1,000 + 175) / 11 = 107 tokens, and a rejected one (6,000 + 175) / 31 = 199. The next iteration's counts are added to
0.9 times these: 9 accepted responses with 900 tokens, and 27 rejected ones with 5,400.
"""

from collections.abc import Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

import numpy as np

from gvm_api import wire
from gvm_api.cost import Prices
from gvm_api.iteration import Decision
from gvm_api.selection import selected_group_size
from gvm_api.spec import JobSpec
from gvm_api.spec.policies import estimator_kind
from gvm_tasks.datatypes.samples import Group, Prompt
from gvm_tasks.prompts.anticipation import Anticipated
from gvm_trainer.allocation.saved_arrays import FloatArray, add_arrays, load_arrays, save_arrays
from gvm_trainer.losses.prefixes import expected_shared
from gvm_trainer.method.baselines.baseline import Baseline
from gvm_trainer.method.migrations import upgraded_sampled
from gvm_trainer.method.predictor.correction import Evidence
from gvm_trainer.method.tuning.cost_model import CostModel, Selection
from gvm_trainer.method.tuning.duplicates import duplicate_probability
from gvm_trainer.method.tuning.group_size import baseline_group_size, cheapest_group_size
from gvm_trainer.method.tuning.reading import Reading, choose_reading, trial_reads

_DISCOUNT = 0.9
"""Discount factor applied to the measurements at each iteration."""
_FEW_RESPONSES = 16
"""Fewer recent accepted responses say too little about how often they are duplicates."""

_LENGTHS_FILE, _DUPLICATES_FILE, _SAMPLED_FILE = "reading.safetensors", "alikeness.safetensors", "sampled.safetensors"


class SamplingSettings(NamedTuple):
    """How many samples to ask for where the policy would draw a single one, and why. Records call that `width`."""

    group_size: int
    decisions: dict[str, Decision]


class Tuner:
    """The measurements of a run, and what follows from them. `baseline` is the job's fitted one, if it has one."""

    def __init__(self, spec: JobSpec, prices: Prices, baseline: Baseline | None, *, is_broad: bool = False) -> None:
        self._spec, self._prices, self._baseline = spec, prices, baseline
        self._selection = Selection(is_broad, spec.allocation.exploration)
        self._estimator = estimator_kind(spec.algorithm.family, fits_baseline=spec.algorithm.fits_baseline)
        self._lengths: FloatArray = np.zeros((2, 2))
        """Discounted sums: [[tokens, responses] that were accepted, [tokens, responses] that were rejected]."""
        self._duplicates: FloatArray = np.zeros(2)
        """Discounted sum of the duplicate probability of accepted responses, and their number."""
        self._sampled: FloatArray = np.zeros((3, 0))
        """The last iteration's sampled prompts, shape (3, m): acceptance rates, lengths, and shared prefix lengths."""
        self._group_size = 1
        """The most samples that the last iteration drew of a prompt."""
        self._reading_budget = 0.0
        """Cost that has been put aside for trial reads, and not spent yet."""
        num_samples = spec.allocation.samples_per_prompt * spec.algorithm.prompts_per_iteration
        per_update = num_samples / spec.algorithm.updates_per_iteration
        self._prompt_tokens = partial(_prompt_tokens, num_drawn=per_update)
        self._considered_tokens = Anticipated(self._prompt_tokens)

    def anticipated(self) -> list[Anticipated[Any]]:
        """See `Schedule.anticipated`."""
        return [self._considered_tokens]

    def for_sampling(self, num_prompts: int) -> SamplingSettings:
        """The group size and its reason, assuming that the next sampled prompts are like the last ones."""
        allocation = self._spec.allocation
        rates, prompt_tokens = self._sampled[0], self._sampled[1:]
        if not allocation.selects:
            return SamplingSettings(1, {})
        decision = None
        duplicates, num_accepted = self._duplicates.tolist()
        p_duplicate = duplicates / num_accepted if num_accepted else 1.0
        # Cost only decides where the estimator could do with one sample. It is reckoned for the prompts that were last
        # sampled, because the next ones have not been chosen yet.
        if rates.size and selected_group_size(self._estimator, allocation.samples_per_prompt, allocation) == 1:
            model = self._cost_model(np.clip(rates, 0.01, 0.99), prompt_tokens, num_prompts)
            decision = cheapest_group_size(model, self._spec, p_duplicate=p_duplicate)
        # A fitted baseline also gains from a prompt's other responses, so it may want more than the cost suggests.
        if self._baseline is not None:
            decision = baseline_group_size(
                self._spec,
                earlier=self._group_size,
                by_cost=decision,
                p_duplicate=p_duplicate if num_accepted >= _FEW_RESPONSES else None,
                prompt_share=max((each.prompt_share for each in self._baseline.levels.by_source.values()), default=0.0),
            )
        if decision is None:
            return SamplingSettings(1, {})
        return SamplingSettings(int(decision.value or 1), {"width": decision})

    def reading(self, prompts: Sequence[Prompt], group_size: int, rates: FloatArray, evidence: Evidence) -> Reading:
        """The prompts to read. `rates` are predicted without reading, and `group_size` is that of `for_sampling`."""
        allocation = self._spec.allocation
        if allocation.is_uniform:
            return Reading(reason="policy uniform does not choose prompts by their rates")
        model = self._cost_model(rates, self._considered_tokens(prompts), len(prompts))
        asked = 1 if self._baseline is None else group_size
        group_size = selected_group_size(self._estimator, allocation.samples_per_prompt, allocation, asked=asked)
        return choose_reading(replace(model, group_size=group_size), evidence)

    def num_trial_reads(self, reading: Reading, unread: Sequence[Prompt]) -> int:
        """How many of these sampled prompts to read, in their order, to find out what hidden states would predict."""
        if not reading.trial_budget:
            return 0
        # An iteration's allowance rarely pays for a useful batch, so what is left is saved for the next one.
        costs = self._prices.prefilled * np.cumsum([0, *(len(prompt.token_ids) for prompt in unread)])
        num, self._reading_budget = trial_reads(costs, self._reading_budget + reading.trial_budget)
        return num

    def costs(self, group_size: int) -> wire.SampleCosts:
        """The sample costs to send to the allocator."""
        rejected_share = 1.0 if self._baseline is None else self._baseline.rejected_share
        return wire.SampleCosts(rejected_share=rejected_share, width=group_size)

    def observe_samples(self, groups: Sequence[Group]) -> None:
        """Measure an iteration's judged rollouts."""
        lengths, sampled = np.zeros((2, 2)), [group for group in groups if group.rollouts]
        for rollout in (rollout for group in sampled for rollout in group.rollouts):
            lengths[0 if rollout.is_accepted else 1] += (rollout.num_generated, 1)
        self._lengths = _DISCOUNT * self._lengths + lengths
        num_better = sum(len(group.better_rollouts) for group in sampled)
        self._duplicates = _DISCOUNT * self._duplicates + num_better * np.array([duplicate_probability(sampled), 1.0])
        self._group_size = max((len(group.rollouts) for group in sampled), default=self._group_size)
        self._sampled = np.array([[g.accept_rate for g in sampled], *self._prompt_tokens([g.prompt for g in sampled])])

    def save(self, directory: Path) -> None:
        """See `Part.save`."""
        save_arrays(directory / _LENGTHS_FILE, lengths=self._lengths, allowance=np.array([self._reading_budget]))
        save_arrays(directory / _DUPLICATES_FILE, alike=self._duplicates, width=np.array([self._group_size]))
        add_arrays(directory / _SAMPLED_FILE, sampled=self._sampled)

    def load(self, directory: Path) -> None:
        """See `Part.load`."""
        if arrays := load_arrays(directory / _LENGTHS_FILE, "lengths", "allowance"):
            self._lengths, self._reading_budget = arrays["lengths"], float(arrays["allowance"][0])
            saved = load_arrays(directory / _DUPLICATES_FILE)
            self._duplicates, self._group_size = saved.get("alike", self._duplicates), int(saved.get("width", [1])[0])
        sampled = load_arrays(directory / _SAMPLED_FILE, "sampled").get("sampled", self._sampled)
        self._sampled = upgraded_sampled(sampled)

    def _cost_model(self, rates: FloatArray, prompt_tokens: FloatArray, num_prompts: int) -> CostModel:
        tokens, numbers = self._lengths.T
        mean_length = max(float(tokens.sum() / max(numbers.sum(), 1e-9)), 1.0)
        # One more response of the mean length gives each kind a length before it has been seen.
        accepted, rejected = ((tokens + mean_length) / (numbers + 1.0)).tolist()
        return CostModel(
            rates=rates,
            prompt_tokens=prompt_tokens[0],
            shared_tokens=prompt_tokens[1],
            accepted_tokens=accepted,
            rejected_tokens=rejected,
            num_samples=self._spec.allocation.samples_per_prompt * num_prompts,
            estimator=self._estimator,
            rejected_share=0.0 if self._baseline is None else self._baseline.rejected_share,
            prices=self._prices,
            selection=self._selection,
        )


def _prompt_tokens(prompts: Sequence[Prompt], *, num_drawn: float) -> FloatArray:
    """The prompts' lengths, and how many of their tokens they will share in an update of `num_drawn`, shape (2, m)."""
    token_ids = [prompt.token_ids for prompt in prompts]
    return np.array([list(map(len, token_ids)), expected_shared(token_ids, num_drawn=num_drawn)], np.float64)
