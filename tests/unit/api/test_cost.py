"""The prices of tokens, against `gvm plan`'s times and its exact count of parameters."""

from dataclasses import replace
from pathlib import Path

import pytest
import yaml

from gvm_api.cost import Prices, prices_of
from gvm_api.gpu_time.speed import hand_over_seconds
from gvm_api.load import validate_job
from gvm_api.model_size import ModelSize
from gvm_checks.plan.estimate import Estimate
from gvm_checks.plan.model_shape import model_shape
from gvm_checks.plan.workload import default_assumptions

EXAMPLES = Path(__file__).parents[3] / "examples"
PAPER = "paper/1.5b/raftpp-uniform"
QWEN_1_5B = {
    "model_type": "qwen2",
    "vocab_size": 151_936,
    "hidden_size": 1536,
    "intermediate_size": 8960,
    "num_hidden_layers": 28,
    "num_attention_heads": 12,
    "num_key_value_heads": 2,
    "tie_word_embeddings": True,
}
WITH_EXPERTS = QWEN_1_5B | {
    "model_type": "qwen3_moe",
    "head_dim": 256,
    "num_experts": 128,
    "num_experts_per_tok": 8,
    "moe_intermediate_size": 768,
    "tie_word_embeddings": False,
}
TOY = QWEN_1_5B | {"vocab_size": 18, "hidden_size": 128, "intermediate_size": 384, "num_hidden_layers": 4}


def example(name, **changes):
    job = yaml.safe_load((EXAMPLES / f"{name}.yaml").read_text())
    for section, values in changes.items():
        job["spec"][section].update(values)
    return validate_job(job)


@pytest.mark.parametrize("model", [{}, {"lora": {"rank": 16}}])
@pytest.mark.parametrize("rollout", [{}, {"replicas": 32}, {"engineArgs": {"gpu-memory-utilization": 0.1}}])
def test_prices_are_the_gpu_seconds_that_gvm_plan_charges_on_an_h100(model, rollout) -> None:
    learner = {"processesPerNode": 1, "resources": {"limits": {"nvidia.com/gpu": 1}}}  # prices leave out traffic
    job = example(PAPER, model=model, rollout=rollout, learner=learner, algorithm={"oldLogprobs": "rollout"})
    assumed = replace(default_assumptions(job.spec), counts_savings=False)
    plan = Estimate(job, model_shape(QWEN_1_5B), "H100", assumed)
    sampling, training, _ = (stage.seconds for stage in plan.stages)
    planned = training / plan.work.tokens_trained / (plan.num_server_gpus * sampling / plan.work.tokens_generated)
    assert prices_of(job.spec, QWEN_1_5B).trained == pytest.approx(planned, rel=0.05)  # two digits, and the prefill


def test_a_hand_over_costs_what_gvm_plan_charges_for_it() -> None:
    shared, apart = (example(PAPER, rollout={"colocate": colocate}) for colocate in (True, False))
    plan = Estimate(shared, model_shape(QWEN_1_5B), "H100", default_assumptions(shared.spec))
    seconds = hand_over_seconds(plan.learner.persistent, plan.server.weights)
    in_tokens = seconds / plan.stages[0].seconds * plan.work.tokens_generated
    assert prices_of(shared.spec, QWEN_1_5B).hand_over == pytest.approx(in_tokens, rel=0.05)
    assert prices_of(apart.spec, QWEN_1_5B).hand_over == 0


@pytest.mark.parametrize(
    ("allocation", "expected"),
    [
        ({"policy": "uniform"}, 1),
        ({"policy": "gvm_auto"}, 1),
        ({"policy": "gvm_paper"}, 2),
    ],
)
def test_the_plan_counts_a_hand_over_for_each_turn_of_a_colocated_learner(allocation, expected) -> None:
    in_turns = {"colocate": True, "engineArgs": {"enable-sleep-mode": True}}
    job = example(PAPER, rollout=in_turns).model_dump(mode="json", by_alias=True, exclude_unset=True)
    job = validate_job(job | {"spec": job["spec"] | {"allocation": allocation}})
    plan = Estimate(job, model_shape(QWEN_1_5B), "H100", default_assumptions(job.spec))
    moving = plan.stages[2].seconds - plan.server.weights / 2e9
    assert moving == pytest.approx(expected * hand_over_seconds(plan.learner.persistent, plan.server.weights))


def test_layers_without_a_cache_make_generation_cheaper() -> None:
    hybrid = QWEN_1_5B | {"layer_types": ["linear_attention"] * 21 + ["full_attention"] * 7}
    spec = example(PAPER, rollout={"concurrency": 256}).spec
    assert prices_of(spec, hybrid).trained > 1.25 * prices_of(spec, QWEN_1_5B).trained


@pytest.mark.parametrize("tokens", [8192, "8_192", "8K"])
def test_prices_accept_the_sizes_that_vllm_accepts(tokens) -> None:
    job = example(PAPER, rollout={"engineArgs": {"max-num-batched-tokens": tokens}})
    assert prices_of(job.spec, QWEN_1_5B) == prices_of(example(PAPER).spec, QWEN_1_5B)


def test_a_model_that_is_too_large_for_an_h100_is_priced_on_a_gpu_that_can_serve_it() -> None:
    large = QWEN_1_5B | {"hidden_size": 8192, "intermediate_size": 28_672, "num_hidden_layers": 48}  # 42B
    assert prices_of(example(PAPER).spec, large | {"num_attention_heads": 64, "num_key_value_heads": 8}).trained > 0.5


@pytest.mark.parametrize("config", [QWEN_1_5B, WITH_EXPERTS])
def test_model_size_is_close_to_the_exact_count_including_in_multimodal_configs(config) -> None:
    size, shape = ModelSize.of(config), model_shape(config)
    assert size.num_parameters == pytest.approx(shape.num_parameters, rel=0.005)
    looked_up = 0 if shape.is_tied else shape.vocabulary_parameters
    assert size.num_multiplied == pytest.approx(shape.num_active - looked_up, rel=0.01)
    assert ModelSize.of({"model_type": "gemma3", "text_config": config}) == size


@pytest.mark.parametrize("config", [{}, {"n_embd": 768, "n_layer": 12, "n_head": 12}, {"hidden_size": [1, 2]}])
def test_any_configuration_has_prices(config) -> None:
    for name in ("arithmetic", PAPER):
        assert 0 < prices_of(example(name).spec, config).prefilled <= 1


def test_cpu_prefill_is_cheap_only_if_server_overhead_dominates() -> None:
    spec = example("arithmetic").spec
    assert prices_of(spec, TOY) == Prices(prefilled=0.13, trained=0.39)
    assert prices_of(spec, QWEN_1_5B) == Prices(prefilled=0.5, trained=1.5)


def test_longer_responses_make_generation_dearer_and_so_do_servers_that_mostly_wait_for_the_longest() -> None:
    longer = example(PAPER, rollout={"maxResponseTokens": 30_000}, learner={"microBatchTokens": 32_768})
    usual = prices_of(example(PAPER).spec, QWEN_1_5B).trained
    assert prices_of(longer.spec, QWEN_1_5B).trained < usual / 2
    assert prices_of(example(PAPER, rollout={"replicas": 128}).spec, QWEN_1_5B).trained < usual / 2


def test_prices_set_in_the_job_override_the_defaults() -> None:
    job = example("arithmetic", allocation={"prices": {"prefilled": 0.5, "trained": 3}})
    assert prices_of(job.spec, TOY).of(generated=100, prefilled=40, trained=10) == 150
