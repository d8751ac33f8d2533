"""Closed-form gradient norms against autograd, one sequence at a time.

Cases: head and embeddings; tied and untied; bias; lengths ragged, one token, longer than the width (so that both
ways over the head are taken); vocabulary in one slice and in many; padding row; what is refused.
"""

import copy
from typing import Any

import numpy as np
import pytest
import torch
from token_batches import collate_tokens
from transformers import (
    CohereConfig,
    CohereForCausalLM,
    Gemma2Config,
    Gemma2ForCausalLM,
    Gemma3ForCausalLM,
    Gemma3TextConfig,
    GraniteConfig,
    GraniteForCausalLM,
    PhiConfig,
    PhiForCausalLM,
    PreTrainedModel,
    Qwen2Config,
    Qwen2ForCausalLM,
)

from gvm_tasks.datatypes.samples import TokenSequence
from gvm_trainer.engine.grad_norms.gradients import NormParameters, _run_decoder, default_chunk_elements, score_batch
from gvm_trainer.engine.grad_norms.head_gradients import Head, HeadInputs, score_head
from gvm_trainer.engine.grad_norms.signed_gradients import SignedGradientSum
from gvm_trainer.engine.model.logit_transform import LogitTransform
from gvm_trainer.engine.model.policy_model import TokenLogprobs
from gvm_trainer.losses.batching import TokenBatch, token_tensors

LENGTHS = [(1, 1), (3, 40), (5, 2), (2, 17), (4, 9)]
"""Responses of 11 tokens or fewer and longer ones take different ways over the head (V = 37, d = 16)."""


def qwen(
    *,
    tied: bool,
    vocab: int = 37,
    width: int = 16,
    pad: int | None = None,
    layers: int = 2,
    attention_dropout: float = 0.0,
) -> Qwen2ForCausalLM:
    torch.manual_seed(3)
    config = Qwen2Config(
        vocab_size=vocab,
        hidden_size=width,
        intermediate_size=32,
        num_hidden_layers=layers,
        attention_dropout=attention_dropout,
        num_attention_heads=4,
        num_key_value_heads=2,
        tie_word_embeddings=tied,
        initializer_range=0.3,
        pad_token_id=pad,
    )
    return Qwen2ForCausalLM(config).eval()


def batch_of(vocab: int, lengths: list[tuple[int, int]] = LENGTHS, rows: slice = slice(None)) -> TokenBatch:
    draw = torch.Generator().manual_seed(5)
    ids = [torch.randint(0, vocab, (p + r,), generator=draw).tolist() for p, r in lengths]
    return collate_tokens([(row[:p], row[p:]) for row, (p, _) in zip(ids, lengths, strict=True)][rows])


def policy_of(model: PreTrainedModel) -> TokenLogprobs:
    """Wraps a copy, so that the original model keeps its attention implementation."""
    return TokenLogprobs(copy.deepcopy(model))


def autograd_gradient(model: PreTrainedModel, batch: TokenBatch, row: int, weight: torch.Tensor) -> torch.Tensor:
    ids = batch.input_ids.split(batch.lengths.tolist())[row]
    start = int(batch.lengths[row] - batch.scored_lengths[row])
    log_probs = model(input_ids=ids[None]).logits[0, start - 1 : -1].log_softmax(-1)
    (gradient,) = torch.autograd.grad(log_probs.gather(-1, ids[start:, None]).sum(), weight)
    return gradient


def autograd_sq_norms(model: PreTrainedModel, batch: TokenBatch, weight: torch.Tensor) -> torch.Tensor:
    rows = range(len(batch.lengths))
    return torch.stack([autograd_gradient(model, batch, row, weight).square().sum() for row in rows])


def sq_norms(policy: TokenLogprobs, batch: TokenBatch, parameters: NormParameters) -> torch.Tensor:
    return score_batch(policy, batch, parameters=parameters).sq_norms


@pytest.mark.parametrize("tied", [False, True])
@pytest.mark.parametrize("pad", [None, 7])
def test_embeddings_norms_equal_autograd_per_sequence(tied: bool, pad: int | None) -> None:
    model, batch = qwen(tied=tied, pad=pad), batch_of(37)
    norms = sq_norms(policy_of(model), batch, "embeddings")
    expected = autograd_sq_norms(model, batch, model.get_input_embeddings().weight)
    torch.testing.assert_close(norms, expected, rtol=1e-5, atol=0.0)


@pytest.mark.parametrize("chunk_elements", [1, 2000, 1 << 25])
def test_head_norms_equal_autograd_per_sequence_whatever_the_slice(chunk_elements: int) -> None:
    model, batch = qwen(tied=False), batch_of(37)
    scores = score_batch(policy_of(model), batch, parameters="head", chunk_elements=chunk_elements)
    expected = autograd_sq_norms(model, batch, model.lm_head.weight)
    torch.testing.assert_close(scores.sq_norms, expected, rtol=1e-5, atol=0.0)


@pytest.mark.parametrize("parameters", ["head", "embeddings"])
def test_tokens_outside_the_loss_mask_are_read_but_not_scored(parameters: NormParameters) -> None:
    model, ids = qwen(tied=False), torch.tensor([3, 9, 4, 17, 5, 30, 8])
    weight = model.lm_head.weight if parameters == "head" else model.get_input_embeddings().weight
    masks = np.array([[1, 0, 0, 1, 1], [0, 1, 0, 1, 0]], bool)
    sequences = [TokenSequence(prompt_token_ids=(3, 9), response_token_ids=ids[2:].numpy(), loss_mask=m) for m in masks]
    scores = score_batch(policy_of(model), TokenBatch(**token_tensors(sequences)), parameters=parameters)
    logprobs = model(input_ids=ids[None]).logits[0, 1:-1].log_softmax(-1).gather(-1, ids[2:, None])[:, 0]
    gradients = [torch.autograd.grad(logprobs[mask].sum(), weight, retain_graph=True)[0] for mask in masks]
    torch.testing.assert_close(scores.logprobs, torch.cat([logprobs[mask] for mask in masks]))
    torch.testing.assert_close(scores.sq_norms, torch.stack([g.square().sum() for g in gradients]), rtol=1e-5, atol=0.0)


def test_norms_hold_with_a_large_vocabulary() -> None:
    model, batch = qwen(tied=True, vocab=3001, width=32), batch_of(3001)
    norms = score_batch(policy_of(model), batch, parameters="embeddings", chunk_elements=10_000).sq_norms
    expected = autograd_sq_norms(model, batch, model.lm_head.weight)
    torch.testing.assert_close(norms, expected, rtol=1e-5, atol=0.0)


def test_a_sequence_has_the_same_norm_alone_and_in_a_batch() -> None:
    policy, batch = TokenLogprobs(qwen(tied=True)), batch_of(37)
    together = sq_norms(policy, batch, "embeddings")
    alone = sq_norms(policy, batch_of(37, rows=slice(2, 3)), "embeddings")
    torch.testing.assert_close(alone[0], together[2], rtol=1e-5, atol=0.0)


def test_head_gradient_norm_excludes_the_bias() -> None:
    torch.manual_seed(0)
    config = PhiConfig(vocab_size=37, hidden_size=16, intermediate_size=32, num_hidden_layers=1, num_attention_heads=2)
    model = PhiForCausalLM(config).eval()
    torch.nn.init.normal_(model.lm_head.bias)
    batch = batch_of(37)
    for name, weight in (("head", model.lm_head.weight), ("embeddings", model.model.embed_tokens.weight)):
        norms = sq_norms(policy_of(model), batch, name)
        torch.testing.assert_close(norms, autograd_sq_norms(model, batch, weight), rtol=1e-5, atol=0.0)


def test_bfloat16_norms_are_within_a_few_percent_of_float32() -> None:
    model, batch = qwen(tied=True), batch_of(37)
    expected = autograd_sq_norms(model, batch, model.lm_head.weight).sqrt()
    norms = sq_norms(policy_of(model.bfloat16()), batch, "embeddings")
    assert norms.dtype == torch.float32
    torch.testing.assert_close(norms.sqrt(), expected, rtol=0.05, atol=0.0)


@pytest.mark.parametrize("chunk_elements", [200, 1 << 22])
@pytest.mark.parametrize("length", [6, 20])
def test_confident_tokens_lose_no_precision(length: int, chunk_elements: int) -> None:
    # A trained policy is sure of most tokens: 1 - p is far below what p itself resolves, and D is p - 1 there.
    draw = torch.Generator().manual_seed(2)
    linear = torch.nn.Linear(16, 37, bias=False).requires_grad_(False)
    linear.weight.copy_(torch.nn.functional.normalize(torch.randn(37, 16, generator=draw), dim=1))
    targets = torch.randint(0, 37, (length,), generator=draw)
    inputs = HeadInputs(hidden=30.0 * linear.weight[targets], targets=targets, lengths=[length])
    H, W = inputs.hidden.double(), linear.weight.double()
    log_probs = (H @ W.T).log_softmax(-1)
    D = log_probs.exp() - torch.nn.functional.one_hot(targets, 37)
    assert log_probs.gather(1, targets[:, None]).min() > -0.01, "every token is sure"
    scores = score_head(inputs, Head(linear, LogitTransform()), chunk_elements=chunk_elements)
    torch.testing.assert_close(scores.sq_norms.double(), (D.T @ H).square().sum()[None], rtol=1e-5, atol=0.0)


@pytest.mark.parametrize("parameters", ["head", "embeddings"])
def test_norm_computation_leaves_no_gradients_and_fires_no_parameter_hooks(parameters: str) -> None:
    model, batch = qwen(tied=True), batch_of(37)
    fired: list[str] = []
    for name, parameter in model.named_parameters():
        parameter.register_hook(lambda _grad, name=name: fired.append(name))
        parameter.register_post_accumulate_grad_hook(lambda _p, name=name: fired.append(name))
    sq_norms(policy_of(model), batch, parameters)
    assert fired == []
    assert all(parameter.grad is None for parameter in model.parameters())
    assert not model.get_input_embeddings()._forward_hooks
    assert not model.base_model._forward_hooks


def bytes_kept(policy: TokenLogprobs, batch: TokenBatch) -> tuple[int, torch.Tensor]:
    """What the scoring pass keeps for its backward pass beside parameters, and the norms."""
    parameters = {parameter.untyped_storage().data_ptr() for parameter in policy.parameters()}
    kept: dict[int, int] = {}

    def keep(tensor: torch.Tensor) -> torch.Tensor:
        storage = tensor.untyped_storage()
        if storage.data_ptr() not in parameters:
            kept[storage.data_ptr()] = storage.nbytes()
        return tensor

    with torch.autograd.graph.saved_tensors_hooks(keep, lambda tensor: tensor):
        hidden, _ = _run_decoder(policy, batch, needs_embeddings=True)
        total = sum(kept.values())  # while the graph, and with it the storages, are alive
    assert hidden.requires_grad
    return total, sq_norms(policy, batch, "embeddings")


def test_with_gradient_checkpointing_scoring_keeps_the_layers_inputs_and_dropout_stays_off() -> None:
    batch = batch_of(37, [(5, 60)] * 4)
    model = qwen(tied=True, attention_dropout=0.5, layers=6)
    policy = TokenLogprobs(model)
    plain, expected = bytes_kept(policy, batch)
    model.gradient_checkpointing_enable({"use_reentrant": False})
    checkpointed, norms = bytes_kept(policy, batch)
    assert checkpointed < plain / 6
    torch.testing.assert_close(norms, expected)
    assert not any(module.training for module in model.modules())


def test_a_batch_without_responses_has_norm_zero() -> None:
    policy, empty = TokenLogprobs(qwen(tied=True)), collate_tokens([])
    for parameters in ("head", "embeddings"):
        assert sq_norms(policy, empty, parameters).tolist() == [0.0]


@pytest.mark.parametrize("parameters", ["head", "embeddings"])
def test_logprobs_come_with_the_norms(parameters: str) -> None:
    policy, batch = TokenLogprobs(qwen(tied=True)), batch_of(37)
    scores, expected = score_batch(policy, batch, parameters=parameters), policy(batch)
    torch.testing.assert_close(scores.logprobs, expected.logprobs.detach())
    assert not scores.logprobs.requires_grad


@pytest.mark.parametrize("parameters", ["head", "embeddings"])
@pytest.mark.parametrize("chunk_elements", [2000, 1 << 25])
def test_signed_sums_over_micro_batches_equal_autograd(parameters: str, chunk_elements: int) -> None:
    model, batch = qwen(tied=False), batch_of(37)
    coefficients = torch.randn(5, 2, generator=torch.Generator().manual_seed(1))
    signed = SignedGradientSum(num_columns=2, shape=(37, 16), device="cpu")
    for rows in (slice(0, 2), slice(2, 5)):
        score_batch(
            policy_of(model),
            batch_of(37, rows=rows),
            parameters=parameters,
            signed_sum=signed,
            coefficients=coefficients[rows],
            chunk_elements=chunk_elements,
        )
    gradients = torch.stack([autograd_gradient(model, batch, b, model.lm_head.weight) for b in range(5)])
    expected = torch.einsum("bk,bvd->kvd", coefficients, -gradients)
    torch.testing.assert_close(signed.sums, expected, rtol=1e-4, atol=1e-4)
    torch.testing.assert_close(signed.sq_norms(), expected.square().sum((1, 2)), rtol=1e-5, atol=0.0)


def test_the_head_is_whole_only_inside_the_given_context() -> None:
    policy, batch = TokenLogprobs(qwen(tied=False)), batch_of(37)
    asked: list[list[torch.Tensor]] = []

    class SampledBatch:
        def __init__(self, parameters: list[torch.Tensor]) -> None:
            asked.append(list(parameters))

        def __enter__(self) -> None: ...

        def __exit__(self, *_: object) -> None: ...

    score_batch(policy, batch, parameters="head", gathered=SampledBatch)
    assert [[p is policy.head.weight for p in parameters] for parameters in asked] == [[True]]


SIZES: dict[str, Any] = {
    "vocab_size": 37,
    "hidden_size": 16,
    "intermediate_size": 32,
    "num_hidden_layers": 1,
    "num_attention_heads": 2,
    "num_key_value_heads": 1,
    "initializer_range": 0.3,
    "pad_token_id": 0,
    "eos_token_id": 1,
    "bos_token_id": 2,
}


@pytest.mark.parametrize("chunk_elements", [200, 1 << 22])
def test_norms_hold_for_heads_that_bound_their_logits(chunk_elements: int) -> None:
    config = Gemma2Config(**SIZES, head_dim=8, final_logit_softcapping=1.5, attn_implementation="eager")
    model, batch = Gemma2ForCausalLM(config).eval(), batch_of(37)
    scores = score_batch(policy_of(model), batch, parameters="head", chunk_elements=chunk_elements)
    torch.testing.assert_close(
        scores.sq_norms, autograd_sq_norms(model, batch, untied_head(model)), rtol=1e-5, atol=0.0
    )


def test_norms_hold_for_models_that_scale_their_logits() -> None:
    for model in (
        GraniteForCausalLM(GraniteConfig(**SIZES, logits_scaling=4.0, tie_word_embeddings=True)),
        CohereForCausalLM(CohereConfig(**SIZES, logit_scale=0.25)),
    ):
        batch, weight = batch_of(37), model.get_input_embeddings().weight
        assert weight is model.lm_head.weight
        norms = sq_norms(policy_of(model.eval()), batch, "embeddings")
        torch.testing.assert_close(norms, autograd_sq_norms(model, batch, weight), rtol=1e-5, atol=0.0)


def test_norms_hold_for_models_that_scale_their_embeddings() -> None:
    for model in (
        Gemma2ForCausalLM(Gemma2Config(**SIZES, head_dim=8, final_logit_softcapping=1.5, attn_implementation="eager")),
        Gemma3ForCausalLM(Gemma3TextConfig(**SIZES, head_dim=8)),
    ):
        batch, embedding = batch_of(37), model.get_input_embeddings()
        assert embedding.embed_scale == 4
        norms = sq_norms(policy_of(model.eval()), batch, "embeddings")
        torch.testing.assert_close(norms, autograd_sq_norms(model, batch, embedding.weight), rtol=1e-5, atol=0.0)


def test_custom_embedding_layer_supports_only_head_norms() -> None:
    class NormedEmbedding(torch.nn.Embedding):
        def forward(self, ids: torch.Tensor) -> torch.Tensor:
            return torch.nn.functional.normalize(super().forward(ids), dim=-1)

    model, batch = qwen(tied=False), batch_of(37)
    model.set_input_embeddings(NormedEmbedding(37, 16))
    with pytest.raises(ValueError, match=r"gradNorm\.parameters: Qwen2ForCausalLM uses Normed.* set it to head"):
        sq_norms(policy_of(model), batch, "embeddings")
    norms = sq_norms(policy_of(model), batch, "head")
    torch.testing.assert_close(norms, autograd_sq_norms(model, batch, untied_head(model)), rtol=1e-5, atol=0.0)


def untied_head(model: PreTrainedModel) -> torch.Tensor:
    """A head of its own, with the same values, for autograd to tell it from the embeddings."""
    model.lm_head.weight = torch.nn.Parameter(model.lm_head.weight.detach().clone())
    return model.lm_head.weight


def test_a_gpu_is_given_chunks_of_hundreds_of_tokens() -> None:
    assert default_chunk_elements(torch.device("cpu")) // 151_936 == 27
    assert default_chunk_elements(torch.device("cuda")) // 151_936 == 883


def test_a_signed_sum_needs_its_coefficients() -> None:
    policy, batch = TokenLogprobs(qwen(tied=False)), batch_of(37)
    signed = SignedGradientSum(num_columns=2, shape=(37, 16), device="cpu")
    with pytest.raises(ValueError, match="go together"):
        score_batch(policy, batch, parameters="head", signed_sum=signed)
    with pytest.raises(ValueError, match=r"give \(\d, 2\)"):
        score_batch(policy, batch, parameters="head", signed_sum=signed, coefficients=torch.ones(5, 3))
