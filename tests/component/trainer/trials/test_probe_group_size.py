"""The probe compares single samples with the groups that the job really draws."""

import pytest

from gvm_api.spec import JobSpec
from gvm_trainer.trials.probe import _group_size


@pytest.mark.parametrize(
    ("algorithm", "policy", "per_prompt", "group_size"),
    [("grpo", "gvm_auto", 0.5, 4), ("grpo", "uniform", 16, 16), ("raftpp", "gvm_auto", 0.125, 8)],
)
def test_the_group_size_is_that_of_the_job_s_groups_or_else_eight(algorithm, policy, per_prompt, group_size):
    job = {
        "model": {"path": "policy"},
        "dataset": {"path": "train.jsonl"},
        "algorithm": {"name": algorithm},
        "allocation": {"policy": policy, "samplesPerPrompt": per_prompt},
    }
    assert _group_size(JobSpec.model_validate(job)) == group_size
