"""Reading prompts only as far as it pays, with the real allocator in worlds whose acceptance rates are known.

Cases: hidden states that predict much, nothing, or only later; reading that is cheap or dear; lengths that predict;
prompts that come back; resuming; features that are no numbers.
"""

import asyncio
from dataclasses import dataclass, field, replace

import numpy as np
import pytest
from drawn_samples import rollout_of

from gvm_api import wire
from gvm_api.cost import Prices
from gvm_api.spec import JobSpec
from gvm_cli.simulation.allocator import InMemoryAllocator
from gvm_trainer.allocation.correction import Correction, Evidence
from gvm_trainer.allocation.forecasts import ReadsWhatPays
from gvm_trainer.allocation.market import Market
from gvm_trainer.allocation.reading import GLANCING, WATCHING, best_stride, choose_reading
from gvm_trainer.samples import Prompt
from gvm_trainer.schedules.base import outcomes
from gvm_trainer.schedules.requests import Requests
from gvm_trainer.schedules.sequential import ruled

CHEAP, DEAR = Prices(prefilled=0.05, trained=0.4), Prices(prefilled=2.0, trained=0.4)
NUM_CONSIDERED, RESPONSE_TOKENS = 512, 40
RESPONSES = {
    is_accepted: rollout_of(
        "accepted" if is_accepted else "rejected", token_ids=[7] * RESPONSE_TOKENS, logprobs=[-1.0] * RESPONSE_TOKENS
    )
    for is_accepted in (True, False)
}


def job(**allocation):
    allocation = {"cost": "total", "samplesPerPrompt": 0.25, "measureVariance": False, "maxSamples": 1} | allocation
    parts = {"algorithm": {"promptsPerIteration": NUM_CONSIDERED}, "rollout": {"engineArgs": {"block-size": 8}}}
    return JobSpec.model_validate({"model": {"path": "m"}, "dataset": {"path": "d"}, "allocation": allocation, **parts})


@dataclass
class Run:
    """A prompt's log odds are −1, plus multiples of its first hidden feature and of its standardised length."""

    prices: Prices
    by_hidden: float = 0.0
    by_length: float = 0.0
    num_prompts: int = 10**9
    spec: JobSpec = field(default_factory=job)
    iteration: int = 0
    tokens_read: list[int] = field(default_factory=list)
    costs: list[float] = field(default_factory=list)
    benefits: list[float] = field(default_factory=list)
    benefits_of_any: list[float] = field(default_factory=list)

    def __post_init__(self):
        self.forecaster, self.allocator = (
            ReadsWhatPays(self.spec, self.prices, lambda: 0.0),
            InMemoryAllocator(self.spec.allocation),
        )

    def iterate(self, times=1):
        for _ in range(times):
            self.iteration += 1
            decision = asyncio.run(self._iterate())
        return decision

    async def _iterate(self):
        first = (self.iteration - 1) * NUM_CONSIDERED % self.num_prompts
        draw = np.random.default_rng(first)
        self.hidden, lengths = draw.standard_normal((NUM_CONSIDERED, 8)), draw.integers(10, 31, NUM_CONSIDERED)
        prompts = [
            Prompt(id=str(first + at), text="", token_ids=tuple(draw.integers(0, 999, n).tolist()), answer=at)
            for at, n in enumerate(lengths)
        ]
        truth = 1 / (1 + np.exp(1 - self.by_hidden * self.hidden[:, 0] + self.by_length * (lengths - 20) / 6))
        self.tokens_read.append(0)
        predicted = await self.forecaster.predict(prompts, self.read, self.iteration)
        self.rates = () if predicted is None else tuple(predicted.tolist())
        requests = Requests(self.spec, self.iteration, self.iteration - 1)
        costs = wire.SampleCosts(
            prefilled=self.prices.prefilled,
            trained=self.prices.trained,
            prompt_tokens=lengths.tolist(),
            width=self.forecaster.width,
        )
        ids = [prompt.id for prompt in prompts]
        rules = self.allocator.rules(
            requests.rules(ids, seed=0, predicted_rates=self.rates, response_tokens=RESPONSE_TOKENS, costs=costs)
        )
        sampled = np.flatnonzero(rules.first_rounds)
        self.decisions = await self.forecaster.follow(sampled.tolist(), self.read)
        self.sizes = set(rules.first_rounds)
        is_accepted = np.random.default_rng((self.iteration, 1)).random(NUM_CONSIDERED) < truth
        groups = [
            replace(group, rollouts=(RESPONSES[bool(is_accepted[at])],) * rules.first_rounds[at])
            for at, group in enumerate(ruled(prompts, rules, self.rates))
        ]
        self.allocator.observe(requests.observe("main", outcomes(groups, "main")))
        self.fault = self.forecaster.learn(groups)
        cost = self.prices.of(generated=RESPONSE_TOKENS, prefilled=lengths, trained=truth * (lengths + RESPONSE_TOKENS))
        benefit = truth * (1 - truth) ** 2
        self.costs.append(cost[sampled].sum() + self.prices.of(prefilled=self.tokens_read[-1]))
        self.benefits.append(benefit[sampled].sum())
        self.benefits_of_any.append(benefit.sum() / cost.sum())
        return self.decisions["predictor"]

    async def read(self, prompts):
        self.tokens_read[-1] += sum(len(prompt.token_ids) for prompt in prompts)
        return self.hidden[[prompt.answer for prompt in prompts]]

    @property
    def saving(self):
        """True benefit per total cost, relative to that of prompts chosen at random."""
        return sum(self.benefits) / sum(self.costs) / np.mean(self.benefits_of_any)

    def share_for_reading(self, newest):
        return self.prices.of(prefilled=sum(self.tokens_read[-newest:])) / sum(self.costs[-newest:])


def test_hidden_states_that_predict_and_are_cheap_to_read_are_read_and_pay() -> None:
    run = Run(CHEAP, by_hidden=3.0)
    decision = run.iterate(10)
    assert (decision.value, decision.reason) == (NUM_CONSIDERED, "hidden states predict enough to pay for reading")
    assert 0.25 < decision.measured["explained_by_hidden_states"] < 0.7  # the truth is 0.54
    assert run.saving > 1.2, "over all iterations, including those that found out"


def test_where_reading_costs_as_much_as_sampling_nothing_is_read_however_well_it_would_predict() -> None:
    run = Run(DEAR, by_hidden=3.0)
    assert run.iterate(4).reason == "reading would cost more than even good predictions could save"
    assert sum(run.tokens_read) == 0
    assert run.saving > 0.95


def test_hidden_states_that_predict_nothing_are_only_glanced_at_until_they_begin_to() -> None:
    run = Run(CHEAP)
    assert run.iterate(12).reason == "hidden states predict too little to pay for reading"
    assert run.share_for_reading(12) < WATCHING
    assert run.saving > 0.97
    run.iterate(4)
    assert 0 < run.share_for_reading(4) < 2 * GLANCING
    run.by_hidden = 3.0
    assert any(run.iterate().value >= NUM_CONSIDERED / 2 for _ in range(20))


def test_what_the_length_of_a_prompt_shows_is_used_without_reading() -> None:
    run = Run(DEAR, by_length=3.0)
    run.iterate(8)
    assert sum(run.tokens_read) == 0
    assert run.saving > 1.5


def test_a_prompt_that_comes_back_is_not_read_again() -> None:
    run = Run(CHEAP, by_hidden=3.0, num_prompts=2 * NUM_CONSIDERED)
    decision = run.iterate(9)
    assert (decision.value, decision.measured["num_reused"], run.tokens_read[-1]) == (0, NUM_CONSIDERED, 0)


@pytest.mark.parametrize("prices", [CHEAP, Prices(prefilled=0.09, trained=0.4)])
def test_a_resumed_run_reads_and_predicts_the_same(tmp_path, prices) -> None:
    through, resumed = (Run(prices, by_hidden=3.0, num_prompts=3 * NUM_CONSIDERED) for _ in range(2))
    resumed.iterate(4)
    resumed.forecaster.save(tmp_path)
    resumed.forecaster = ReadsWhatPays(job(), prices, lambda: 0.0)
    resumed.forecaster.load(tmp_path)
    assert resumed.iterate(2) == through.iterate(6)
    assert (resumed.rates, resumed.tokens_read) == (through.rates, through.tokens_read)
    assert sum(through.tokens_read[:4]) > 0


def test_dear_prefill_is_shared_from_the_second_iteration_and_after_resuming(tmp_path) -> None:
    run = Run(DEAR, spec=job(maxSamples=64))
    run.iterate()
    assert (run.sizes, "width" in run.decisions) == ({0, 1}, False)
    run.forecaster.save(tmp_path)
    run.forecaster = ReadsWhatPays(run.spec, DEAR, lambda: 0.0)
    run.forecaster.load(tmp_path)
    run.iterate()
    assert run.sizes == {0, run.decisions["width"].value} == {0, 4}


@pytest.mark.parametrize("allocation", [{"policy": "first_accept"}, {"samplesPerPrompt": 1}])
def test_no_width_is_chosen_for_another_policy_or_for_several_rounds(allocation) -> None:
    run = Run(DEAR, spec=job(maxSamples=64, **allocation))
    run.iterate(2)
    assert (run.forecaster.width, "width" in run.decisions) == (1, False)


def test_hidden_states_that_are_no_numbers_leave_the_other_predictions_and_are_named() -> None:
    run = Run(CHEAP, by_hidden=3.0)
    run.iterate(5)

    async def read(prompts):
        return np.full((len(prompts), 8), np.nan)

    run.read = read
    run.iterate()
    assert run.fault == "the policy's hidden states are not all numbers"
    assert len(run.rates) == NUM_CONSIDERED
    assert np.isfinite(run.rates).all()


@pytest.mark.parametrize(("strength", "trust"), [(0.0, (0.0, 0.35)), (2.0, (0.8, 1.2))])
def test_a_correction_is_trusted_and_credited_as_far_as_it_is_true(strength, trust) -> None:
    correction, draw = Correction("c"), np.random.default_rng(0)
    for _ in range(20):
        features = draw.standard_normal((200, 16))
        truth = 1 / (1 + np.exp(-strength * features[:, 0]))
        correction.observe(np.full(200, 0.5), features, np.ones(200), 1.0 * (draw.random(200) < truth))
    assert trust[0] <= correction.evidence.trust <= trust[1]
    assert correction.evidence.explained(errors=0.0) == pytest.approx(truth.var() / 0.25, abs=0.07)


def test_reading_is_weighed_against_only_the_training_that_a_baseline_does() -> None:
    def stride(estimator, rejected_share):
        market = Market(
            rates=np.full(512, 0.15),
            prompt_tokens=np.full(512, 60.0),
            accepted_tokens=100,
            rejected_tokens=150,
            num_samples=256,
            estimator=estimator,
            rejected_share=rejected_share,
            prices=Prices(prefilled=0.62, trained=3.1),
        )
        return best_stride(market, 0.35)[0]

    assert stride("baseline", 1.0) > stride("baseline", 0.02) == stride("raft", 0.0) == 0


@pytest.mark.parametrize(("num_samples", "watching"), [(64, GLANCING), (256, WATCHING)])
def test_small_iterations_give_up_on_reading_with_the_few_results_that_they_remember(num_samples, watching) -> None:
    lengths = {"prompt_tokens": np.full(512, 20.0), "accepted_tokens": 400, "rejected_tokens": 400}
    market = Market(
        rates=np.full(512, 0.3), num_samples=num_samples, estimator="raft", rejected_share=0, prices=CHEAP, **lengths
    )
    useless = Evidence(products=0.0, information=1e4, squares=1e-3, num_prompts=320)
    assert choose_reading(market, useless).watching == watching
