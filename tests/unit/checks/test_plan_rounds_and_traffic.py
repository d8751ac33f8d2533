"""`gvm plan`'s rounds against the allocator's rules, and its traffic between nodes against a calculation by hand."""

from pathlib import Path

import pytest
import yaml

from gvm_api.load import validate_job
from gvm_checks.plan.estimate import Estimate
from gvm_checks.plan.model_shape import model_shape
from gvm_checks.plan.traffic import bytes_between_ranks, bytes_through_host
from gvm_checks.plan.workload import Assumptions
from gvm_cli.plan import tables

EXAMPLES = Path(__file__).parents[3] / "examples"
SHAPE = model_shape(
    {
        "model_type": "qwen2",
        "vocab_size": 152_064,
        "hidden_size": 3584,
        "intermediate_size": 18_944,
        "num_hidden_layers": 28,
        "num_attention_heads": 28,
        "num_key_value_heads": 4,
    }
)
ASSUMED = Assumptions(prompt_tokens=512, response_tokens=1536)


def two_nodes(**changes):
    job = yaml.safe_load((EXAMPLES / "7b-two-nodes.yaml").read_text())
    del job["spec"]["allocation"]["knownRates"]
    for section, values in changes.items():
        job["spec"][section].update(values)
    return validate_job(job)


def test_with_many_servers_each_stage_waits_for_its_longest_response() -> None:
    def sampling(policy):
        allocation = {"policy": policy, "samplesPerPrompt": 8}
        servers = {"replicas": 64, "resources": {"limits": {"nvidia.com/gpu": 1}}}
        job = two_nodes(
            algorithm={"promptsPerIteration": 256, "maxStaleness": 0}, allocation=allocation, rollout=servers
        )
        return Estimate(job, SHAPE, "B200", ASSUMED).stages[0]

    assert 1.3 < sampling("gvm_paper").seconds / sampling("uniform").seconds < 2


@pytest.mark.parametrize(
    ("learner", "bytes_per_parameter"),
    [
        ({"zeroStage": 3}, 3 * (2 + 2 + 4)),
        ({"zeroStage": 3, "deepspeed": {"zero_optimization": {"zero_hpz_partition_size": 8}}}, 3 * (2 + 4)),
        ({"zeroStage": 2}, 3 * 2 * 4 + 2),
        ({"zeroStage": 2, "reduceOncePerUpdate": True}, 2 * 4 + 2),
    ],
)
def test_each_micro_batch_sends_weights_and_gradients_between_nodes(learner, bytes_per_parameter) -> None:
    learner = {"microBatchTokens": 16_384, "deepspeed": {}, **learner}
    spec = two_nodes(algorithm={"updatesPerIteration": 4}, learner=learner).spec
    sent = bytes_between_ranks(spec, SHAPE, tokens_trained=4 * 3 * 16 * 16_384)  # 3 in each of 4 updates
    assert sent == pytest.approx(4 * bytes_per_parameter * SHAPE.num_parameters * 15 / 16)


def test_a_single_node_sends_nothing_to_other_nodes() -> None:
    assert Estimate(two_nodes(), SHAPE, "H100", ASSUMED).work.bytes_between_nodes > 0
    assert Estimate(two_nodes(learner={"replicas": 1}), SHAPE, "H100", ASSUMED).work.bytes_between_nodes == 0


@pytest.mark.parametrize(("stage", "bytes_per_parameter"), [(2, 4 + 2), (3, 3 * 8 + 4 + 2)])
def test_only_zero_3_offloads_the_gradients_of_each_micro_batch(stage, bytes_per_parameter) -> None:
    learner = {"microBatchTokens": 16_384, "zeroStage": stage, "offload": "optimizer"}
    spec = two_nodes(algorithm={"updatesPerIteration": 4}, learner=learner).spec
    moved = bytes_through_host(spec, SHAPE, tokens_trained=4 * 3 * 16 * 16_384)
    assert moved == 4 * bytes_per_parameter * SHAPE.num_parameters


def said(job):
    cost_estimate = Estimate(job, SHAPE, "H100", ASSUMED)
    assert cost_estimate.learner_fits
    return " ".join(tables.facts(cost_estimate)), cost_estimate.stages[1].bound


def test_small_micro_batches_on_several_nodes_are_called_inefficient() -> None:
    facts, bound = said(two_nodes(learner={"microBatchTokens": 16_384}))
    assert "of the training time: inefficient." in facts
    assert bound.startswith("traffic between the learner's nodes; try a larger learner.microBatchTokens")


@pytest.mark.parametrize("name", ["7b-two-nodes", "topology"])
def test_the_examples_with_several_nodes_fit_and_are_called_efficient(name) -> None:
    facts, _ = said(validate_job(yaml.safe_load((EXAMPLES / f"{name}.yaml").read_text())))
    assert "of the training time: efficient." in facts


def test_the_json_keeps_the_released_key_for_the_largest_layer() -> None:
    model = tables.as_object(Estimate(two_nodes(), SHAPE, "H100", ASSUMED), [])["model"]
    assert 0.8 * SHAPE.num_parameters < model["largest_layer"] * SHAPE.num_layers < SHAPE.num_parameters
