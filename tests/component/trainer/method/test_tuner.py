"""Reading prompts only as far as it pays, with the real allocator in worlds whose acceptance rates are known.

Cases: hidden states that predict much, nothing, or only later; reading that is cheap or dear; lengths that predict;
prompts that come back; resuming; features that are no numbers.
"""

import asyncio
from contextlib import nullcontext
from dataclasses import dataclass, field, replace
from types import SimpleNamespace
from unittest.mock import patch

import numpy as np
import pytest
from drawn_samples import rollout_of
from in_memory_allocator import InMemoryAllocator

from gvm_allocator.allocation.select.policy import levelled, probabilities
from gvm_api.cost import Prices
from gvm_api.spec import JobSpec
from gvm_tasks.datatypes.samples import Group, Prompt, SampledBatch
from gvm_trainer.factory.training import build_estimator, build_schedule
from gvm_trainer.method.predictor.correction import Correction, Evidence
from gvm_trainer.method.tuning.cost_model import CostModel, Selection
from gvm_trainer.method.tuning.reading import EXPLORATION, LEAST_EXPLORATION, best_stride, choose_reading

CHEAP, DEAR = Prices(prefilled=0.05, trained=0.4), Prices(prefilled=2.0, trained=0.4)
SHARP = Selection(is_broad=False, exploration=0.1)
NUM_CONSIDERED, RESPONSE_TOKENS = 512, 40
RESPONSES = {
    is_accepted: rollout_of(
        "accepted" if is_accepted else "rejected", token_ids=[7] * RESPONSE_TOKENS, logprobs=[-1.0] * RESPONSE_TOKENS
    )
    for is_accepted in (True, False)
}


def job(**allocation):
    allocation = {
        "policy": "gvm_auto",
        "samplesPerPrompt": 0.25,
        "maxSamples": 1,
    } | allocation
    parts = {
        "algorithm": {"name": "raftpp", "promptsPerIteration": NUM_CONSIDERED},
        "rollout": {"engineArgs": {"block-size": 8}},
    }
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
    read_before_sampling: list[int] = field(default_factory=list)
    num_samples: list[int] = field(default_factory=list)
    costs: list[float] = field(default_factory=list)
    benefits: list[float] = field(default_factory=list)
    benefits_of_any: list[float] = field(default_factory=list)

    def __post_init__(self):
        self.allocator = InMemoryAllocator(self.spec.allocation)
        self.start()

    def start(self):
        async def rules(request):
            return self.allocator.rules(request)

        async def observe(request):
            self.allocator.observe(request)

        engine = SimpleNamespace(prompt_features=None)
        with patch("gvm_trainer.factory.training.takes_turns", return_value=self.spec.rollout.colocate):
            self.schedule, self.parts = build_schedule(
                self.spec,
                build_estimator(self.spec),
                self.prices,
                client=None,
                environment=None,
                allocator=SimpleNamespace(rules=rules, observe=observe),
                collective=SimpleNamespace(engine=engine, call=lambda _, token_ids: self.read(token_ids)),
                reporter=SimpleNamespace(timed=lambda *_, **__: nullcontext(), record_plan=lambda *_: asyncio.sleep(0)),
            )

    def resume(self, directory):
        for part in self.parts:
            part.save(directory)
        self.start()
        for part in self.parts:
            part.load(directory)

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
        self.positions = {prompt.token_ids: at for at, prompt in enumerate(prompts)}
        plan = await self.schedule.plan(prompts, iteration=self.iteration, policy_version=self.iteration - 1)
        self.read_before_sampling.append(self.tokens_read[-1])
        self.tokens_counted = plan.figures.tokens_predicted
        self.rates, sizes = [group.predicted_rate for group in plan.groups], list(plan.sizes)
        self.sizes, sampled = set(sizes), np.flatnonzero(sizes)
        self.num_samples.append(sum(sizes))
        is_accepted = np.random.default_rng((self.iteration, 1)).random(NUM_CONSIDERED) < truth
        groups = [
            replace(group, rollouts=(RESPONSES[bool(is_accepted[at])],) * sizes[at])
            for at, group in enumerate(plan.groups)
        ]
        batch = SampledBatch(
            iteration=plan.iteration,
            policy_version=plan.policy_version,
            groups=groups,
            plan=plan.figures,
            sampling_seconds=1.0,
        )
        self.decisions = (await self.schedule.finish(batch)).plan.decisions
        cost = self.prices.of(generated=RESPONSE_TOKENS, prefilled=lengths, trained=truth * (lengths + RESPONSE_TOKENS))
        benefit = truth * (1 - truth) ** 2
        self.costs.append(cost[sampled].sum() + self.prices.of(prefilled=self.tokens_read[-1]))
        self.benefits.append(benefit[sampled].sum())
        self.benefits_of_any.append(benefit.sum() / cost.sum())
        return self.decisions.get("predictor")

    async def read(self, token_ids):
        self.tokens_read[-1] += sum(map(len, token_ids))
        return self.hidden[[self.positions[each] for each in token_ids]]

    @property
    def saving(self):
        """True benefit per total cost, relative to that of prompts chosen at random."""
        return sum(self.benefits) / sum(self.costs) / np.mean(self.benefits_of_any)

    def share_for_reading(self, newest):
        return self.prices.of(prefilled=sum(self.tokens_read[-newest:])) / sum(self.costs[-newest:])


def test_cheap_predictive_hidden_states_are_used_and_save_cost() -> None:
    run = Run(CHEAP, by_hidden=3.0)
    decision = run.iterate(10)
    assert (decision.value, decision.reason) == (NUM_CONSIDERED, "reading a prompt says enough about its difficulty")
    assert 0.25 < decision.measured["explained_by_hidden_states"] < 0.7  # the truth is 0.54
    assert run.saving > 1.2, "over all iterations, including those that found out"


def test_hidden_states_are_not_read_if_prefill_costs_as_much_as_sampling() -> None:
    run = Run(DEAR, by_hidden=3.0)
    assert run.iterate(12).reason == "reading prompts to predict their difficulty would cost more than it could save"
    assert sum(run.tokens_read) == 0
    assert run.saving > 0.95


def test_uninformative_hidden_states_are_rarely_read_until_they_become_predictive() -> None:
    run = Run(CHEAP)
    assert run.iterate(12).reason == "reading a prompt says too little about its difficulty"
    assert run.share_for_reading(12) < EXPLORATION
    assert run.saving > 0.97
    run.iterate(4)
    assert 0 < run.share_for_reading(4) < 2 * LEAST_EXPLORATION
    run.by_hidden = 3.0
    assert any(run.iterate().value >= NUM_CONSIDERED / 2 for _ in range(20))


def colocated_job():
    spec = job()
    resources = spec.rollout.resources.model_copy(update={"limits": {"nvidia.com/gpu": 1}})
    return spec.model_copy(
        update={"rollout": spec.rollout.model_copy(update={"colocate": True, "resources": resources})}
    )


def test_a_colocated_learner_makes_the_same_trial_reads_but_only_after_sampling() -> None:
    apart, colocated = Run(CHEAP, spec=job()), Run(CHEAP, spec=colocated_job())
    for _ in range(5):
        assert colocated.iterate() == apart.iterate()
        assert (colocated.rates, colocated.tokens_counted) == (apart.rates, colocated.tokens_read[-1])
    assert colocated.tokens_read == apart.tokens_read == apart.read_before_sampling
    assert (sum(colocated.tokens_read) > 0, sum(colocated.read_before_sampling)) == (True, 0)


@pytest.mark.parametrize(("hand_over", "reads"), [(50, True), (5000, False)])
def test_a_colocated_learner_is_only_woken_if_reading_repays_the_hand_over(hand_over, reads) -> None:
    run = Run(replace(CHEAP, hand_over=hand_over), by_hidden=3.0, spec=colocated_job())
    run.iterate(8)  # an iteration costs about 7,000
    assert (sum(run.read_before_sampling) > 0) == reads


def test_prices_do_not_change_the_number_of_samples() -> None:
    for prices in (Prices(prefilled=0.62, trained=3.1), Prices(prefilled=0.03, trained=0.14), DEAR):
        run = Run(prices, by_length=1.0, spec=job(maxSamples=64))
        run.iterate(6)
        assert np.mean(run.num_samples) == pytest.approx(0.25 * NUM_CONSIDERED, rel=0.03)


def test_prompt_length_predicts_difficulty_without_hidden_states() -> None:
    run = Run(DEAR, by_length=3.0)
    run.iterate(8)
    assert sum(run.tokens_read) == 0
    assert run.saving > 1.5


def test_a_prompt_that_comes_back_is_not_read_again() -> None:
    run = Run(CHEAP, by_hidden=3.0, num_prompts=2 * NUM_CONSIDERED)
    decision = run.iterate(9)
    assert (decision.value, decision.measured["num_reused"], run.tokens_read[-1]) == (0, NUM_CONSIDERED, 0)


@pytest.mark.parametrize("prices", [CHEAP, Prices(prefilled=0.09, trained=0.4)])
def test_resumed_run_makes_the_same_decisions_and_predictions(tmp_path, prices) -> None:
    through, resumed = (Run(prices, by_hidden=3.0, num_prompts=3 * NUM_CONSIDERED) for _ in range(2))
    resumed.iterate(4)
    resumed.resume(tmp_path)
    assert resumed.iterate(2) == through.iterate(6)
    assert (resumed.rates, resumed.tokens_read) == (through.rates, through.tokens_read)
    assert sum(through.tokens_read[:4]) > 0


def test_expensive_prefill_is_shared_from_the_second_iteration_and_after_resuming(tmp_path) -> None:
    run = Run(DEAR, spec=job(maxSamples=64))
    run.iterate()
    assert (run.sizes, "width" in run.decisions) == ({0, 1}, False)
    run.resume(tmp_path)
    run.iterate()
    assert run.sizes == {0, run.decisions["width"].value} == {0, 4}


def test_without_predictions_no_prompt_is_read_and_samples_stay_single_if_prefill_is_cheap() -> None:
    run = Run(CHEAP, by_hidden=3.0, spec=job(maxSamples=64, prior={"source": "population"}))
    run.iterate(3)
    assert (run.sizes, run.tokens_read, list(run.decisions)) == ({0, 1}, [0, 0, 0], ["width", "focus"])


@pytest.mark.parametrize(("logprob", "focus"), [(-0.1, 0.0), (-0.625, 0.5), (-2.0, 1.0)])
def test_the_focus_follows_the_entropy_of_accepted_responses_also_after_resuming(tmp_path, logprob, focus) -> None:
    run = Run(CHEAP, spec=job())

    def planned_focus():
        return asyncio.run(run.schedule.plan([prompt], iteration=1, policy_version=0)).figures.focus

    prompt = Prompt(id="a", text="", token_ids=(1,), answer="")
    assert planned_focus() == 1.0
    accepted = rollout_of("accepted", token_ids=[7] * 40, logprobs=[logprob] * 40)
    run.schedule.focus.observe([Group(prompt=prompt, accept_rate=0.5, rollouts=(accepted, RESPONSES[False]))])
    assert planned_focus() == focus
    run.resume(tmp_path)
    assert planned_focus() == focus


def test_no_width_is_chosen_for_another_policy() -> None:
    run = Run(DEAR, spec=job(maxSamples=64, policy="uniform", samplesPerPrompt=1))
    run.iterate(2)
    assert (min(run.sizes - {0}), "width" in run.decisions) == (1, False)


def test_nan_hidden_states_reset_the_predictor_and_keep_rates_finite(caplog) -> None:
    run = Run(CHEAP, by_hidden=3.0)
    run.iterate(5)

    async def read(prompts):
        return np.full((len(prompts), 8), np.nan)

    run.read = read
    with caplog.at_level("INFO"):
        run.iterate()
    assert "starts again, because the policy's hidden states are not all numbers" in caplog.text
    assert len(run.rates) == NUM_CONSIDERED
    assert np.isfinite(run.rates).all()


@pytest.mark.parametrize(("strength", "trust"), [(0.0, (0.0, 0.35)), (2.0, (0.8, 1.2))])
def test_trust_in_a_correction_follows_its_true_signal(strength, trust) -> None:
    correction, draw = Correction("c"), np.random.default_rng(0)
    for _ in range(20):
        features = draw.standard_normal((200, 16))
        truth = 1 / (1 + np.exp(-strength * features[:, 0]))
        correction.observe(np.full(200, 0.5), features, np.ones(200), 1.0 * (draw.random(200) < truth))
    assert trust[0] <= correction.evidence.trust <= trust[1]
    assert correction.evidence.explained(errors=0.0) == pytest.approx(truth.var() / 0.25, abs=0.07)


def test_stride_accounts_for_the_share_of_rejected_samples_that_a_baseline_trains() -> None:
    def stride(estimator, rejected_share):
        model = CostModel(
            rates=np.full(512, 0.15),
            prompt_tokens=np.full(512, 60.0),
            accepted_tokens=100,
            rejected_tokens=150,
            num_samples=256,
            estimator=estimator,
            rejected_share=rejected_share,
            prices=Prices(prefilled=0.62, trained=3.1),
            selection=SHARP,
        )
        return best_stride(model, 0.35)[0]

    assert stride("baseline", 1.0) > stride("baseline", 0.02) == stride("raft", 0.0) == 0


@pytest.mark.parametrize(("num_samples", "exploration"), [(64, LEAST_EXPLORATION), (256, EXPLORATION)])
def test_small_iterations_reduce_exploration_despite_little_evidence(num_samples, exploration) -> None:
    lengths = {"prompt_tokens": np.full(512, 20.0), "accepted_tokens": 400, "rejected_tokens": 400}
    model = CostModel(
        rates=np.full(512, 0.3),
        num_samples=num_samples,
        estimator="raft",
        rejected_share=0,
        prices=CHEAP,
        selection=SHARP,
        **lengths,
    )
    useless = Evidence(products=0.0, information=1e4, squares=1e-3, num_prompts=320)
    assert choose_reading(model, useless).trial_budget == exploration * model.cost


@pytest.mark.parametrize("is_broad", [False, True])
@pytest.mark.parametrize("share", [1 / 8, 3 / 4])
def test_the_tuner_simulates_the_chances_that_gvm_auto_gives(is_broad, share):
    priority = np.random.default_rng(0).beta(0.7, 2, 200) + 1e-3
    chances = probabilities(levelled(priority) if is_broad else priority**2, share, sharpness=1, least=0.1 * share)
    simulated = Selection(is_broad, 0.1).sampled_shares(priority, np.full(200, 1 / 200), chosen=share)
    assert 200 * simulated == pytest.approx(chances, rel=1e-4)


def test_hidden_states_are_worth_less_to_a_broad_choice_and_nothing_if_every_prompt_is_sampled():
    def saving(is_broad, num_samples):
        lengths = {"prompt_tokens": np.full(512, 10.0), "accepted_tokens": 400, "rejected_tokens": 400}
        method = {"estimator": "rloo", "group_size": 4, "rejected_share": 0, "selection": Selection(is_broad, 0.1)}
        model = CostModel(rates=np.full(512, 0.3), num_samples=num_samples, prices=CHEAP, **lengths, **method)
        return best_stride(model, 0.3)[1]

    assert saving(False, 256) > saving(True, 256) > saving(True, 2048) == 1
