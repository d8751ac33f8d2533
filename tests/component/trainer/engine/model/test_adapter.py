"""An adapter in a small model: what it computes, what it leaves alone, and how it is read, merged and written.

| case | what must hold |
|---|---|
| new | the model computes what it did, and only the adapter's matrices want gradients |
| trained | merged weights bear the plain model's names and compute the same |
| switched off | the policy before training, to the bit, and trainable again after |
| bfloat16 | what is less than half a step of the weights survives the merge on average |
| written | PEFT's folder loads on the plain model and computes the same |
| experts | stay as they are, under their own names |
| a name that is no linear layer's | one line with the names that there are |
"""

from pathlib import Path

import pytest
import torch
from peft import PeftModel
from torch import Tensor
from transformers import (
    GPT2Config,
    GPT2LMHeadModel,
    PreTrainedModel,
    Qwen2Config,
    Qwen2ForCausalLM,
    Qwen3MoeConfig,
    Qwen3MoeForCausalLM,
)

from gvm_api.spec import LoraSpec, ModelSpec
from gvm_trainer.engine.model.adapter import (
    add_adapter,
    rounded,
    weights,
    without_adapter,
    write_adapter,
)
from gvm_vllm import merged_adapter as server_side

IDS = torch.arange(3, 15)[None]


def model(dtype: torch.dtype = torch.float32) -> PreTrainedModel:
    torch.manual_seed(0)
    config = Qwen2Config(
        vocab_size=18,
        hidden_size=32,
        intermediate_size=64,
        num_hidden_layers=2,
        num_attention_heads=4,
        num_key_value_heads=2,
        tie_word_embeddings=True,
    )
    made: PreTrainedModel = Qwen2ForCausalLM(config)  # type: ignore[no-untyped-call]  # transformers
    for parameter in made.parameters():
        parameter.data = parameter.data.to(dtype)
    made.train(False)
    return made


def adapted(spec: LoraSpec, *, size: float = 0.1, dtype: torch.dtype = torch.float32) -> PreTrainedModel:
    """The same model with an adapter that was trained."""
    policy = model(dtype)
    add_adapter(policy, spec)
    with torch.no_grad():
        for name, parameter in policy.named_parameters():
            if ".lora_B." in name:
                parameter.normal_(0.0, size)
    return policy


def logits(policy: torch.nn.Module) -> Tensor:
    with torch.no_grad():
        return policy(input_ids=IDS).logits  # type: ignore[no-any-return]  # transformers


def read(exported: object) -> dict[str, Tensor]:
    return {weight.name: weight.read().clone() for weight in exported}  # type: ignore[attr-defined]  # of Weight


def test_new_adapter_keeps_the_logits_and_is_the_only_trainable_part() -> None:
    policy = model()
    add_adapter(policy, LoraSpec(target_modules=("q_proj", "v_proj")))
    assert torch.equal(logits(policy), logits(model()))
    trained = {name for name, parameter in policy.named_parameters() if parameter.requires_grad}
    assert len(trained) == 2 * 2 * 2
    assert all(".lora_" in name for name in trained)


def test_merged_weights_keep_base_names_and_match_the_adapter_output() -> None:
    policy, plain = adapted(LoraSpec(rank=4, alpha=6)), model()
    merged = read(weights(policy))
    assert merged.keys() == dict(plain.named_parameters()).keys()
    plain.load_state_dict(merged, strict=False)
    assert (logits(policy) - logits(model())).abs().max() > 0.01
    torch.testing.assert_close(logits(plain), logits(policy), rtol=0.0, atol=1e-5)


def test_servers_merge_the_matrices_that_are_sent_as_the_learner_does() -> None:
    for dtype in (torch.float32, torch.bfloat16):
        policy, plain = adapted(LoraSpec(rank=4, alpha=6), dtype=dtype), model(dtype)
        sent = read(weights(policy, trained_only=True))
        assert server_side.is_adapter(sent)
        assert sum(tensor.numel() for tensor in sent.values()) < 0.5 * plain.num_parameters()
        base = ((name, parameter.detach()) for name, parameter in plain.named_parameters())
        merged = dict(server_side.merged(base, sent.items(), dtype=dtype, device=torch.device("cpu")))
        for name, tensor in read(weights(policy)).items():
            assert torch.equal(merged[name], tensor), name


def test_gpt_2_stores_transposed_weights() -> None:
    torch.manual_seed(0)
    config = GPT2Config(vocab_size=18, n_embd=32, n_layer=1, n_head=4, bos_token_id=0, eos_token_id=1)
    policy: PreTrainedModel = GPT2LMHeadModel(config).eval()
    plain: PreTrainedModel = GPT2LMHeadModel(config).eval()
    plain.load_state_dict(policy.state_dict())
    before = logits(plain)
    add_adapter(policy, LoraSpec(target_modules=("c_attn", "c_proj")))
    with torch.no_grad():
        for name, parameter in policy.named_parameters():
            if ".lora_B." in name:
                parameter.normal_(0.0, 0.1)
    base = ((name, parameter.detach()) for name, parameter in plain.named_parameters())
    sent = read(weights(policy, trained_only=True))
    merged = dict(server_side.merged(base, sent.items(), dtype=torch.float32, device=torch.device("cpu")))
    assert all(torch.equal(merged[name], tensor) for name, tensor in read(weights(policy)).items())
    plain.load_state_dict(merged, strict=False)
    assert (logits(policy) - before).abs().max() > 0.01
    torch.testing.assert_close(logits(plain), logits(policy), rtol=0.0, atol=1e-5)


def test_experts_stay_as_they_are() -> None:
    sizes = {"hidden_size": 32, "moe_intermediate_size": 16, "num_attention_heads": 2, "num_key_value_heads": 1}
    config = Qwen3MoeConfig(vocab_size=18, num_hidden_layers=1, num_experts=4, num_experts_per_tok=2, **sizes)
    policy: PreTrainedModel = Qwen3MoeForCausalLM(config)
    names = dict(policy.named_parameters()).keys()
    add_adapter(policy, LoraSpec())
    assert read(weights(policy)).keys() == names
    changed = {name.removeprefix("model.layers.0.self_attn.") for name in read(weights(policy, trained_only=True))}
    assert changed == {f"{layer}_proj.lora_{matrix}" for layer in "qkvo" for matrix in "AB"}


def test_an_adapter_of_another_model_is_refused() -> None:
    sent = read(weights(adapted(LoraSpec()), trained_only=True))
    base = [("model.layers.0.mlp.up_proj.weight", torch.zeros(64, 32))]
    with pytest.raises(ValueError, match=r"no weight for model\.layers\.0\.mlp\.down_proj\.lora_A; the server"):
        list(server_side.merged(base, sent.items(), dtype=torch.float32, device=torch.device("cpu")))


def test_a_policy_without_adapter_sends_all_weights() -> None:
    assert read(weights(model(), trained_only=True)).keys() == dict(model().named_parameters()).keys()
    assert not server_side.is_adapter(dict(model().named_parameters()))


def test_disabling_the_adapter_gives_the_base_model_and_is_reversible() -> None:
    policy = adapted(LoraSpec()).train()
    trained, now = {n for n, p in policy.named_parameters() if p.requires_grad}, logits(policy)
    reference = without_adapter(policy)(IDS).logits
    assert torch.equal(reference, logits(model()))
    assert torch.equal(logits(policy), now)
    assert {n for n, p in policy.named_parameters() if p.requires_grad} == trained
    assert policy.training


def test_stochastic_rounding_preserves_tiny_changes_on_average_in_bfloat16() -> None:
    base = torch.full((400, 400), 0.02).bfloat16().float()
    step = 2.0**-13  # between neighbours of 0.02
    change = 0.1 * step
    assert torch.equal((base + change).bfloat16().float(), base), "to the nearest, it is lost"
    kept = (rounded(base + change, torch.bfloat16, seed=1).float() - base).mean()
    assert float(kept) == pytest.approx(change, rel=0.05)
    kept = (rounded(-base - change, torch.bfloat16, seed=1).float() + base).mean()
    assert float(kept) == pytest.approx(-change, rel=0.05)
    assert torch.equal(rounded(base, torch.bfloat16, seed=1).float(), base), "what needs no rounding stays"


def test_the_folder_of_the_adapter_loads_on_the_plain_model(tmp_path: Path) -> None:
    policy = adapted(LoraSpec(rank=4, alpha=6, target_modules=("o_proj", "down_proj")))
    write_adapter(policy, tmp_path, ModelSpec(path="org/base", revision="v1"))
    loaded = PeftModel.from_pretrained(model(), tmp_path)
    assert loaded.peft_config["default"].base_model_name_or_path == "org/base"
    torch.testing.assert_close(logits(loaded), logits(policy))


@pytest.mark.parametrize("name", ["attention", "lm_head", "embed_tokens"])
def test_unknown_target_module_lists_valid_names(name: str) -> None:
    with pytest.raises(ValueError, match=rf"targetModules: '{name}' does not match .*use some of down_proj, gate"):
        add_adapter(model(), LoraSpec(target_modules=("q_proj", name)))


def test_a_server_merges_into_files_that_leave_out_the_name_of_the_decoder():
    adapter = {f"transformer.h.0.mlp.c_fc.lora_{matrix}": torch.ones(2, 2) for matrix in "AB"}
    base = [("h.0.mlp.c_fc.weight", torch.ones(2, 2))]
    ((_, weight),) = server_side.merged(base, adapter.items(), dtype=torch.float32, device=torch.device("cpu"))
    assert (weight == 3).all()
    assert (base[0][1] == 1).all()
