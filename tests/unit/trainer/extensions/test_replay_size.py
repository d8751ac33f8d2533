"""The automatic replay size, for policies whose accepted responses have a known diversity."""

import numpy as np
import pytest
from drawn_samples import rollout_of
from token_prices import DEAR_TRAINING

from gvm_api.cost import Prices
from gvm_tasks.datatypes.samples import Group, Prompt
from gvm_trainer.extensions.replay.size import replay_size
from gvm_trainer.method.tuning.duplicates import duplicate_probability

ON_A_CPU = Prices(prefilled=0.13, trained=0.39)


def sampled(rate, num_ways, num_prompts=400):
    """One response of 40 tokens to prompts of 10, each with `num_ways` equally likely accepted responses."""
    prompt, logprobs = Prompt(id="a", text="", token_ids=(1,) * 10, answer=""), [np.log(rate / num_ways) / 40] * 40
    return [
        Group(prompt=prompt, accept_rate=rate, rollouts=(rollout_of(outcome, token_ids=[7] * 40, logprobs=logprobs),))
        for outcome in np.where(np.arange(num_prompts) < rate * num_prompts, "accepted", "rejected").tolist()
    ]


def decided(groups, prices, most=800):
    trained = 50 * sum(group.num_accepted for group in groups)
    return replay_size(groups, most=most, stored_tokens=50, trained_tokens=trained, prices=prices)


@pytest.mark.parametrize("num_ways", [1, 4, 1e6])
def test_the_duplicate_probability_is_about_the_chance_that_two_accepted_responses_are_the_same(num_ways) -> None:
    assert duplicate_probability(sampled(0.75, num_ways)) == pytest.approx(1 / num_ways, rel=0.11)


def test_similar_responses_are_replayed_less_as_training_costs_more() -> None:
    cheap, dear = (decided(sampled(0.75, 1), prices) for prices in (ON_A_CPU, DEAR_TRAINING))
    assert cheap.value > 400 > 100 > dear.value
    assert cheap.reason == "training again on earlier correct responses is worth its cost"
    assert (cheap.measured["relative_worth"], cheap.measured["relative_cost"]) == pytest.approx((0.91, 0.26), abs=0.01)


@pytest.mark.parametrize(("rate", "prices"), [(0.75, ON_A_CPU), (0.75, DEAR_TRAINING), (0.25, DEAR_TRAINING)])
def test_responses_that_all_differ_are_not_replayed(rate, prices) -> None:
    decision = decided(sampled(rate, 1e6), prices)
    assert (decision.value, decision.measured["expected_saving"]) == (0, 1.0)
    assert decision.reason == "training again on earlier correct responses is not worth its cost"


def test_diverse_responses_are_replayed_if_accepted_samples_are_rare() -> None:
    assert 8 < decided(sampled(0.02, 1e6), ON_A_CPU).value < 100


def test_no_more_are_replayed_than_allowed_and_an_iteration_without_samples_replays_none() -> None:
    assert decided(sampled(0.75, 1), Prices(prefilled=0, trained=0), most=30).value == 30
    assert decided([], ON_A_CPU).value == 0
