"""The check for missing weights in `gvm validate`."""

import pytest
from current_models import write_adapter
from safetensors.torch import load_file, save_file
from transformers import AutoConfig, AutoModelForCausalLM

from gvm_api.errors import SpecError, SpecProblem
from gvm_api.spec import JobSpec
from gvm_checks.dry_run.findings import Note, Request
from gvm_checks.dry_run.weights import is_known_complete, try_weights


def saved(folder, model_type, **settings):
    sizes = {"hidden_size": 8, "intermediate_size": 8, "num_attention_heads": 2, "num_key_value_heads": 2}
    config = AutoConfig.for_model(model_type, vocab_size=8, num_hidden_layers=2, **sizes, **settings)
    AutoModelForCausalLM.from_config(config).save_pretrained(folder)
    return {name: weight.clone() for name, weight in load_file(folder / "model.safetensors").items()}


def save_without(folder, weights, removed):
    save_file({name: weights[name] for name in weights if name != removed}, folder / "model.safetensors")


def findings_for(folder):
    spec, findings = JobSpec.model_validate({"model": {"path": str(folder)}, "dataset": {"path": "a.jsonl"}}), []
    try_weights(Request(spec=spec, runs_here=False, has_code=True, calls_services=False), findings.append)
    return [(type(each), each.field) for each in findings if not isinstance(each, Note)]


@pytest.mark.parametrize("is_tied", [False, True])
@pytest.mark.parametrize("model_type", ["llama", "mistral", "qwen2", "qwen3"])
def test_headers_must_name_every_weight_that_transformers_saves(tmp_path, model_type, is_tied):
    weights = saved(tmp_path, model_type, tie_word_embeddings=is_tied)
    assert is_known_complete(tmp_path)
    for name in weights:
        save_without(tmp_path, weights, name)
        assert not is_known_complete(tmp_path), name


def test_another_type_of_model_is_loaded_also_as_the_base_of_an_adapter(tmp_path):
    weights = saved(base := tmp_path / "base", "gpt2")
    write_adapter(tmp_path, AutoModelForCausalLM.from_pretrained(base), fan_in_fan_out=True)
    assert findings_for(base) == findings_for(tmp_path) == []
    save_without(base, weights, "transformer.ln_f.weight")
    assert findings_for(base) == findings_for(tmp_path) == [(SpecError, "spec.model.path")]


def test_a_truncated_file_gets_a_warning(tmp_path):
    saved(tmp_path, "llama")
    file = tmp_path / "model.safetensors"
    file.write_bytes(file.read_bytes()[:-100])
    assert findings_for(tmp_path) == [(SpecProblem, "spec.model.path")]
