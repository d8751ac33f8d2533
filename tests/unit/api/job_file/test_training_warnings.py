"""Warnings about settings that are valid, but probably not meant."""

import pytest

from gvm_api.job_file.training_warnings import training_warnings
from gvm_api.spec import JobSpec

GPU = {"resources": {"limits": {"nvidia.com/gpu": 1}}}


def job(**sections: object) -> JobSpec:
    return JobSpec.model_validate({"model": {"path": "m"}, "dataset": {"path": "d"}, **sections})


@pytest.mark.parametrize(
    ("args", "algorithm", "said"),
    [
        ({"kv-cache-dtype": "fp8"}, {"name": "raft"}, None),
        ({"kv-cache-dtype": "fp8"}, {"importanceCap": 0}, None),
        ({"kv-cache-dtype": "fp8"}, {"importanceCap": 0, "name": "raft"}, "set algorithm.importanceCap: 2"),
        ({"kv-cache-dtype": "fp8_e5m2"}, {"importanceCap": 0, "oldLogprobs": "learner"}, "importanceCap: 2"),
    ],
)
def test_options_of_the_servers_that_change_the_samples_are_warned_of(args: dict, algorithm: dict, said: str) -> None:
    warnings = training_warnings(job(rollout={"engineArgs": args}, algorithm=algorithm))
    assert [said in str(each) for each in warnings] == [True] * bool(said)
