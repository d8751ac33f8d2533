"""Sketches of head gradients match a naive implementation, are made once per sample, and have unbiased products."""

import itertools
from typing import Any

import numpy as np
import pytest
import torch
from token_batches import collate_tokens
from torch import Tensor
from transformers import Gemma2Config, Gemma2ForCausalLM, Qwen2Config, Qwen2ForCausalLM

from gvm_trainer.engine.model.policy_model import TokenLogprobs
from gvm_trainer.engine.sketches import NUM_BUCKETS, HeadSketch, SketchSum
from gvm_trainer.losses.batching import TokenBatch

NUM_VOCAB, WIDTH = 300, 16
SEQUENCES = [([3, 4], [5, 6, 7, 2]), ([8], [290]), ([4, 4, 4], [1, 2]), ([9, 9], [271, 15, 2])]


SIZES: dict[str, Any] = {
    "vocab_size": NUM_VOCAB,
    "hidden_size": WIDTH,
    "intermediate_size": 32,
    "num_hidden_layers": 2,
    "num_attention_heads": 2,
    "num_key_value_heads": 1,
    "initializer_range": 0.3,
}


def policy(*, is_tied: bool = True) -> TokenLogprobs:
    torch.manual_seed(0)
    return TokenLogprobs(Qwen2ForCausalLM(Qwen2Config(**SIZES, tie_word_embeddings=is_tied)), head_chunks=3)


def policy_with_bounded_logits() -> TokenLogprobs:
    torch.manual_seed(0)
    config = Gemma2Config(**SIZES, head_dim=8, final_logit_softcapping=1.5, tie_word_embeddings=False)
    return TokenLogprobs(Gemma2ForCausalLM(config), head_chunks=3)


def sketched(model: TokenLogprobs, batch: TokenBatch, maps: HeadSketch) -> Tensor:
    """Forward and backward, as an update does it."""
    sketch = SketchSum(maps, num_samples=len(batch.lengths))
    scores = model(batch, sketch)
    scores.logprobs.sum().backward()
    return sketch.sketches()


def head_gradients(model: TokenLogprobs, sequences: list[tuple[list[int], list[int]]]) -> list[Tensor]:
    """∇ Σ_t log π of each sequence by autograd, [V, d]."""
    gradients = []
    for sequence in sequences:
        scores = model(collate_tokens([sequence]))
        gradients.append(torch.autograd.grad(scores.logprobs.sum(), model.head.weight)[0])
    return gradients


def sketch_by_definition(gradient: Tensor, maps: HeadSketch) -> Tensor:
    total = torch.zeros(NUM_BUCKETS)
    for v, j in itertools.product(range(gradient.shape[0]), range(gradient.shape[1])):
        sign = maps.vocab_signs[v] * maps.width_signs[j]
        total[(v + int(maps.width_buckets[j])) % NUM_BUCKETS] += sign * gradient[v, j]
    return total


@pytest.mark.parametrize("is_bounded", [False, True])
def test_the_update_s_own_pass_sketches_each_sample_s_gradient_once(is_bounded: bool) -> None:
    model = policy_with_bounded_logits() if is_bounded else policy(is_tied=False)
    maps = HeadSketch(num_vocab=NUM_VOCAB, width=WIDTH, seed=3)
    sketches = sketched(model, collate_tokens(SEQUENCES), maps)
    for sketch, gradient in zip(sketches, head_gradients(model, SEQUENCES), strict=True):
        assert gradient.norm() > 0.5
        assert torch.allclose(sketch, sketch_by_definition(gradient, maps), atol=1e-4 * float(gradient.norm()))


def test_sketching_changes_neither_scores_nor_gradients() -> None:
    batch, maps = collate_tokens(SEQUENCES), HeadSketch(num_vocab=NUM_VOCAB, width=WIDTH, seed=3)
    plain, with_sketch = policy(), policy()
    plain(batch).logprobs.sum().backward()
    sketched(with_sketch, batch, maps)
    for one, other in zip(plain.parameters(), with_sketch.parameters(), strict=True):
        assert torch.equal(one.grad, other.grad)


def test_in_bfloat16_sketches_are_float32_and_near_those_of_float32() -> None:
    maps, batch = HeadSketch(num_vocab=NUM_VOCAB, width=WIDTH, seed=3), collate_tokens(SEQUENCES)
    exact, rounded = sketched(policy(), batch, maps), sketched(policy().bfloat16(), batch, maps)
    assert rounded.dtype == torch.float32
    assert (rounded - exact).norm() < 0.05 * exact.norm()


def test_a_batch_without_a_response_has_a_sketch_of_zeros() -> None:
    model, maps = policy(), HeadSketch(num_vocab=NUM_VOCAB, width=WIDTH, seed=3)
    assert sketched(model, collate_tokens([]), maps).tolist() == [[0.0] * NUM_BUCKETS]


def test_sketch_is_deterministic_per_seed_and_differs_between_seeds() -> None:
    model, batch = policy(), collate_tokens(SEQUENCES)
    first, again, other = (
        sketched(model, batch, HeadSketch(num_vocab=NUM_VOCAB, width=WIDTH, seed=seed)) for seed in (3, 3, 4)
    )
    assert torch.equal(first, again)
    assert not torch.allclose(first, other)


@pytest.mark.parametrize("num_vocab", [18, NUM_VOCAB, 2 * NUM_BUCKETS])
def test_sketch_products_are_unbiased_with_bounded_variance(num_vocab: int) -> None:
    """Two samples of three tokens each, with a similarity of 0.6. A bias of 3 % fails the test."""
    torch.manual_seed(1)
    targets = torch.tensor([[1, 5, 9], [1, 17, 9]])
    probs = torch.softmax(torch.randn(2, 3, num_vocab) * 2.0, dim=-1)
    hidden = torch.randn(2, 3, WIDTH) + 1.0
    residuals = torch.nn.functional.one_hot(targets, num_vocab) - probs
    gradients = residuals.mT @ hidden
    exact = torch.einsum("avd,bvd->ab", gradients, gradients)
    gram_matrices = []
    for seed in range(1500):
        total = SketchSum(HeadSketch(num_vocab=num_vocab, width=WIDTH, seed=seed), num_samples=2)
        rows = torch.tensor([0, 0, 0, 1, 1, 1])
        total.add(
            rows, total.maps.sketch_residuals(probs.flatten(0, 1).clone(), targets.flatten()), hidden.flatten(0, 1)
        )
        sketches = total.sketches()
        gram_matrices.append((sketches @ sketches.T).numpy())
    products = np.array(gram_matrices) / (exact.diagonal()[:, None] * exact.diagonal()[None, :]).sqrt().numpy()
    truth = (exact / (exact.diagonal()[:, None] * exact.diagonal()[None, :]).sqrt()).numpy()
    assert abs(truth[0, 1]) > 0.2
    error = products.std(axis=0) / len(gram_matrices) ** 0.5
    assert (error < 0.006).all()
    assert (np.abs(products.mean(axis=0) - truth) < 4 * error).all()
    assert (products.var(axis=0) < 8 / NUM_BUCKETS * 1.2).all()


def test_sketches_are_those_of_a_fast_fourier_transform_without_calling_one() -> None:
    torch.manual_seed(0)
    maps, rows = HeadSketch(num_vocab=NUM_VOCAB, width=WIDTH, seed=3), torch.arange(40) % 3
    probs, targets, hidden = torch.randn(40, NUM_VOCAB).softmax(1), torch.arange(40), torch.randn(40, WIDTH)
    residuals, inputs = maps.sketch_residuals(probs.clone(), targets), maps.sketch_inputs(hidden)
    convolved = torch.fft.irfft(torch.fft.rfft(residuals.double()) * torch.fft.rfft(inputs.double()))
    expected = convolved.new_zeros(3, NUM_BUCKETS).index_add_(0, rows, convolved)

    with torch.profiler.profile(activities=[torch.profiler.ProfilerActivity.CPU]) as profile:
        total = SketchSum(maps, num_samples=3)
        total.add(rows, residuals, hidden)
        sketches = total.sketches()

    assert (sketches - expected).norm() < 1e-6 * expected.norm()
    operations = {event.name for event in profile.events()}
    assert "aten::mm" in operations
    assert not [name for name in operations if "fft" in name]
