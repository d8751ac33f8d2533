"""Expected gradients under a constraint, over every response that a small grammar allows.

The truth comes from the model's plain logits at the allowed tokens. A response has a choice among three tokens, a
forced one, a tool's token, and a last one whose choices depend on the first: two, all, or none.
"""

import copy
import itertools
from dataclasses import replace
from functools import cache

import numpy as np
import pytest
import torch
from drawn_samples import allowed_of, rollout_of
from transformers import Qwen2Config, Qwen2ForCausalLM

from gvm_api.spec import JobSpec
from gvm_tasks.datatypes.samples import Group, Prompt, TrainingSample
from gvm_trainer.engine.grad_norms.gradients import score_batch
from gvm_trainer.engine.model.logit_transform import LogitTransform
from gvm_trainer.engine.model.policy_model import TokenLogprobs
from gvm_trainer.engine.sketches import HeadSketch, SketchSum
from gvm_trainer.extensions.teacher.loaded import Teacher
from gvm_trainer.factory.engine import build_loss
from gvm_trainer.factory.training import build_estimator
from gvm_trainer.losses.batching import collate
from gvm_trainer.losses.prefixes import PrefixTree
from gvm_trainer.method.estimator.weighting import training_samples
from gvm_trainer.weight_sync.parity import difference
from gvm_trainer.weight_sync.probes import sampled_in

V = 11
PROMPT = Prompt(id="x", text="", token_ids=(1, 2), answer="")
LAST = {1: (0, 9), 4: tuple(range(V)), 10: (5,)}
TOKENS = [(first, 7, 3, last) for first, choices in LAST.items() for last in choices]
CHOICES = [(tuple(LAST), (7,), tuple(range(V)), LAST[tokens[0]]) for tokens in TOKENS]
SAMPLED = np.array([True, True, False, True])
REWARDS = [(first + last) % 3 / 2 for first, _, _, last in TOKENS]
PLAIN = LogitTransform()
TRANSFORMS = [PLAIN, LogitTransform(temperature=0.6), LogitTransform(cap=2.0)]


@cache
def model(seed=0):
    torch.manual_seed(seed)
    sizes = {"hidden_size": 8, "intermediate_size": 8, "num_attention_heads": 1, "num_key_value_heads": 1}
    config = Qwen2Config(vocab_size=V, num_hidden_layers=1, initializer_range=0.4, tie_word_embeddings=True, **sizes)
    return Qwen2ForCausalLM(config).double().eval()


def policy(transform=PLAIN, seed=0):
    made = TokenLogprobs(copy.deepcopy(model(seed)), head_chunks=3)
    made.transform = transform
    return made


@cache
def distributions(at, transform=PLAIN, seed=0):
    """For each token of a response, the log-probabilities of its choices."""
    logits = transform.capped(model(seed)(torch.tensor([PROMPT.token_ids + TOKENS[at]])).logits[0, 1:-1])
    return [row[list(choices)].log_softmax(0) for row, choices in zip(logits, CHOICES[at], strict=True)]


def logprobs(at, transform=PLAIN):
    rows = zip(distributions(at, transform), CHOICES[at], TOKENS[at], strict=True)
    return torch.stack([row[choices.index(token)] for row, choices, token in rows]) * torch.from_numpy(SAMPLED)


def chances(transform=PLAIN):
    return torch.stack([logprobs(at, transform).sum().exp() for at in range(len(TOKENS))])


def gradient(value, owner):
    return torch.cat([each.flatten() for each in torch.autograd.grad(value, [*owner.parameters()], retain_graph=True)])


def truth(transform=PLAIN):
    return gradient(chances(transform) @ torch.tensor(REWARDS).double(), model(0))


def job(**algorithm):
    spec = {"model": {"path": "m"}, "dataset": {"path": "d"}, "rollout": {"maxResponseTokens": 1}}
    usual = {"name": "rloo", "baseline": "group", "weights": "prompt_mean"}
    return JobSpec.model_validate(spec | {"algorithm": usual | algorithm, "allocation": {"policy": "uniform"}})


def rollout(at, index=0, transform=PLAIN):
    fields = {"token_ids": TOKENS[at], "loss_mask": SAMPLED, "logprobs": logprobs(at, transform).tolist()}
    drawn = rollout_of("accepted" if REWARDS[at] == 1 else "rejected", "x", index, reward=REWARDS[at], **fields)
    return replace(drawn, allowed=allowed_of(CHOICES[at], num_vocab=V))


def each_once(transform=PLAIN):
    return [
        TrainingSample.of(PROMPT, rollout(at, 0, transform), advantage=1.0, weight=1.0) for at in range(len(TOKENS))
    ]


def every_pair(spec, transform=PLAIN):
    """The samples of every group of two, weighted by its probability."""
    estimator, samples, chance = build_estimator(spec), [], chances(transform).tolist()
    rollouts = [rollout(at, 0, transform) for at in range(len(TOKENS))]
    for first, second in itertools.product(range(len(TOKENS)), repeat=2):
        group = Group(prompt=PROMPT, rollouts=(rollouts[first], replace(rollouts[second], index=1)))
        both = chance[first] * chance[second]
        samples += [replace(each, weight=each.weight * both) for each in training_samples([group], estimator)]
    return samples


def estimate(spec, batch, learner):
    return -gradient(build_loss(spec.algorithm)(learner(batch), batch)[0], learner)


def error(estimated, expected):
    assert expected.norm() > 0.02
    return (estimated - expected).norm() / expected.norm()


@pytest.mark.parametrize("transform", TRANSFORMS)
@pytest.mark.parametrize("loss", ["clip", "cispo", "dppo"])
def test_the_expected_gradient_is_that_of_the_constrained_policy(loss, transform):
    spec = job(loss=loss)
    assert chances(transform).sum().item() == pytest.approx(1.0)
    assert error(estimate(spec, collate(every_pair(spec, transform)), policy(transform)), truth(transform)) < 1e-5


def test_leaving_out_only_the_forced_tokens_would_be_biased():
    spec = job()
    samples = [replace(each, loss_mask=each.is_scored, allowed=None) for each in every_pair(spec)]
    assert error(estimate(spec, collate(samples), policy()), truth()) > 0.3


def test_shared_prefixes_change_nothing():
    spec = job()
    samples = every_pair(spec)
    batch = replace(collate(samples), prefixes=PrefixTree.of(samples))
    assert error(estimate(spec, batch, policy()), truth()) < 1e-5


def test_an_unconstrained_sample_is_scored_as_usual_beside_constrained_ones():
    free = replace(each_once()[0], allowed=None)
    alone, beside = collate([free]), collate([*each_once(), free])
    assert alone.masks is None
    torch.testing.assert_close(policy()(beside).logprobs[-3:], policy()(alone).logprobs)


def test_forced_tokens_count_as_generated_but_not_as_trained():
    free_end, forced_end = rollout(0), rollout(len(TOKENS) - 1, 1)
    assert [(each.num_generated, each.num_trained) for each in (free_end, forced_end)] == [(3, 2), (3, 1)]
    groups = [Group(prompt=PROMPT, rollouts=(free_end, forced_end))]
    samples = training_samples(groups, build_estimator(job(weights="token_mean")))
    assert [sample.weight for sample in samples] == [1 / 3, 1 / 3]
    assert collate(samples).targets.tolist() == [1, 0, 10]


def test_a_response_without_any_choice_is_neither_trained_on_nor_compared():
    forced = replace(rollout(0), allowed=allowed_of([(token,) for token in TOKENS[0]], num_vocab=V))
    groups = [Group(prompt=PROMPT, rollouts=(forced, rollout(len(TOKENS) - 1, 1)))]
    assert [each.key[2] for each in training_samples(groups, build_estimator(job(weights="sequence_mean")))] == [1]
    assert [index for _, _, index in sampled_in(groups)] == [1]


def test_the_parity_check_compares_renormalised_probabilities_and_notices_others():
    (sample,) = sampled_in([Group(prompt=PROMPT, rollouts=(rollout(0),))]).values()
    scored = np.zeros(4, np.float32)
    scored[sample.is_scored] = policy()(collate(each_once()[:1])).logprobs.detach()
    assert difference([sample], [scored]).mean_abs < 1e-6

    scored[SAMPLED] = policy()(collate([replace(each_once()[0], allowed=None)])).logprobs.detach()
    assert difference([sample], [scored]).mean_abs > 0.5


def over_choices(value):
    """A value for each position that had a choice, in the order of a batch of `each_once`."""
    places = [(at, t) for at in range(len(TOKENS)) for t in range(4) if SAMPLED[t] and len(CHOICES[at][t]) > 1]
    return torch.stack([value(at, t) for at, t in places])


def test_the_entropy_is_that_of_the_allowed_tokens():
    expected = over_choices(lambda at, t: torch.special.entr(distributions(at)[t].exp()).sum())
    torch.testing.assert_close(policy()(collate(each_once())).entropy, expected.detach())


def test_a_loaded_teacher_is_renormalised_too():
    def divergence(at, t):
        ours, theirs = distributions(at)[t], distributions(at, seed=1)[t].detach()
        return ours.exp() @ (ours - theirs)

    batch, learner, other = collate(each_once()), policy(), policy(seed=1).requires_grad_(False)
    teacher = Teacher(module=other, head=(other.head.weight,), clip=100.0)
    measured, expected = (
        learner(batch, divergence=teacher.read(batch, num_parts=3)).divergence,
        over_choices(divergence),
    )
    torch.testing.assert_close(measured, expected)
    assert error(gradient(measured.sum(), learner), gradient(expected.sum(), model(0))) < 1e-5


@pytest.mark.parametrize("transform", TRANSFORMS)
@pytest.mark.parametrize("chunk_elements", [4, 10_000])
def test_gradient_norms_are_those_of_the_constrained_policy(chunk_elements, transform):
    batch = collate(each_once(transform))
    scores = score_batch(policy(transform), batch, parameters="embeddings", chunk_elements=chunk_elements)
    expected = [gradient(logprobs(at, transform).sum(), model(0).lm_head).square().sum() for at in range(len(TOKENS))]
    torch.testing.assert_close(scores.sq_norms, torch.stack(expected), rtol=1e-4, atol=1e-8)
    torch.testing.assert_close(scores.logprobs.float(), batch.rollout_logprobs)


@pytest.mark.parametrize("transform", TRANSFORMS)
def test_a_sketch_is_that_of_the_heads_true_gradient(transform):
    learner, batch = policy(transform), collate(each_once(transform)[:1])
    learner.head.weight = torch.nn.Parameter(learner.head.weight.detach().clone())  # without the embeddings' share
    maps = HeadSketch(num_vocab=V, width=8, seed=0)
    sketch = SketchSum(maps, num_samples=1)
    (of_head,) = torch.autograd.grad(learner(batch, sketch).logprobs.sum(), learner.head.weight)

    signed = of_head.float() * maps.vocab_signs[:, None] * maps.width_signs
    buckets = (torch.arange(V)[:, None] + maps.width_buckets) % 256
    assert error(sketch.sketches()[0], torch.zeros(256).index_add(0, buckets.flatten(), signed.flatten())) < 1e-4


@pytest.mark.parametrize("transform", TRANSFORMS)
def test_bfloat16_differs_only_by_rounding(transform):
    spec, narrow = job(), policy(transform).bfloat16()
    assert error(estimate(spec, collate(every_pair(spec, transform)), narrow).double(), truth(transform)) < 0.1
    batch = collate(each_once(transform))
    torch.testing.assert_close(narrow(batch).entropy.double(), policy(transform)(batch).entropy, rtol=0, atol=0.05)
