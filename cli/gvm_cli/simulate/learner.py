"""The simulated learner: what it tells the allocator about costs, and how it weights each prompt's samples.

Widths, advantages and thinning are the learner's own code. Its predictor and its stored responses are left out.
"""

from collections.abc import Callable
from dataclasses import dataclass
from functools import cache

import numpy as np

from gvm_allocator.allocation.arrays import FloatArray, IntArray
from gvm_api import wire
from gvm_api.cost import GPU_LIKE, Prices, Sharing
from gvm_api.rounds import FEW, accepted_weight, selected_width, standardising_factor
from gvm_api.spec import JobSpec
from gvm_api.spec.policies import estimator_kind
from gvm_api.stopping import StoppingRule
from gvm_cli.simulate.worlds import PromptBatch
from gvm_trainer.allocation.prompt_work import PromptWork, sample_costs
from gvm_trainer.baselines.other_responses import FIRST_CORRELATION, measure_correlation, weight_of_each
from gvm_trainer.baselines.thinning import kept_chances, noise_price
from gvm_trainer.estimator.advantages.grpo import Grpo
from gvm_trainer.estimator.advantages.maxrl import MaxRl
from gvm_trainer.estimator.advantages.rloo import Rloo
from gvm_trainer.estimator.path_counts import StoppedPath
from gvm_trainer.extensions.tuning.cost_model import CostModel
from gvm_trainer.extensions.tuning.width import baseline_width, choose_width

_WIDTH_EVERY = 8
"""Iterations between choices of the width. It rarely changes, and choosing it takes as long as the allocation."""
_CONTRASTS = {"grpo": Grpo().contrast, "maxrl": MaxRl().contrast, "rloo": Rloo().contrast, "dr_grpo": Rloo().contrast}


@dataclass(frozen=True, kw_only=True, slots=True)
class Update:
    """What the samples of an iteration's sampled prompts gave and cost. Arrays have one entry for each of them."""

    ids: tuple[str, ...]
    rates: FloatArray
    signal: FloatArray
    """a: the prompt's gradient is a·δ + noise."""

    noise: FloatArray
    """E‖noise‖², in units of that of one response."""

    num_trained: int
    """Responses with a gradient."""

    cost: float
    """Cost of generation, prefill and training, in generated tokens."""


def simulated_prices(spec: JobSpec) -> Prices:
    """The job's own prices, or else the same for all jobs, because its model need not be at hand."""
    prices = spec.allocation.prices or GPU_LIKE
    return Prices(prefilled=prices.prefilled, trained=prices.trained, sharing=Sharing.of(spec, {}, in_training=True))


class Learner:
    """The learner of one simulated run. `share` is the fraction of the job's prompts and samples that is simulated."""

    def __init__(self, spec: JobSpec, *, share: float, seed: int) -> None:
        self._spec, self._share, self._prices = spec, share, simulated_prices(spec)
        self._estimator = estimator_kind(spec.algorithm.family, fits_baseline=spec.algorithm.fits_baseline)
        self._generator = np.random.default_rng((seed, 8))
        self._width, self._rejected_share, self._num_updates = 1, 1.0, 0
        self._correlation = FIRST_CORRELATION
        self._widens = self._estimator == "baseline" and spec.allocation.facts.predicts == "groups"
        if self._widens:
            self._width = int(baseline_width(spec).value or 1)

    def costs(self, batch: PromptBatch) -> wire.SampleCosts | None:
        """The sample costs to send with a request for rules. None unless the job has `cost: total`."""
        if self._spec.allocation.cost != "total" or batch.prompt_tokens is None:
            return None
        return sample_costs(
            self._spec, self._prices, batch.prompt_tokens, rejected_share=self._rejected_share, width=self._width
        )

    def update(
        self, batch: PromptBatch, rules: wire.Rules | None, used: tuple[IntArray, IntArray], drawn: IntArray
    ) -> Update:
        """Weigh an iteration's samples.

        Args:
            batch: its prompts.
            rules: None with two stages.
            used: numbers of samples and of accepted samples, without a pilot that is discarded.
            drawn: numbers of all samples.
        """
        assert batch.prompt_tokens is not None, "a log's prompts have lengths"
        at = np.flatnonzero(drawn)
        n, k, p = used[0][at], used[1][at], batch.rates[at]
        prompt, response = batch.prompt_tokens[at], batch.tokens[at]
        work = PromptWork.of(prompt, self._prices.sharing)  # a log has lengths only, so no template is known
        estimated = p * np.nan if rules is None else np.array(rules.accept_rates)[at]
        if self._estimator == "raft":
            is_filtered = (k == n) & (rules is not None and rules.needs_both_verdicts)
            weight = accepted_weight(estimated) if self._spec.allocation.facts.selects else 1.0
            right = (k > 0) * ~is_filtered * weight
            wrong, num_right, num_wrong = np.zeros(at.size), k, np.zeros_like(n)
        elif self._estimator == "rloo":
            right = wrong = _per_prompt(_CONTRASTS[self._spec.algorithm.name], rules, at, n, k) * ((k > 0) & (k < n))
            num_right, num_wrong = k, n - k
        else:
            share = _per_prompt(_accept_rate, rules, at, n, k)
            training = self._prices.trained * (work.trained(n) / np.maximum(n, 1) + response)
            sampling = self._prices.of(generated=(n * response).sum(), prefilled=work.prefilled(n).sum())
            advantages = self._advantages(estimated, n, k, uses_others=rules is None or rules.is_settled)
            weights = advantages * np.array([share, 1.0 - share])
            (right, wrong), (num_right, num_wrong) = self._thinned(weights, np.array([k, n - k]), training, sampling)
        # The gradient is right·s̄⁺ − wrong·s̄⁻, and the mean scores of both kinds of responses are qδ and −pδ.
        trained = num_right * (right > 0) + num_wrong * (wrong > 0)
        self._num_updates += 1
        if self._spec.allocation.cost == "total" and at.size and self._num_updates % _WIDTH_EVERY == 1:
            self._choose_width(estimated, prompt, float(response.mean()))
        return Update(
            ids=tuple(batch.ids[position] for position in at.tolist()),
            rates=p,
            signal=right * (1.0 - p) + wrong * p,
            noise=right**2 / np.maximum(num_right, 1) + wrong**2 / np.maximum(num_wrong, 1),
            num_trained=int(trained.sum()),
            cost=self._prices.of(
                generated=(drawn[at] * response).sum(),
                prefilled=work.prefilled(drawn[at]).sum(),
                trained=(work.trained(trained) + trained * response).sum(),
            ),
        )

    def _advantages(self, estimated: FloatArray, n: IntArray, k: IntArray, *, uses_others: bool) -> FloatArray:
        """[2, m] their size for accepted and rejected responses. Equal noise makes the baseline the expected rate."""
        each = uses_others * np.array([weight_of_each(self._correlation, max(size - 1, 0)) for size in n.tolist()])
        if_rejected = estimated + each * (k - (n - 1) * estimated)
        errors = np.r_[np.repeat(1.0 - estimated, k), np.repeat(-estimated, n - k)]
        self._correlation = measure_correlation(np.repeat(np.tile(np.arange(n.size), 2), np.r_[k, n - k]), errors)
        scales = list(map(standardising_factor, estimated.tolist())) if self._spec.algorithm.name == "grpo" else 1.0
        return np.array([1.0 - if_rejected + each, if_rejected]) * scales

    def _thinned(
        self, weights: FloatArray, counts: IntArray, training: FloatArray, sampling: float
    ) -> tuple[FloatArray, IntArray]:
        """The weights and the counts of accepted and rejected responses, [2, m] each, after thinning at these costs."""
        if self._spec.allocation.cost != "total":
            return weights, counts
        norms, costs = weights / np.maximum(counts, 1), np.broadcast_to(training, counts.shape)
        price = noise_price(np.repeat(norms, counts.ravel()), np.repeat(costs, counts.ravel()), sampling)
        kept = kept_chances(norms, costs, price)
        if counts[1].any():
            self._rejected_share = min(float(np.average(kept[1], weights=counts[1])), 1.0)
        num_kept = self._generator.binomial(counts, kept)
        return norms * num_kept / kept, num_kept

    def _choose_width(self, estimated: FloatArray, prompt_tokens: FloatArray, tokens: float) -> None:
        """Choose the next iterations' width from this one's prompts, assuming that accepted responses differ."""
        allocation = self._spec.allocation
        size = allocation.tokens_per_prompt / tokens if allocation.tokens_per_prompt else allocation.samples_per_prompt
        is_single = allocation.facts.selects or (allocation.facts.has_price and size <= FEW)
        if not is_single or (selected_width(self._estimator, size, allocation) > 1 and not self._widens):
            return
        sampled = CostModel(
            rates=np.clip(estimated, 0.01, 0.99),
            prompt_tokens=prompt_tokens,
            accepted_tokens=tokens,
            rejected_tokens=tokens,
            num_samples=size * self._spec.algorithm.prompts_per_iteration / self._share,
            estimator=self._estimator,
            rejected_share=self._rejected_share if self._estimator == "baseline" else 0.0,
            prices=self._prices,
        )
        decision = choose_width(sampled, self._spec, p_duplicate=0.0)
        if self._widens:
            decision = baseline_width(self._spec, earlier=self._width, by_cost=decision, p_duplicate=0.0)
        self._width = int(decision.value or 1)


def _accept_rate(stopped: StoppedPath) -> float:
    return stopped.accept_rate


def _per_prompt(
    estimate: Callable[[StoppedPath], float], rules: wire.Rules | None, at: IntArray, n: IntArray, k: IntArray
) -> FloatArray:
    """An estimate for the prompts at these positions. 0 for those with too few samples to have one."""
    fewest = 1 if estimate is _accept_rate else 2

    @cache
    def estimate_for(rule: StoppingRule | None, size: int, accepted: int) -> float:
        rule = rule or StoppingRule(looks=(size,), limits=())
        stopped = StoppedPath(rule=rule, is_judged=(True,) * size, num_accepted=accepted)
        return estimate(stopped) if rule.first_round >= fewest else 0.0

    ruled = [None] * at.size if rules is None or rules.is_settled else map(rules.rule, at.tolist())
    return np.array(
        [estimate_for(*case) if case[1] else 0.0 for case in zip(ruled, n.tolist(), k.tolist(), strict=True)]
    )
