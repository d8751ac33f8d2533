"""DeepSpeed's configuration from a learner's spec."""

from typing import Any

import pytest

from gvm_api.spec import LearnerSpec
from gvm_trainer.engine.deepspeed_config import deepspeed_config

BUCKET = {"reduce_bucket_size": 200_000_000}


def config(*, is_bfloat16: bool = False, num_ranks: int = 1, **learner: Any) -> dict[str, Any]:
    return deepspeed_config(LearnerSpec.model_validate(learner), is_bfloat16=is_bfloat16, num_ranks=num_ranks)


def test_the_default_shards_gradients_and_clips_at_one() -> None:
    engine_config = config(num_ranks=4)
    assert engine_config["zero_optimization"] == {"stage": 2, "overlap_comm": True, "reduce_bucket_size": 100_000_000}
    assert engine_config["gradient_clipping"] == 1.0
    assert engine_config["bf16"] == {"enabled": False}
    # DeepSpeed insists that the three agree.
    sizes = ("train_micro_batch_size_per_gpu", "gradient_accumulation_steps", "train_batch_size")
    assert [engine_config[size] for size in sizes] == [1, 1, 4]


@pytest.mark.parametrize(
    ("stage", "is_bfloat16", "used"),
    [(0, False, 0), (1, False, 1), (0, True, 2), (1, True, 2), (2, True, 2), (3, True, 3)],
)
def test_bfloat16_uses_a_zero_stage_that_shards_gradients(stage: int, is_bfloat16: bool, used: int) -> None:
    assert config(is_bfloat16=is_bfloat16, zeroStage=stage)["zero_optimization"]["stage"] == used


@pytest.mark.parametrize(("stage", "num_ranks", "used"), [(0, 2, 1), (2, 2, 1), (3, 2, 3), (2, 1, 2)])
def test_stage_1_reduces_once_per_update(stage: int, num_ranks: int, used: int) -> None:
    learner = {"zeroStage": stage, "processesPerNode": num_ranks, "reduceOncePerUpdate": True}
    assert config(is_bfloat16=True, num_ranks=num_ranks, **learner)["zero_optimization"]["stage"] == used


@pytest.mark.parametrize("is_bfloat16", [False, True])
def test_gradients_are_added_up_in_float32_over_micro_batches_and_ranks(is_bfloat16: bool) -> None:
    engine_config = config(is_bfloat16=is_bfloat16)
    assert engine_config["data_types"] == {"grad_accum_dtype": "fp32"}
    assert engine_config["communication_data_type"] == "fp32"


@pytest.mark.parametrize(
    ("offload", "expected"),
    [
        ("none", {"stage": 3}),
        ("optimizer", {"stage": 3, "offload_optimizer": {"device": "cpu"}}),
        ("all", {"stage": 3, "offload_optimizer": {"device": "cpu"}, "offload_param": {"device": "cpu"}}),
    ],
)
def test_offloading_moves_the_optimiser_and_then_the_parameters(offload: str, expected: dict[str, Any]) -> None:
    assert config(zeroStage=3, offload=offload)["zero_optimization"] == expected | BUCKET | {
        "leaf_module": {"classes": []}
    }


def test_the_users_configuration_is_merged_key_by_key_over_ours() -> None:
    theirs = {
        "zero_optimization": {"overlap_comm": True, "offload_optimizer": {"pin_memory": True}},
        "wall_clock_breakdown": True,
        "gradient_clipping": 0.25,
    }
    engine_config = config(offload="optimizer", deepspeed=theirs)
    assert engine_config["zero_optimization"] == {
        **BUCKET,
        "stage": 2,
        "overlap_comm": True,
        "offload_optimizer": {"device": "cpu", "pin_memory": True},
    }
    assert (engine_config["wall_clock_breakdown"], engine_config["gradient_clipping"]) == (True, 0.25)
    assert engine_config["zero_allow_untested_optimizer"] is True


def test_a_users_value_replaces_a_section_of_ours_whole() -> None:
    assert config(deepspeed={"bf16": None}, is_bfloat16=True)["bf16"] is None


def test_merging_leaves_the_spec_as_it_was() -> None:
    learner = LearnerSpec.model_validate({"deepspeed": {"zero_optimization": {"overlap_comm": True}}})
    deepspeed_config(learner, is_bfloat16=False, num_ranks=1)
    assert learner.deepspeed == {"zero_optimization": {"overlap_comm": True}}
