"""Losses by hand-worked numbers: value and gradient inside, at and outside the bounds, for both signs of A."""

import math
from typing import Literal

import pytest
import torch
from drawn_samples import training_sample
from torch import Tensor
from transformers import Qwen2Config, Qwen2ForCausalLM

from gvm_api.spec import AlgorithmName
from gvm_tasks.datatypes.samples import TrainingSample
from gvm_trainer.engine.model.policy_model import TokenLogprobs
from gvm_trainer.engine.packing import micro_batches
from gvm_trainer.losses.batching import TrainingBatch, collate
from gvm_trainer.losses.policy_loss import PolicyLoss
from gvm_trainer.losses.stats import LossStats
from gvm_trainer.losses.terms import Clip, TokenScores
from gvm_trainer.method.estimator.algorithms import ALGORITHMS


def one_token(advantage: float, weight: float = 1.0, rollout: float = -1.0) -> TrainingBatch:
    return TrainingBatch(
        input_ids=torch.tensor([0, 1]),
        contexts=torch.tensor([0]),
        lengths=torch.tensor([2]),
        part_lengths=torch.tensor([2]),
        scored_lengths=torch.tensor([1]),
        old_logprobs=torch.tensor([-1.0], dtype=torch.float64),
        rollout_logprobs=torch.tensor([rollout], dtype=torch.float64),
        advantages=torch.tensor([advantage], dtype=torch.float64),
        weights=torch.tensor([weight], dtype=torch.float64),
    )


def scores(logprob: float) -> TokenScores:
    logprobs = torch.tensor([logprob], dtype=torch.float64, requires_grad=True)
    return TokenScores(logprobs, torch.tensor([0.3]))


def value_and_gradient(
    loss: PolicyLoss, ratio: float, advantage: float, weight: float = 1.0
) -> tuple[float, float, LossStats]:
    given = scores(-1.0 + math.log(ratio))
    value, stats = loss(given, one_token(advantage, weight))
    value.backward()
    assert given.logprobs.grad is not None
    return value.item(), given.logprobs.grad.item(), stats


@pytest.mark.parametrize(
    ("ratio", "advantage", "value", "gradient", "clipped"),
    [
        (1.0, 1.0, -1.0, -1.0, 0),
        (1.1, 2.0, -2.2, -2.2, 0),
        (1.5, 1.0, -1.28, 0.0, 1),
        (0.5, 1.0, -0.5, -0.5, 0),
        (0.5, -1.0, 0.8, 0.0, 1),
        (1.5, -1.0, 1.5, 1.5, 0),
        (4.0, -1.0, 3.0, 0.0, 1),
        (4.0, 1.0, -1.28, 0.0, 1),
    ],
)
def test_grpo_clips_where_the_ratio_has_gone_far_enough(
    ratio: float, advantage: float, value: float, gradient: float, clipped: int
) -> None:
    loss = PolicyLoss(formula=ALGORITHMS["grpo"].loss, clip=Clip(low=0.2, high=0.28, dual=3.0))
    got_value, got_gradient, stats = value_and_gradient(loss, ratio, advantage)
    assert got_value == pytest.approx(value)
    assert got_gradient == pytest.approx(gradient)
    assert stats.means()["clipped"] == clipped


@pytest.mark.parametrize(("ratio", "value", "gradient"), [(0.5, -0.5, -0.5), (1.1, -1.1, -1.1), (1.3, -1.2, 0.0)])
def test_raftpp_is_the_clipped_surrogate_of_positive_samples(ratio: float, value: float, gradient: float) -> None:
    got = value_and_gradient(PolicyLoss(formula=ALGORITHMS["raftpp"].loss), ratio, 1.0)
    assert got[:2] == pytest.approx((value, gradient))


def test_raft_is_the_weighted_negative_log_likelihood() -> None:
    value, gradient, stats = value_and_gradient(PolicyLoss(formula=ALGORITHMS["raft"].loss), 2.0, 1.0, weight=0.25)
    assert value == pytest.approx(-0.25 * (-1.0 + math.log(2.0)))
    assert gradient == pytest.approx(-0.25)
    assert stats.means() == pytest.approx(
        {
            "num_tokens": 1,
            "clipped": 0,
            "approx_kl": 1 - math.log(2),
            "entropy": 0.3,
            "reference_kl": 0,
            "teacher_kl": 0,
            "importance_weight": 1,
            "importance_truncated": 0,
        }
    )


# The learner's π_old gives the token e^-1; after updates the policy gives it e^-0.9.
@pytest.mark.parametrize(
    ("algorithm", "old_logprobs", "rollout", "weight", "truncated"),
    [
        ("raftpp", "learner", -1.25, math.exp(0.25), 0),
        ("raftpp", "learner", -0.75, math.exp(-0.25), 0),
        ("raftpp", "learner", -3.0, 2.0, 1),
        ("raftpp", "learner", -1e4, 2.0, 1),
        # The batch's old logprobs are the server's: the ratio holds the difference.
        ("raftpp", "rollout", -1.0, 1.0, 0),
        ("raft", "learner", -1.25, math.exp(0.25), 0),
        ("raft", "rollout", -1.0, math.exp(0.1), 0),
    ],
)
def test_importance_weight_is_the_capped_ratio_of_learner_to_server(
    algorithm: AlgorithmName, old_logprobs: Literal["learner", "rollout"], rollout: float, weight: float, truncated: int
) -> None:
    given, plain = scores(-0.9), scores(-0.9)
    batch = one_token(1.0, rollout=rollout)
    loss = PolicyLoss(formula=ALGORITHMS[algorithm].loss, importance_cap=2.0, old_logprobs=old_logprobs)
    value, stats = loss(given, batch)
    value.backward()
    without, _ = PolicyLoss(formula=ALGORITHMS[algorithm].loss)(plain, batch)
    without.backward()
    assert value.item() == pytest.approx(weight * without.item())
    assert given.logprobs.grad.item() == pytest.approx(weight * plain.logprobs.grad.item())
    means = stats.means()
    assert (means["importance_weight"], means["importance_truncated"]) == (pytest.approx(weight), truncated)


def test_reference_penalty_has_no_importance_weight() -> None:
    reference = torch.tensor([-1.5], dtype=torch.float64)
    values = [
        PolicyLoss(formula=ALGORITHMS["raftpp"].loss, kl_coefficient=kl, importance_cap=2.0)(
            scores(-1.0), one_token(1.0, rollout=-1.25), reference
        )[0].item()
        for kl in (0.0, 1.0)
    ]
    assert values[1] - values[0] == pytest.approx(math.exp(-0.5) - 1 + 0.5)


def test_the_mean_weight_is_over_tokens() -> None:
    samples = mini_batch()
    batch = collate(samples)
    given = TokenScores(batch.old_logprobs.clone(), torch.zeros_like(batch.old_logprobs))
    _, stats = PolicyLoss(formula=ALGORITHMS["grpo"].loss, importance_cap=2.0)(given, batch)
    ratios = [math.exp(o - r) for s in samples for o, r in zip(s.old_logprobs, s.rollout_logprobs, strict=True)]
    assert stats.means()["importance_weight"] == pytest.approx(sum(min(r, 2.0) for r in ratios) / len(ratios))


@pytest.mark.parametrize("algorithm", list(ALGORITHMS))
def test_a_runaway_ratio_gives_finite_numbers(algorithm: AlgorithmName) -> None:
    for logprob in (-1e4, -1e-3):
        batch, given = one_token(-1.0 if ALGORITHMS[algorithm].advantage.trains_on_rejected else 1.0), scores(logprob)
        batch.old_logprobs.fill_(-1e4 if logprob > -1.0 else -1e-3)
        value, stats = PolicyLoss(formula=ALGORITHMS[algorithm].loss)(given, batch)
        value.backward()
        assert math.isfinite(value.item())
        assert math.isfinite(given.logprobs.grad.item())
        assert all(math.isfinite(mean) for mean in stats.means().values())


def test_the_reference_penalty_is_k3_with_the_samples_weight() -> None:
    loss = PolicyLoss(formula=ALGORITHMS["raft"].loss, kl_coefficient=0.1)
    given, batch = scores(-1.0), one_token(1.0, weight=0.5)
    value, stats = loss(given, batch, torch.tensor([-1.5], dtype=torch.float64))
    value.backward()
    k3 = math.exp(-0.5) - 1 + 0.5
    assert value.item() == pytest.approx(0.5 * (1.0 + 0.1 * k3))
    assert given.logprobs.grad.item() == pytest.approx(0.5 * (-1.0 + 0.1 * (1 - math.exp(-0.5))))
    assert stats.means()["reference_kl"] == pytest.approx(k3)


def test_k3_averages_to_the_divergence() -> None:
    policy, reference = torch.tensor([0.7, 0.2, 0.1]).double(), torch.tensor([0.3, 0.3, 0.4]).double()
    loss = PolicyLoss(formula=ALGORITHMS["raft"].loss, kl_coefficient=1.0)
    estimates = []
    for token in range(3):
        given = scores(policy[token].log().item())
        _, stats = loss(given, one_token(1.0), reference[token].log().reshape(1))
        estimates.append(stats.means()["reference_kl"])
    exact = (policy * (policy / reference).log()).sum().item()
    assert (policy * torch.tensor(estimates).double()).sum().item() == pytest.approx(exact)


def test_with_a_lower_bound_of_zero_no_falling_ratio_is_clipped() -> None:
    loss = PolicyLoss(formula=ALGORITHMS["grpo"].loss, clip=Clip(low=1.0))
    value, gradient, stats = value_and_gradient(loss, 0.01, -1.0)
    assert (value, gradient, stats.means()["clipped"]) == pytest.approx((0.01, 0.01, 0))


def test_a_penalty_needs_its_reference() -> None:
    with pytest.raises(ValueError, match="give reference_logprobs"):
        PolicyLoss(formula=ALGORITHMS["raft"].loss, kl_coefficient=0.1)(scores(-1.0), one_token(1.0))


def mini_batch() -> list[TrainingSample]:
    draw = torch.Generator().manual_seed(7)
    samples = []
    for index in range(11):
        length = 1 + int(torch.randint(0, 12, (1,), generator=draw))
        tokens = tuple(torch.randint(0, 23, (length,), generator=draw).tolist())
        samples.append(
            training_sample(
                key=("p", "main", index),
                prompt_token_ids=(3, 4)[: 1 + index % 2],
                response_token_ids=tokens,
                old_logprobs=tuple((-3.1 - 0.3 * torch.rand(length, generator=draw)).tolist()),
                rollout_logprobs=tuple((-3.1 - 0.3 * torch.rand(length, generator=draw)).tolist()),
                advantage=1.0 if index % 3 else -0.7,
                weight=1.0 / (4 + index),
            )
        )
    return samples


@pytest.mark.parametrize("algorithm", ["raft", "raftpp", "grpo"])
def test_however_a_mini_batch_is_split_the_gradient_and_statistics_are_the_same(algorithm: AlgorithmName) -> None:
    torch.manual_seed(0)
    model = Qwen2ForCausalLM(
        Qwen2Config(
            vocab_size=23,
            hidden_size=16,
            intermediate_size=32,
            num_hidden_layers=1,
            num_attention_heads=2,
            num_key_value_heads=1,
        )
    ).double()
    policy, samples = TokenLogprobs(model), mini_batch()
    loss = PolicyLoss(formula=ALGORITHMS[algorithm].loss, importance_cap=1.1)
    totals: list[Tensor] = []
    means: list[dict[str, float]] = []
    for num_ranks in (1, 2, 3):
        for max_tokens in (10, 40, 1000):
            total, stats = whole_gradient(policy, loss, samples, max_tokens, num_ranks)
            totals.append(total)
            means.append(stats.means())
    assert totals[0].norm() > 0.1
    for total, mean in zip(totals, means, strict=True):
        torch.testing.assert_close(total, totals[0], rtol=1e-9, atol=1e-12)
        assert mean == pytest.approx(means[0])


def whole_gradient(
    policy: TokenLogprobs, loss: PolicyLoss, samples: list[TrainingSample], max_tokens: int, num_ranks: int
) -> tuple[Tensor, LossStats]:
    """What the ranks' micro-batches add up to, sums of statistics passing through their stacked form."""
    policy.zero_grad()
    lengths = [len(s.prompt_token_ids) + len(s.response_token_ids) for s in samples]
    by_rank = []
    for rank in micro_batches(lengths, max_tokens, num_ranks, width=16):
        for indices in rank:
            batch = collate([samples[i] for i in indices])
            value, stats = loss(policy(batch), batch)
            value.backward()
            by_rank.append(stats.stacked())
    gradients = [parameter.grad.flatten() for parameter in policy.parameters()]
    return torch.cat(gradients).clone(), LossStats.from_stacked(torch.stack(by_rank).sum(dim=0))
