"""The verdict on a model, which init, validate, doctor and the learner share."""

import pytest
from tools.architectures.table import PAGE, with_table

from gvm_api.spec import JobSpec, ModelSpec
from gvm_host.model_verdict import verdict_on, verdicts


def verdict(kind, config=None, **sections):
    model = {"path": "org/name"} | sections.pop("model", {})
    job = JobSpec.model_validate({"model": model, "dataset": {"path": "d"}, **sections})
    return verdict_on(job.model, {"model_type": kind, **(config or {})}, job)


@pytest.mark.parametrize("model", [{}, {"lora": {}}])
@pytest.mark.parametrize("kind", ["llama", "gpt_oss", "granitemoehybrid", "nemotron_h", "falcon_h1", "apertus"])
def test_these_families_train_with_and_without_an_adapter(kind, model):
    assert verdict(kind, model=model).remarks == []


@pytest.mark.parametrize(
    "kind",
    ["deepseek_v2", "deepseek_v3", "exaone_moe", "glm4_moe_lite", "lfm2_moe", "minimax_m2", "mixtral", "phimoe"],
)
def test_a_type_that_needs_an_adapter_is_refused_without_one(kind):
    assert verdict(kind, model={"lora": {}}).needs_adapter
    with pytest.raises(ValueError, match=rf"^spec\.model\.path: the weights of {kind} .*; set model\.lora"):
        verdict(kind)


@pytest.mark.parametrize("kind", ["zamba2", "not_in_the_table"])
def test_a_type_that_was_not_tried_gets_a_remark(kind):
    (remark,) = verdict(kind).remarks
    assert f"training {kind} models like this has not been tried" in str(remark)


def test_a_failure_does_not_refuse_a_job_that_runs_other_code_or_adapts_other_layers():
    own_code = {"auto_map": {"AutoModelForCausalLM": "code.Model"}}
    assert verdict("ernie4_5_moe", own_code, model={"trustRemoteCode": True}).untried
    assert verdict("ernie4_5_moe", rollout={"engineArgs": {"model-impl": "transformers"}}).untried
    assert verdict("laguna", model={"lora": {"targetModules": ["q_proj"]}}).untried
    with pytest.raises(ValueError, match="laguna models cannot be trained"):
        verdict_on(ModelSpec(path="org/name"), {"model_type": "laguna"})


def test_the_manual_shows_the_table():
    page = PAGE.read_text()
    assert "`llama`" in page
    assert with_table(page, verdicts().values()) == page, "run python -m tools.architectures"


@pytest.mark.parametrize("layers", [{"layers_block_type": ["mamba", "moe"]}, {"hybrid_override_pattern": "ME*"}])
def test_nemotron_h_with_experts_needs_gpus(layers):
    with pytest.raises(ValueError, match="no kernel on CPUs; give the servers a GPU"):
        verdict("nemotron_h", layers)
    on_gpu = {"resources": {"limits": {"nvidia.com/gpu": 1}}}
    assert verdict("nemotron_h", layers, rollout=on_gpu, learner=on_gpu).remarks == []
    assert verdict("nemotron_h", {"hybrid_override_pattern": "M-*"}).remarks == []


def test_qwen4_needs_gpus_and_says_what_was_checked():
    with pytest.raises(ValueError, match="no kernels on CPUs; give the servers a GPU"):
        verdict("qwen4_moe")
    on_gpu = {"resources": {"limits": {"nvidia.com/gpu": 1}}}
    assert "only updates and weight syncs" in str(verdict("qwen4_moe", rollout=on_gpu, learner=on_gpu).remarks[0])
