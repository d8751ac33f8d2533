"""GSPO, CISPO, DPPO and the mask for mismatched responses, against their formulas for one response at a time."""

from dataclasses import replace

import numpy as np
import pytest
import torch
from drawn_samples import named, rollout_of

from gvm_api.spec import AlgorithmSpec, JobSpec
from gvm_tasks.datatypes.samples import Group, TrainingSample
from gvm_trainer.losses.batching import collate
from gvm_trainer.losses.terms import TokenScores
from gvm_trainer.method.estimator.choice import estimator_of, loss_of
from gvm_trainer.method.estimator.weighting import training_samples

LOG_RATIOS = [[0.5, -0.4], [0.2, 0.1, 0.3], [-0.3], [2.0, 0.1, -0.9, 0.0], [-0.2, -0.4], [0.01, 0.02]]
ADVANTAGES = [1.0, 0.5, 2.0, -1.0, -0.7, -0.3]


def samples() -> list[TrainingSample]:
    """Each begins with a token outside the loss mask, and has the weight 1/length."""
    rollouts = [
        rollout_of("accepted", token_ids=[1] * (n + 1), logprobs=[0] + [-3] * n, loss_mask=[0] + [1] * n)
        for n in map(len, LOG_RATIOS)
    ]
    return [
        TrainingSample.of(named("a"), rollout, advantage=advantage, weight=1 / rollout.num_generated)
        for rollout, advantage in zip(rollouts, ADVANTAGES, strict=True)
    ]


def leaves() -> list[torch.Tensor]:
    return [(torch.tensor(log_ratios, dtype=torch.float64) - 3).requires_grad_() for log_ratios in LOG_RATIOS]


def ours(given: list[TrainingSample], **algorithm: object) -> tuple[float, list[torch.Tensor], float]:
    """Value, gradients by response, and the share of clipped tokens."""
    each, loss = leaves(), loss_of(AlgorithmSpec.model_validate({"name": "grpo", **algorithm}))
    value, stats = loss(TokenScores(torch.cat(each), torch.cat(each).detach()), collate(given))
    return value.item(), list(torch.autograd.grad(value, each)), stats.means()["clipped"]


def test_gspo_clips_the_geometric_mean_of_a_responses_ratios() -> None:
    each = leaves()
    ratios, advantages = torch.stack([(logprobs + 3).mean().exp() for logprobs in each]), torch.tensor(ADVANTAGES)
    formula = -torch.minimum(ratios * advantages, ratios.clamp(0.9, 1.15) * advantages).sum()
    value, gradients, clipped = ours(samples(), loss="gspo", oldLogprobs="learner", clipLow=0.1, clipHigh=0.15)
    assert value == pytest.approx(formula.item())
    torch.testing.assert_close(gradients, list(torch.autograd.grad(formula, each)))
    assert [bool(response_gradient.any()) for response_gradient in gradients] == [True, False, True, True, False, True]
    assert clipped == pytest.approx(5 / 14)


def test_gspo_divides_by_each_length_and_does_not_replay_unless_told_to() -> None:
    algorithm = {"name": "rloo", "loss": "gspo", "oldLogprobs": "learner"}
    spec = JobSpec.model_validate({"model": {"path": "m"}, "dataset": {"path": "d"}, "algorithm": algorithm})
    rollouts = (rollout_of("accepted", token_ids=(1, 2)), rollout_of("rejected", index=1, token_ids=(1, 2, 3, 4, 5)))
    weighted_samples = training_samples([Group(prompt=named("a"), rollouts=rollouts)], estimator_of(spec))
    assert [sample.weight for sample in weighted_samples] == pytest.approx([1 / 2 / 2, 1 / 2 / 5])
    assert not spec.replays


@pytest.mark.parametrize("cap", [5.0, 1.3])
def test_cispo_weighs_every_token_by_its_ratio_up_to_the_cap(cap: float) -> None:
    _, gradients, clipped = ours(samples(), loss="cispo", cispoCap=cap)
    for response_gradient, log_ratios, advantage in zip(gradients, LOG_RATIOS, ADVANTAGES, strict=True):
        np.testing.assert_allclose(
            response_gradient, -np.minimum(np.exp(log_ratios), cap) * advantage / len(response_gradient), rtol=1e-6
        )
    assert clipped == pytest.approx((np.exp(np.concatenate(LOG_RATIOS)) > cap).mean())


@pytest.mark.parametrize(
    ("old", "new", "advantage", "weight"),
    [
        (0.01, 0.05, 1.0, 5.0),  # clipping would stop this token
        (0.001, 0.1, 1.0, 20.0),
        (0.5, 0.74, 1.0, 1.48),
        (0.5, 0.76, 1.0, 0.0),
        (0.5, 0.1, 1.0, 0.2),  # it has moved against its advantage
        (0.99, 0.9, -2.0, 0.9 / 0.99),
        (0.99, 0.88, -2.0, 0.0),  # clipping would let this one go on
        (0.2, 0.9, -2.0, 4.5),
    ],
)
def test_dppo_weighs_a_token_by_its_ratio_until_its_probability_has_moved_too_far(old, new, advantage, weight) -> None:
    rollout = rollout_of("accepted", token_ids=[1], logprobs=[np.log(old)])
    batch = collate([TrainingSample.of(named("a"), rollout, advantage=advantage, weight=1.0)])
    logprobs = torch.tensor([new]).log().requires_grad_()
    loss = loss_of(AlgorithmSpec.model_validate({"name": "grpo", "loss": "dppo", "clipLow": 0.1, "clipHigh": 0.25}))
    value, stats = loss(TokenScores(logprobs, logprobs.detach()), batch)
    assert torch.autograd.grad(value, logprobs)[0].item() == pytest.approx(-weight * advantage, rel=1e-5)
    assert stats.means()["clipped"] == (weight == 0)


@pytest.mark.parametrize(("now", "weight"), [(0.6, 1.2), (0.95, 0.0)])
def test_dppo_measures_from_the_server_also_with_the_learners_old_probabilities(now, weight) -> None:
    rollout = rollout_of("accepted", token_ids=[1], logprobs=[np.log(0.5)])
    sample = TrainingSample.of(named("a"), rollout, advantage=1.0, weight=1.0)
    batch = collate([replace(sample, old_logprobs=np.log([now], dtype=np.float32))])  # as in a first update
    logprobs = torch.tensor([now]).log().requires_grad_()
    loss = loss_of(AlgorithmSpec.model_validate({"loss": "dppo", "oldLogprobs": "learner"}))
    value, _ = loss(TokenScores(logprobs, logprobs.detach()), batch)
    assert torch.autograd.grad(value, logprobs)[0].item() == pytest.approx(-weight, rel=1e-5)


def test_the_mask_drops_new_responses_by_their_mean_log_ratio_and_leaves_the_others_as_they_were() -> None:
    given = samples()
    given[2] = replace(given[2], key=("a", "replay", 0))
    _, whole, _ = ours(given, loss="cispo")
    _, masked, _ = ours(given, loss="cispo", maskMismatchAbove=0.25)
    is_kept = [True, True, True, False, False, True]  # means of .05, .2, a stored one, .3, −.3 and .015
    torch.testing.assert_close(masked, [unmasked * kept for unmasked, kept in zip(whole, is_kept, strict=True)])


def test_with_the_learners_old_probabilities_the_mask_ignores_the_updates_since() -> None:
    given = samples()
    given[0] = replace(given[0], old_logprobs=given[0].old_logprobs + np.float32(0.3))
    _, gradients, _ = ours(given, loss="cispo", oldLogprobs="learner", maskMismatchAbove=0.25)
    assert [bool(response_gradient.any()) for response_gradient in gradients] == [False] + [True] * 5


@pytest.mark.parametrize("loss", ["gspo", "cispo", "dppo"])
def test_a_rank_without_samples_has_no_loss(loss: str) -> None:
    algorithm = AlgorithmSpec.model_validate({"loss": loss, "oldLogprobs": "learner", "maskMismatchAbove": 0.1})
    assert loss_of(algorithm)(TokenScores(torch.zeros(0), torch.zeros(0)), collate([]))[0] == 0
