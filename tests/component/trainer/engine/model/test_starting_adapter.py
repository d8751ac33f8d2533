"""An adapter that PEFT wrote gives the same policy whether it is merged or trained further."""

import json
from pathlib import Path

import pytest
import torch
from current_models import write_adapter, write_model
from transformers import AutoModelForCausalLM, GPT2Config

from gvm_api.spec import LoraSpec, ModelSpec
from gvm_host.model_source import locate
from gvm_trainer.engine.model.adapter import add_adapter, weights
from gvm_trainer.engine.model.pretrained import load_pretrained
from gvm_trainer.engine.model.starting_adapter import StartingAdapter, check_adapter

POLICY = str(Path(__file__).parents[5] / "examples/arithmetic/policy")
IDS = torch.tensor([[3, 4, 5, 6, 7]])


def load(folder):
    return load_pretrained(ModelSpec(path=str(folder)), str(folder), dtype=torch.float32)


@pytest.fixture(scope="module")
def models(tmp_path_factory: pytest.TempPathFactory) -> dict[str, Path | str]:
    root = tmp_path_factory.mktemp("models")
    gpt2 = GPT2Config(vocab_size=32, n_embd=16, n_layer=1, n_head=2, bos_token_id=0, eos_token_id=0)
    AutoModelForCausalLM.from_config(gpt2).save_pretrained(root / "gpt2")
    both = {kind: write_model(root / kind, kind) for kind in ("qwen3_5", "gemma3")}
    return {"qwen2": POLICY, "gpt2": root / "gpt2", **both}


@pytest.mark.parametrize("lora", [None, LoraSpec()], ids=["merged", "trained"])
@pytest.mark.parametrize(
    ("kind", "config"),
    [
        ("qwen2", {"use_rslora": True, "target_modules": ["q_proj", "v_proj"]}),
        ("gpt2", {"fan_in_fan_out": True}),
        ("qwen3_5", {}),  # an adapter of the language part alone
        ("gemma3", {}),  # it has matrices in the vision encoder too
    ],
)
def test_the_policy_starts_as_peft_s_model(tmp_path: Path, models, kind, config, lora) -> None:
    adapted = write_adapter(tmp_path, AutoModelForCausalLM.from_pretrained(models[kind], dtype=torch.float32), **config)
    model = load(locate(ModelSpec(path=str(tmp_path))).weights)
    before = model(IDS).logits

    check_adapter(str(tmp_path))
    adapter = StartingAdapter.read(str(tmp_path), model)
    adapter.merge_into(model) if lora is None else adapter.add_to(model, lora)

    torch.testing.assert_close(model(IDS).logits, adapted(IDS).logits, atol=1e-4, rtol=1e-4)
    assert (model(IDS).logits - before).abs().max() > 1e-2


@pytest.mark.parametrize("kind", ["qwen3_5", "gemma3"])
def test_only_the_language_part_is_trained_or_adapted(models, kind) -> None:
    model = load(models[kind])
    trained = {name for name, each in model.named_parameters() if each.requires_grad}
    assert trained == {name for name, _ in model.named_parameters() if "language_model" in name}
    assert len(trained) < len(list(model.parameters()))

    add_adapter(model, LoraSpec())

    assert all("language_model" in each.name for each in weights(model, trained_only=True))


@pytest.mark.parametrize(
    ("config", "lora", "says"),
    [
        ({"modules_to_save": ["norm"]}, {}, r"the adapter has \S*norm\.weight, which is not a low-rank matrix"),
        ({}, {"rank": 8}, r"lora\.rank: is 8, but the adapter in model\.path has 4; remove"),
        ({}, {"alpha": 8}, r"lora\.alpha: is 8, but the adapter in model\.path has 12; remove"),
        ({}, {"target_modules": ("q_proj",)}, r"lora\.targetModules: is \['q_proj'\], but"),
    ],
)
def test_incompatible_starting_adapter_is_refused(tmp_path: Path, config, lora, says) -> None:
    write_adapter(tmp_path, load(POLICY), **config)
    model = load(POLICY)
    with pytest.raises(ValueError, match=says):
        StartingAdapter.read(str(tmp_path), model).add_to(model, LoraSpec(**lora))


def test_an_adapter_whose_model_has_moved_says_where_to_name_it(tmp_path: Path) -> None:
    config = {"peft_type": "LORA", "r": 4, "lora_alpha": 8, "base_model_name_or_path": "/gone/model"}
    (tmp_path / "adapter_config.json").write_text(json.dumps(config))
    with pytest.raises(ValueError, match="for '/gone/model', which is not a model; set base_model_name_or_path"):
        locate(ModelSpec(path=str(tmp_path)))
