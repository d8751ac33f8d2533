"""An exported model generates with the settings of its evaluation."""

import json
import shutil
from pathlib import Path

import pytest
from transformers import AutoModelForCausalLM, AutoTokenizer, GenerationConfig

from gvm_api.spec import JobSpec
from gvm_cli.export.serving import adapt_for_serving

POLICY = Path(__file__).parents[3] / "examples/arithmetic/policy"


@pytest.fixture
def folder(tmp_path):
    """A model whose defaults have a penalty, and lack the tokenizer's end token."""
    shutil.copytree(POLICY, tmp_path, dirs_exist_ok=True)
    defaults = {"repetition_penalty": 5.0, "do_sample": True, "temperature": 3.0, "top_k": 20, "pad_token_id": 0}
    (tmp_path / "generation_config.json").write_text(json.dumps(defaults))
    return tmp_path


def job(**sampling):
    evaluation = {"datasets": [{"name": "test", "path": "t", **sampling}]}
    spec = {"model": {"path": "m"}, "dataset": {"path": "d"}, "rollout": {"stopTokenIds": [2]}}
    return JobSpec.model_validate(spec | {"evaluation": evaluation})


def response(folder, **settings):
    inputs = AutoTokenizer.from_pretrained(folder).apply_chat_template(
        [{"role": "user", "content": "111+111="}], add_generation_prompt=True, return_tensors="pt"
    )
    return AutoModelForCausalLM.from_pretrained(folder).generate(**inputs, max_new_tokens=80, **settings).tolist()


def test_inherited_penalties_are_dropped(folder):
    evaluated = response(POLICY, do_sample=False)
    assert response(folder, do_sample=False, eos_token_id=1) != evaluated
    adapt_for_serving(folder, job())
    assert response(folder) == evaluated


def test_sampling_settings_and_stop_tokens_become_the_defaults(folder):
    adapt_for_serving(folder, job(temperature=0.6, topP=0.95))
    defaults = GenerationConfig.from_pretrained(folder)
    defaults.validate(strict=True)
    assert (defaults.do_sample, defaults.temperature, defaults.top_p, defaults.top_k) == (True, 0.6, 0.95, 0)
    assert defaults.eos_token_id == [1, 2]


def test_an_evaluations_top_k_becomes_the_default(folder):
    assert "with top_k 20" in " ".join(adapt_for_serving(folder, job(temperature=0.6, topK=20)))
    assert GenerationConfig.from_pretrained(folder).top_k == 20


def test_an_adapter_cannot_have_defaults_so_they_are_named(tmp_path):
    (tmp_path / "adapter_config.json").write_text("{}")
    assert "without top_k or penalties. Set these in each request" in " ".join(adapt_for_serving(tmp_path, job()))


def test_prompt_settings_that_the_model_cannot_store_are_reported(folder):
    model = {"path": "m", "chatTemplateKwargs": {"enable_thinking": False}}
    spec = JobSpec.model_validate({"model": model, "dataset": {"path": "d", "systemPrompt": "Be brief."}})
    assert adapt_for_serving(folder, spec)[-1] == "Use the job's systemPrompt and chatTemplateKwargs in each request."
