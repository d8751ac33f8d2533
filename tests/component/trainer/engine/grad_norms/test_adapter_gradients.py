"""Gradient norms and signed sums over an adapter, against autograd for one sequence at a time.

Cases: one row and padded sequences; transposed layers; lengths in several groups; gradient checkpointing; bfloat16;
nothing left behind; a layer that gets only some tokens.
"""

import copy

import pytest
import torch
from token_batches import collate_tokens
from torch import Tensor
from transformers import AutoModelForCausalLM, GPT2Config, OPTConfig, PretrainedConfig, PreTrainedModel, Qwen2Config

from gvm_api.spec import LoraSpec
from gvm_trainer.engine.grad_norms.adapter_gradients import AdapterGradients
from gvm_trainer.engine.grad_norms.gradients import score_batch
from gvm_trainer.engine.grad_norms.signed_gradients import SignedGradientSum
from gvm_trainer.engine.model.adapter import adapter_layers, adapter_parameters, add_adapter
from gvm_trainer.engine.model.policy_model import TokenLogprobs
from gvm_trainer.losses.batching import TokenBatch

LENGTHS = [(1, 1), (3, 40), (5, 2), (2, 17), (4, 9), (3, 30), (2, 2)]
SIZES = {"vocab_size": 37, "hidden_size": 16, "num_hidden_layers": 2, "num_attention_heads": 4}
CONFIGS = {
    "qwen2": Qwen2Config(**SIZES, intermediate_size=32, num_key_value_heads=2, initializer_range=0.3),
    "gpt2": GPT2Config(**SIZES, bos_token_id=0, eos_token_id=1, initializer_range=0.3),
    # It flattens the tokens for its MLP, and its layers apply dropout themselves.
    "opt": OPTConfig(**SIZES, ffn_dim=32, word_embed_proj_dim=16, init_std=0.3),
}


def trained(config: PretrainedConfig) -> PreTrainedModel:
    torch.manual_seed(0)
    model: PreTrainedModel = AutoModelForCausalLM.from_config(copy.deepcopy(config))
    add_adapter(model, LoraSpec(rank=3, alpha=5))
    for matrix in adapter_parameters(model):
        torch.nn.init.normal_(matrix, std=0.1)
    return model.eval()


def batch() -> TokenBatch:
    draw = torch.Generator().manual_seed(5)
    rows = [torch.randint(2, 37, (p + r,), generator=draw).tolist() for p, r in LENGTHS]
    return collate_tokens([(row[:p], row[p:]) for row, (p, _) in zip(rows, LENGTHS, strict=True)])


def autograd_gradients(model: PreTrainedModel, tokens: TokenBatch) -> Tensor:
    rows = []
    for ids, start in zip(
        tokens.input_ids.split(tokens.lengths.tolist()), tokens.lengths - tokens.scored_lengths, strict=True
    ):
        log_probs = model(input_ids=ids[None]).logits[0, start - 1 : -1].log_softmax(-1)
        gradients = torch.autograd.grad(log_probs.gather(-1, ids[start:, None]).sum(), adapter_parameters(model))
        rows.append(torch.cat([gradient.flatten() for gradient in gradients]))
    return torch.stack(rows)


@pytest.mark.parametrize("is_checkpointed", [False, True])
@pytest.mark.parametrize("is_padded", [False, True])
@pytest.mark.parametrize("name", CONFIGS)
def test_norms_and_signed_sums_equal_autograds(
    monkeypatch: pytest.MonkeyPatch, name: str, is_padded: bool, is_checkpointed: bool
) -> None:
    model, tokens = trained(CONFIGS[name]), batch()
    expected = autograd_gradients(model, tokens)
    if is_padded:
        monkeypatch.setattr("gvm_trainer.engine.model.policy_model.use_packed_attention", lambda _: False)
    if is_checkpointed:
        model.gradient_checkpointing_enable({"use_reentrant": False})
    signed = SignedGradientSum(num_columns=2, shape=expected.shape[1:], device="cpu")
    coefficients = torch.randn(len(LENGTHS), 2)

    scores = score_batch(
        TokenLogprobs(model),
        tokens,
        parameters="adapter",
        signed_sum=signed,
        coefficients=coefficients,
        chunk_elements=150,
    )

    torch.testing.assert_close(scores.sq_norms, expected.square().sum(dim=1), rtol=1e-4, atol=0.0)
    torch.testing.assert_close(signed.sq_norms(), (coefficients.T @ expected).square().sum(dim=1), rtol=1e-4, atol=0.0)
    assert all(parameter.grad is None for parameter in model.parameters())
    assert not any(layer._forward_hooks for layer in adapter_layers(model))


def test_bfloat16_norms_are_within_a_few_percent_of_float32() -> None:
    model, tokens = trained(CONFIGS["qwen2"]), batch()
    expected = autograd_gradients(model, tokens).norm(dim=1)
    sq_norms = score_batch(TokenLogprobs(model.bfloat16()), tokens, parameters="adapter").sq_norms
    torch.testing.assert_close(sq_norms.sqrt(), expected, rtol=0.05, atol=0.0)


def test_a_batch_without_responses_has_norm_zero() -> None:
    policy = TokenLogprobs(trained(CONFIGS["qwen2"]))
    assert score_batch(policy, collate_tokens([]), parameters="adapter").sq_norms.tolist() == [0.0]


def test_a_layer_that_gets_only_some_tokens_is_refused() -> None:
    expert = torch.nn.Linear(4, 2, bias=False)
    with (
        AdapterGradients([expert], batch(), is_padded=False, chunk_elements=100).watching(),
        pytest.raises(ValueError, match="does not get all tokens in their order; set it to embeddings or head"),
    ):
        expert(torch.zeros(3, 4))
