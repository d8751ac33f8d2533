"""The comparison of the learner's log-probabilities with the model's own, with faults put in on purpose."""

import pytest
import torch
from transformers import AutoConfig, AutoModelForCausalLM

from gvm_api.spec import LoraSpec
from gvm_trainer.engine.model.adapter import add_adapter
from gvm_trainer.engine.model.logits_check import check_logits
from gvm_trainer.engine.model.policy_model import TokenLogprobs

SIZES = {"hidden_size": 32, "intermediate_size": 32, "num_hidden_layers": 1, "num_attention_heads": 2}
SIZES |= {"num_key_value_heads": 2, "head_dim": 16, "vocab_size": 64, "pad_token_id": 0, "eos_token_id": 2}
INKLING = {"n_routed_experts": 2, "num_experts_per_tok": 1, "moe_intermediate_size": 16, "swa_head_dim": 16}
INKLING |= {"swa_num_attention_heads": 2, "swa_num_key_value_heads": 2}
TYPES = [torch.float32, torch.bfloat16]
CHANGES = {
    "scale": lambda logits: logits / 24,
    "small scale": lambda logits: logits * 1.2,
    "cap": lambda logits: 2 * torch.tanh(logits / 2),
}


def model_of(kind, dtype, *, head_std=0.5, **settings):
    torch.manual_seed(0)
    model = AutoModelForCausalLM.from_config(AutoConfig.for_model(kind, **SIZES | settings), dtype=dtype).eval()
    model.get_output_embeddings().weight.data.normal_(std=head_std)
    return model


def check(model):
    return check_logits(TokenLogprobs(model, temperature=0.7), torch.device("cpu"), model.dtype)


@pytest.mark.parametrize("dtype", TYPES)
@pytest.mark.parametrize("head_std", [0.001, 0.5, 200.0])
@pytest.mark.parametrize(
    ("kind", "settings"),
    [
        ("llama", {}),
        ("granite", {"logits_scaling": 10.0}),
        ("cohere", {"logit_scale": 0.3}),
        ("gemma2", {"final_logit_softcapping": 30.0}),
        ("inkling_text", INKLING),
        ("mamba", {}),
    ],
)
def test_known_scales_and_caps_pass_with_logits_of_any_size(kind, settings, head_std, dtype):
    assert check(model_of(kind, dtype, head_std=head_std, **settings)) == []


@pytest.mark.parametrize("dtype", TYPES)
@pytest.mark.parametrize("has_adapter", [False, True])
@pytest.mark.parametrize("change", CHANGES)
def test_an_unknown_scale_or_cap_is_an_error(change, has_adapter, dtype):
    model = model_of("llama", dtype)
    if has_adapter:
        add_adapter(model, LoraSpec(rank=2))
    assert check(model) == []
    model.register_forward_hook(lambda _, __, output: type(output)(logits=CHANGES[change](output.logits)))
    with pytest.raises(ValueError, match=r"^spec\.model\.path: .* LlamaForCausalLM by .* scales or caps its logits"):
        check(model)


def test_a_scale_that_only_transformers_ignores_is_a_warning():
    (warning,) = check(model_of("llama", torch.float32, logit_scale=0.5))
    assert "transformers ignores the scale or cap" in str(warning)


def test_a_forward_that_cannot_be_called_so_is_a_warning():
    model = model_of("llama", torch.float32)
    model.forward = lambda: None
    (warning,) = check(model)
    assert "cannot compare its log-probabilities with those of LlamaForCausalLM" in str(warning)
