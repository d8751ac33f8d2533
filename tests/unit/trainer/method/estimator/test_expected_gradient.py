"""Expected gradients of the real head and loss, over every response of a small transformer.

A response has up to three of four tokens, and ends with END. After its first token a tool adds one that the policy did
not sample. Rewards have partial credit.
"""

import copy
import itertools
import math
from dataclasses import replace
from functools import cache

import numpy as np
import pytest
import torch
from drawn_samples import rollout_of
from token_batches import collate_tokens
from token_prices import DEAR_TRAINING
from torch import Tensor
from transformers import Qwen2Config, Qwen2ForCausalLM

from gvm_api.spec import JobSpec
from gvm_tasks.datatypes.samples import Group, Prompt, Rollout, TrainingSample
from gvm_trainer.engine.grad_norms.gradients import score_batch
from gvm_trainer.engine.model.policy_model import TokenLogprobs
from gvm_trainer.engine.sketches import HeadSketch, SketchSum
from gvm_trainer.extensions.teacher.loaded import Teacher
from gvm_trainer.factory.engine import build_loss
from gvm_trainer.factory.training import build_estimator
from gvm_trainer.losses.batching import collate
from gvm_trainer.method.baselines.reward_levels import Levels
from gvm_trainer.method.baselines.weighted import Moments, Responses, WeightedFit, fit_weighted
from gvm_trainer.method.estimator.weighting import training_samples

END = 0
PROMPT = Prompt(id="x", text="", token_ids=(1, 2), answer="")
DRAWN = [
    tokens
    for length in (1, 2, 3)
    for tokens in itertools.product(range(4), repeat=length)
    if END not in tokens[:-1] and (length == 3 or tokens[-1] == END)
]
TOKENS = [(ys[0], 3 - ys[0], *ys[1:]) if len(ys) > 1 else ys for ys in DRAWN]
MASKS = [np.arange(len(tokens)) != 1 for tokens in TOKENS]
REWARDS = np.array([(sum(ys) % 3 == 0) + 0.1 * len(ys) - 0.4 * (ys[0] == 2) for ys in DRAWN])
FIT = WeightedFit(Moments(2.0, 1.3), Moments(7.0, -0.2))


@cache
def model(change: float) -> Qwen2ForCausalLM:
    torch.manual_seed(0)
    sizes = {"hidden_size": 8, "intermediate_size": 8, "num_attention_heads": 1, "num_key_value_heads": 1}
    made = Qwen2ForCausalLM(Qwen2Config(vocab_size=4, num_hidden_layers=1, initializer_range=0.4, **sizes))
    made.lm_head.weight.data += change * torch.randn(4, 8)
    return made.double().eval()


def policy(temperature: float = 1.0, change: float = 0.0) -> TokenLogprobs:
    return TokenLogprobs(copy.deepcopy(model(change)), head_chunks=2, temperature=temperature)


@cache
def logprobs(temperature: float = 1.0, change: float = 0.0) -> list[Tensor]:
    """The token logprobs of every response, from the full logits, with 0 for the tool's token."""
    ids = torch.tensor([(*PROMPT.token_ids, *tokens, *[0] * (4 - len(tokens))) for tokens in TOKENS])
    every = (model(change)(ids).logits[:, 1:-1] / temperature).log_softmax(-1).gather(2, ids[:, 2:, None])[..., 0]
    return [
        token_logprobs[: len(mask)] * torch.from_numpy(mask) for token_logprobs, mask in zip(every, MASKS, strict=True)
    ]


def chances(temperature: float = 1.0, change: float = 0.0) -> Tensor:
    return torch.stack([token_logprobs.sum().exp() for token_logprobs in logprobs(temperature, change)])


def gradient(value: Tensor, owner: torch.nn.Module) -> Tensor:
    return torch.cat([each.flatten() for each in torch.autograd.grad(value, [*owner.parameters()], retain_graph=True)])


@cache
def truth(temperature: float = 1.0) -> Tensor:
    return gradient(chances(temperature) @ torch.from_numpy(REWARDS), model(0.0))


def job(**algorithm: object) -> JobSpec:
    spec = {"model": {"path": "m"}, "dataset": {"path": "d"}, "rollout": {"maxResponseTokens": 1}}
    return JobSpec.model_validate(
        spec | {"algorithm": {"name": "rloo", **algorithm}, "allocation": {"policy": "gvm_auto"}}
    )


def rollout(at: int, index: int = 0, *, temperature: float = 1.0, prompt: str = "x") -> Rollout:
    fields = {"token_ids": TOKENS[at], "loss_mask": MASKS[at], "logprobs": logprobs(temperature)[at].tolist()}
    return rollout_of("accepted" if REWARDS[at] > 0.6 else "rejected", prompt, index, reward=REWARDS[at], **fields)


def each_alone(spec: JobSpec, fit: object, *, temperature: float = 1.0, rate: float = 0.3) -> list[TrainingSample]:
    """Every response as the only sample of the prompt, with its probability as its weight."""
    estimator, samples = build_estimator(spec), []
    estimator.baseline.fit = fit
    for at, chance in enumerate(chances(temperature).tolist()):
        groups = [Group(prompt=PROMPT, rollouts=(rollout(at, temperature=temperature),), accept_rate=rate)]
        estimator.baseline.prepare(groups)
        (sample,) = training_samples(groups, estimator)
        samples.append(replace(sample, weight=sample.weight * chance))
    return samples


def estimate(spec: JobSpec, samples: list[TrainingSample], learner: TokenLogprobs) -> Tensor:
    batch = collate(samples)
    scores = learner(batch)
    return -gradient(build_loss(spec.algorithm)(scores, batch)[0], learner)


def assert_same(estimated: Tensor, expected: Tensor) -> None:
    assert expected.norm() > 0.05
    assert (estimated - expected).norm() < 1e-5 * expected.norm()


def test_enumerated_responses_cover_the_whole_distribution() -> None:
    assert chances().sum().item() == pytest.approx(1.0)
    assert (truth(0.6) - truth()).norm() > 0.2 * truth().norm()


@pytest.mark.parametrize("temperature", [1.0, 0.6])
@pytest.mark.parametrize("loss", ["clip", "cispo", "dppo"])
@pytest.mark.parametrize("is_fitted", [False, True])
def test_single_sample_gradient_is_unbiased_with_any_baseline_fit(
    is_fitted: bool, loss: str, temperature: float
) -> None:
    spec = job(baseline="weighted", loss=loss)
    samples = each_alone(spec, FIT if is_fitted else None, temperature=temperature)
    assert_same(estimate(spec, samples, policy(temperature)), truth(temperature))


LEVELS = Levels(low=-0.3, span=1.4, worse=0.1, better=1.2, correlation=0.6, limits=(0.0, 1.1))


def every_batch(spec: JobSpec, sizes: list[int], *, levels: Levels | None, failures: float = 0.0) -> list:
    """The samples of every batch with groups of these sizes, weighted by its probability, and merged where they can be.

    The reward fails on this share of the samples. Thinning keeps every sample, with its expected weight.
    """
    estimator, merged = build_estimator(spec, prices=DEAR_TRAINING), {}
    estimator.baseline.fit = FIT
    estimator.baseline.levels.by_source = {"": levels} if levels else {}
    results = [(rollout(at), (1 - failures) * chance) for at, chance in enumerate(chances().tolist())]
    results += [(replace(rollout(0), outcome="timeout", reward=None), failures)] if failures else []
    for drawn in itertools.product(results, repeat=sum(sizes)):
        rollouts, chance = (each for each, _ in drawn), math.prod(chance for _, chance in drawn)
        groups = [
            Group(
                prompt=PROMPT,
                rollouts=tuple(replace(next(rollouts), prompt_id=str(number), index=index) for index in range(size)),
                accept_rate=0.3,
            )
            for number, size in enumerate(sizes)
        ]
        for sample in expected_samples(groups, estimator):
            key = (sample.response_token_ids.tobytes(), sample.advantages[0])
            merged[key] = replace(sample, weight=chance * sample.weight + (merged[key].weight if key in merged else 0))
    return list(merged.values())


class LuckyDraw:
    """A uniform draw that is below every chance, and notes them."""

    def __init__(self) -> None:
        self.chances: list[float] = []

    def __lt__(self, chance: float) -> bool:
        self.chances.append(chance)
        return True


def expected_samples(groups: list[Group], estimator) -> list[TrainingSample]:
    draw = LuckyDraw()
    estimator.baseline._uniform_draw = lambda _: draw
    estimator.baseline.prepare(groups)
    samples = training_samples(groups, estimator)
    kept = draw.chances or [1.0] * len(samples)
    return [replace(sample, weight=sample.weight * chance) for sample, chance in zip(samples, kept, strict=True)]


@pytest.mark.parametrize(
    ("sizes", "levels"), [([2], LEVELS), ([2], None), ([1, 1], None)], ids=["pair", "first pair", "first singles"]
)
def test_other_responses_and_thinning_leave_the_gradient_unbiased(sizes, levels) -> None:
    spec = job(baseline="weighted")
    samples = every_batch(spec, sizes, levels=levels)
    assert len(samples) > 3 * len(TOKENS), "a response's baseline depends on the others"
    assert_same(estimate(spec, samples, policy()), truth())


@pytest.mark.parametrize("size", [2, pytest.param(3, marks=pytest.mark.slow)])
def test_unjudged_samples_only_cost_the_groups_in_which_all_are_unjudged(size: int) -> None:
    spec = job(baseline="weighted")
    samples = every_batch(spec, [size], levels=LEVELS, failures=0.4)
    assert_same(estimate(spec, samples, policy()), (1 - 0.4**size) * truth())


@pytest.mark.parametrize(("rate", "spread"), [(0.3, 0.21), (0.001, 7 / 64), (1.0, 7 / 64)])
def test_grpo_divides_by_the_expected_spread_but_not_by_a_tiny_one(rate: float, spread: float) -> None:
    spec = job(name="grpo", baseline="weighted")
    assert_same(estimate(spec, each_alone(spec, FIT, rate=rate), policy()), truth() / math.sqrt(spread))


def rate() -> float:
    return float(chances().detach().numpy()[REWARDS > 0.6].sum())


def population(measured: Tensor) -> Responses:
    return Responses(REWARDS, REWARDS > 0.6, chances().detach().numpy(), measured.numpy())


def test_the_weighted_baseline_is_the_number_with_the_least_variance() -> None:
    squares = torch.stack([gradient(token_logprobs.sum(), model(0.0)).square().sum() for token_logprobs in logprobs()])
    best = fit_weighted(population(squares)).baseline(rate())
    noise = [(chances() * squares).detach().numpy() @ (REWARDS - best - step) ** 2 for step in (-1e-3, 0.0, 1e-3)]
    assert noise[1] < min(noise[0], noise[2])


@pytest.mark.parametrize("cap", [None, 2.0])
def test_norms_and_sketches_are_those_of_the_policy_at_its_temperature(cap: float | None) -> None:
    learner, batch = policy(0.6).float(), collate_tokens([(PROMPT.token_ids, (3, 1, 2))])
    learner.transform = replace(learner.transform, cap=cap)
    maps = HeadSketch(num_vocab=4, width=8, seed=1)
    sketch = SketchSum(maps, num_samples=1)
    scores = learner(batch, sketch)
    (head,) = torch.autograd.grad(scores.logprobs.sum(), learner.head.weight)
    scored = score_batch(learner, batch, parameters="head")
    torch.testing.assert_close(scored.logprobs, scores.logprobs.detach())
    torch.testing.assert_close(scored.sq_norms[0], head.square().sum())
    buckets = (torch.arange(4)[:, None] + maps.width_buckets) % 256
    signed = head * maps.vocab_signs[:, None] * maps.width_signs
    torch.testing.assert_close(sketch.sketches()[0], torch.zeros(256).index_add(0, buckets.flatten(), signed.flatten()))


def with_teacher(reward_weight: float, **teacher: float) -> JobSpec:
    algorithm = {"name": "rloo", "teacher": {"path": "t", **teacher}, "rewardWeight": reward_weight}
    spec = {"model": {"path": "m"}, "dataset": {"path": "d"}, "rollout": {"maxResponseTokens": 1}}
    return JobSpec.model_validate(spec | {"algorithm": algorithm, "allocation": {"policy": "uniform"}})


def taught(spec: JobSpec, *, size: int, teacher: float = 1.0, sampler: float = 0.0, unjudged: int | None = None):
    """Every group of `size` responses, weighted by its probability. The reward fails on the response `unjudged`."""
    estimator, weights, sums = build_estimator(spec), np.zeros(len(TOKENS)), np.zeros(len(TOKENS))
    probabilities, sample_by_response = chances(change=sampler).tolist(), {}
    for drawn in itertools.product(range(len(TOKENS)), repeat=size):
        rollouts = tuple(
            rollout_of("rejected", "x", index, token_ids=TOKENS[at], loss_mask=MASKS[at], reward=REWARDS[at])
            for index, at in enumerate(drawn)
        )
        rollouts = tuple(
            replace(each, outcome="timeout", reward=None) if at == unjudged else each
            for at, each in zip(drawn, rollouts, strict=True)
        )
        for at, sample in zip(
            drawn, training_samples([Group(prompt=PROMPT, rollouts=rollouts)], estimator), strict=True
        ):
            weight, sample_by_response[at] = sample.weight * math.prod(probabilities[each] for each in drawn), sample
            weights[at] += weight
            sums[at] += weight * sample.advantages[0]
    return [
        replace(
            sample_by_response[at],
            weight=weights[at],
            advantages=np.full(len(tokens), sums[at] / weights[at]),
            old_logprobs=logprobs(change=sampler)[at].detach().numpy(),
            rollout_logprobs=logprobs(change=sampler)[at].detach().numpy(),
            teacher_logprobs=logprobs(change=teacher)[at].detach().numpy(),
        )
        for at, tokens in enumerate(TOKENS)
    ]


def distillation_truth(*, sampler: float = 0.0, clip: float = math.inf) -> Tensor:
    """The gradient of −Σ KL(π, π_teacher) over the sampled positions, whose prefixes are drawn by the sampler."""
    ids = torch.tensor([(*PROMPT.token_ids, *tokens, *[0] * (4 - len(tokens))) for tokens in TOKENS])
    learner_logprobs, teacher = (model(change)(ids).logits[:, 1:-1].log_softmax(-1) for change in (0.0, 1.0))
    divergence = (learner_logprobs.exp() * (learner_logprobs - teacher.detach())).sum(-1)
    if clip < math.inf:
        divergence = (learner_logprobs.exp() * (learner_logprobs - teacher).detach().clamp(-clip, clip)).sum(-1)
    sums = torch.stack([each[: len(mask)][mask].sum() for each, mask in zip(divergence, MASKS, strict=True)])
    return -gradient(chances(change=sampler).detach() @ sums, model(0.0))


def test_a_teacher_alone_lowers_the_divergence_from_it_at_every_position() -> None:
    spec = with_teacher(0, weight=0.5)
    assert_same(estimate(spec, taught(spec, size=1), policy()), 0.5 * distillation_truth())


def test_the_teachers_clip_limits_each_tokens_difference() -> None:
    spec, truth_of_clip = with_teacher(0, clip=0.5), distillation_truth(clip=0.5)
    assert_same(estimate(spec, taught(spec, size=1), policy()), truth_of_clip)
    assert (truth_of_clip - distillation_truth()).norm() > 0.1 * truth_of_clip.norm()


def test_the_teachers_term_is_that_of_the_current_policy_also_for_samples_of_an_older_one() -> None:
    spec = with_teacher(0)
    assert_same(estimate(spec, taught(spec, size=1, sampler=0.01), policy()), distillation_truth(sampler=0.01))


def test_a_teacher_and_a_reward_add_up_by_their_weights() -> None:
    spec = with_teacher(2.0, weight=0.5)
    assert_same(estimate(spec, taught(spec, size=2), policy()), 2.0 * truth() + 0.5 * distillation_truth())


def loaded(spec: JobSpec, samples: list[TrainingSample], teacher: TokenLogprobs, temperature: float = 1.0):
    """The gradient and the statistics with a teacher in the learner."""
    batch, learner = collate([replace(each, teacher_logprobs=None) for each in samples]), policy(temperature)
    local_teacher = Teacher(
        module=teacher.requires_grad_(False), head=(teacher.head.weight,), clip=spec.algorithm.teacher.clip
    )
    loss, stats = build_loss(spec.algorithm)(learner(batch, divergence=local_teacher.read(batch, num_parts=2)), batch)
    return -gradient(loss, learner), stats


@pytest.mark.parametrize(("reward_weight", "size", "clip"), [(0, 1, 10.0), (0, 1, 0.5), (2.0, 2, 10.0)])
def test_a_teacher_in_the_learner_has_the_same_expected_gradient(reward_weight: float, size: int, clip: float) -> None:
    spec = with_teacher(reward_weight, weight=0.5, clip=clip)
    estimated_gradient, _ = loaded(spec, taught(spec, size=size), policy(change=1.0))
    assert_same(estimated_gradient, reward_weight * truth() + 0.5 * distillation_truth(clip=clip))


@pytest.mark.parametrize("temperature", [1.0, 0.6])
def test_local_teacher_gives_the_exact_divergence_and_gradient_from_one_sample(temperature: float) -> None:
    spec = with_teacher(0)
    sample = replace(taught(spec, size=1)[0], weight=1.0)
    ids = torch.tensor([PROMPT.token_ids])
    learner_logprobs, theirs = (
        (model(change)(ids).logits[0, -1] / temperature).log_softmax(-1) for change in (0.0, 1.0)
    )
    expected = learner_logprobs.exp() @ (learner_logprobs - theirs.detach())

    estimated_gradient, stats = loaded(spec, [sample], policy(temperature, change=1.0), temperature)

    assert_same(estimated_gradient, -gradient(expected, model(0.0)))
    assert stats.teacher_kl.item() == pytest.approx(expected.item())
    assert not loaded(spec, [sample], policy(temperature), temperature)[0].any(), "a teacher that equals the policy"


@pytest.mark.parametrize("num_vocab", [3, 6])
def test_teacher_output_layer_may_have_more_or_fewer_unused_rows(num_vocab: int) -> None:
    spec, teacher = with_teacher(0), copy.deepcopy(model(1.0))
    teacher.resize_token_embeddings(num_vocab, mean_resizing=False)
    ids = torch.tensor([PROMPT.token_ids])
    learner_logprobs, theirs = (each(ids).logits[0, -1].log_softmax(-1) for each in (model(0.0), teacher))
    expected = learner_logprobs.exp() @ (learner_logprobs - theirs[[0, 1, 2, min(3, num_vocab - 1)]])

    _, stats = loaded(spec, taught(spec, size=1)[:1], TokenLogprobs(teacher))

    assert stats.teacher_kl.item() == pytest.approx(expected.item())


def test_a_teacher_that_equals_the_policy_adds_nothing() -> None:
    alone, both = with_teacher(0), with_teacher(1.0)
    assert estimate(alone, taught(alone, size=1, teacher=0.0, sampler=0.01), policy()).norm() < 1e-6
    assert_same(estimate(both, taught(both, size=2, teacher=0.0), policy()), truth())


def test_the_teacher_also_trains_on_responses_that_the_reward_could_not_judge() -> None:
    spec, likeliest = with_teacher(1.0), int(chances().argmax())
    of_reward_and_teacher, of_reward = (
        estimate(spec, taught(spec, size=2, teacher=teacher, unjudged=likeliest), policy()) for teacher in (1.0, 0.0)
    )
    assert_same(of_reward_and_teacher - of_reward, distillation_truth())
