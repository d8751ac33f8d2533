"""The jobs that `gvm init` writes for GPUs, in bfloat16 on real servers. See `benchmarks.rehearsal`."""

from pathlib import Path

import pytest
from benchmarks.rehearsal import JOBS, rehearse, small_job

from gvm_api.load import validate_job
from gvm_trainer.engine.deepspeed_config import deepspeed_config

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("name", JOBS)
def test_a_new_job_trains_through_an_interruption_and_is_exported(name: str, tmp_path: Path) -> None:
    figures = rehearse(small_job(name, "cpu"), tmp_path)
    assert 0 < figures["step"][figures["stopped_after"] - 1] < figures["step"][-1]


def test_a_real_model_of_another_family_trains_through_an_interruption_and_is_exported(tmp_path: Path) -> None:
    """Granite 4 scales its logits, and has its own class in vLLM's plugin."""
    job = small_job("init-1-lora", "cpu", model="ibm-granite/granite-4.0-350m")
    job["spec"]["rollout"]["temperature"] = 2.0  # or its first words hardly vary, and few groups have a gradient
    figures = rehearse(job, tmp_path)
    assert 0 < figures["step"][figures["stopped_after"] - 1] < figures["step"][-1]


def test_the_jobs_are_valid_on_gpus_and_cover_every_way_to_reduce_gradients() -> None:
    specs = [validate_job(small_job(name, "cuda")).spec for name in JOBS]
    learners = [spec.learner for spec in specs if spec.learner.resources.num_gpus == 2]
    configs = [deepspeed_config(learner, is_bfloat16=True, num_ranks=2)["zero_optimization"] for learner in learners]
    assert {(zero["stage"], zero.get("overlap_comm")) for zero in configs} == {(1, None), (2, True), (3, None)}
    assert {spec.learner.offload for spec in specs} >= {"none", "optimizer"}
    assert len({(spec.algorithm.max_staleness, spec.model.lora is None) for spec in specs}) == 4
