"""A job that only names gvm_auto is the recommended one, and the job's own settings win."""

import pytest

from gvm_api.job_file.training_warnings import training_warnings
from gvm_api.job_file.unused_fields import unused_fields
from gvm_api.spec import JobSpec


def written(algorithm=None, learner=None, **allocation):
    sections = {"algorithm": {"name": "grpo"} | (algorithm or {}), "learner": learner or {}}
    return {
        "model": {"path": "m"},
        "dataset": {"path": "d"},
        "allocation": {"policy": "gvm_auto"} | allocation,
    } | sections


def job(*sections, **allocation):
    return JobSpec.model_validate(written(*sections, **allocation))


@pytest.mark.parametrize(
    ("algorithm", "allocation", "per_prompt", "replays"),
    [
        ({}, {}, 0.5, False),
        ({"name": "raftpp"}, {}, 0.125, True),
        ({"baseline": "weighted"}, {}, 0.125, False),
        ({}, {"minSamples": 16}, 2.0, False),
        ({}, {"maxSamples": 2}, 0.25, False),
        ({"replay": {"responsesPerIteration": 5}}, {"samplesPerPrompt": 1}, 1.0, True),
        ({"name": "raftpp", "replay": {"responsesPerIteration": 0}}, {"samplesPerPrompt": 0.5}, 0.5, False),
    ],
)
def test_one_prompt_in_eight_is_sampled_unless_the_job_says_otherwise(algorithm, allocation, per_prompt, replays):
    spec = job(algorithm, **allocation)
    assert (spec.allocation.samples_per_prompt, spec.replays) == (per_prompt, replays)
    assert JobSpec.model_validate(spec.model_dump(mode="json")) == spec, "a recorded job keeps its settings"


@pytest.mark.parametrize("name", ["grpo", "raftpp"])
def test_the_shortest_job_gets_no_warning(name):
    spec = job({"name": name})
    assert unused_fields(spec, written({"name": name})) == training_warnings(spec) == []


@pytest.mark.parametrize("name", ["grpo", "raftpp"])
def test_the_api_servers_defaults_change_nothing(name, api_server):
    manifest = {"metadata": {"name": "a"}, "spec": written({"name": name})}
    stored = api_server.defaulted(manifest)["spec"]
    assert JobSpec.model_validate(stored) == job({"name": name})
    assert unused_fields(JobSpec.model_validate(stored), stored) == []


@pytest.mark.parametrize(
    ("algorithm", "allocation", "limit", "is_named"),
    [
        ({}, {}, 0.031, True),
        ({"weights": "token_mean"}, {"policy": "uniform"}, 0.031, True),
        ({}, {"policy": "uniform"}, 0.031, False),
        ({}, {}, 0.2, False),
    ],
)
def test_a_clip_that_was_meant_for_the_smaller_loss_is_named(algorithm, allocation, limit, is_named):
    warnings = training_warnings(job(algorithm, {"maxGradNorm": limit}, **allocation))
    assert any("times as tightly" in str(warning) for warning in warnings) == is_named
