"""What policy gvm_auto optimises, over every choice of prompts and every response of a policy with four of them."""

import itertools

import numpy as np
import pytest
from drawn_samples import rollout_of
from scipy.special import softmax

from gvm_allocator.allocation.select.policy import systematic_sample
from gvm_api.spec import JobSpec
from gvm_tasks.datatypes.samples import Group, Prompt
from gvm_trainer.method.estimator.choice import estimator_of
from gvm_trainer.method.estimator.weighting import training_samples

POLICIES = softmax(np.random.default_rng(0).normal(size=(3, 4)), axis=1)
IS_ACCEPTED = np.array([True, True, False, False])
RATES = POLICIES @ IS_ACCEPTED
ESTIMATES, CHANCES = [0.1, 0.5, 0.7], np.array([0.6, 0.3, 0.1])


def expected_gradient(name, width, focus):
    """By each prompt's logits. One prompt is chosen."""
    parts = {
        "algorithm": {"name": name, "baseline": "group"},
        "allocation": {"policy": "gvm_auto"},
        "rollout": {"maxResponseTokens": 1},
    }
    estimator = estimator_of(JobSpec.model_validate({"model": {"path": "m"}, "dataset": {"path": "d"}, **parts}))
    total = np.zeros_like(POLICIES)
    for offset, responses in itertools.product(np.arange(0.05, 1, 0.1), itertools.product(range(4), repeat=width)):
        (chosen,) = np.flatnonzero(systematic_sample(CHANCES, offset))
        rollouts = tuple(
            rollout_of("accepted" if IS_ACCEPTED[each] else "rejected", token_ids=[each], logprobs=[-1.0])
            for each in responses
        )
        groups = [
            Group(
                prompt=Prompt(id=str(at), text="", token_ids=(1,), answer=""),
                rollouts=rollouts if at == chosen else (),
                accept_rate=estimate,
            )
            for at, estimate in enumerate(ESTIMATES)
        ]
        for sample in training_samples(groups, estimator, focus=focus):
            score = np.eye(4)[sample.response_token_ids[0]] - POLICIES[chosen]
            total[chosen] += 0.1 * POLICIES[chosen, responses].prod() * sample.weight * sample.advantages[0] * score
    return total


def weighted_rate_gradients(weights):
    return (CHANCES * weights / 3)[:, None] * POLICIES * (IS_ACCEPTED - RATES[:, None])


@pytest.mark.parametrize("focus", [0, 0.5, 1])
@pytest.mark.parametrize("width", [1, 2, 3])
def test_raft_follows_each_rate_weighted_by_its_chance_and_by_its_estimated_failures(width, focus):
    weights = (2 * (1 - np.array(ESTIMATES))) ** (focus / 2) * (1 - (1 - RATES) ** width) / RATES
    assert expected_gradient("raftpp", width, focus) == pytest.approx(weighted_rate_gradients(weights))


def test_groups_follow_each_rate_weighted_by_its_chance_alone():
    assert expected_gradient("rloo", 4, 1) == pytest.approx(weighted_rate_gradients(1.0))
