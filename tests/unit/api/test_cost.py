"""The prices of tokens, against `gvm plan`'s times and its exact count of parameters."""

from pathlib import Path

import pytest
import yaml

from gvm_api.cost import GPU_LIKE, ModelSize, Prices, prices_of
from gvm_api.load import validate_job
from gvm_cli.plan.estimate import estimate
from gvm_cli.plan.model_shape import model_shape
from gvm_cli.plan.workload import Assumptions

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


def test_the_gpu_like_prices_are_what_gvm_plan_charges_for_more_tokens_in_the_papers_job() -> None:
    def gpu_seconds(samples_per_prompt):
        job = example(PAPER, allocation={"samplesPerPrompt": samples_per_prompt}, algorithm={"oldLogprobs": "rollout"})
        assumed = Assumptions(prompt_tokens=512, response_tokens=1536, accept_rate=1, counts_savings=False)
        plan = estimate(job, model_shape(QWEN_1_5B), "A100-80", assumed)
        return plan.num_server_gpus * plan.stages[0].seconds, plan.num_learner_gpus * plan.stages[1].seconds

    sampling, training = (more - fewer for more, fewer in zip(gpu_seconds(8), gpu_seconds(4), strict=True))
    assert prices_of(example(PAPER).spec, QWEN_1_5B) == GPU_LIKE
    priced = GPU_LIKE.of(trained=512 + 1536) / GPU_LIKE.of(generated=1536, prefilled=512)
    # Prices leave out attention, which adds 5.7 % here, and the traffic between the learner's GPUs, which adds 2.4 %.
    # They also leave out shared prompts, so that existing jobs keep their allocation.
    assert training / sampling == pytest.approx(1.081 * priced, rel=0.01)
    assert GPU_LIKE.trained / GPU_LIKE.prefilled == pytest.approx(5)  # checkpointing and a KL term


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


def test_longer_responses_make_generation_dearer_and_more_servers_change_nothing() -> None:
    longer = example(PAPER, rollout={"maxResponseTokens": 30_000}, learner={"microBatchTokens": 32_768})
    assert prices_of(longer.spec, QWEN_1_5B).trained < 1
    assert prices_of(example(PAPER, rollout={"replicas": 32}).spec, QWEN_1_5B) == GPU_LIKE


def test_prices_set_in_the_job_override_the_defaults() -> None:
    job = example("arithmetic", allocation={"prices": {"prefilled": 0.5, "trained": 3}})
    assert prices_of(job.spec, TOY).of(generated=100, prefilled=40, trained=10) == 150
