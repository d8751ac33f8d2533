"""Which features combine, what errors carry, and the effective settings."""

import pickle
from itertools import combinations

import pytest
from job_cases import BAD, LIMITS_BELOW_REQUESTS, ON_GPUS, ROLES, job_with

from gvm_api import resolved
from gvm_api.errors import InvalidJobError, SpecError, SpecProblem
from gvm_api.load import validate_job
from gvm_api.spec import LearnerSpec, ModelSpec
from gvm_api.spec.teacher import blaming_the_teacher

GRPO = job_with(
    ON_GPUS | {"spec/algorithm/name": "grpo", "spec/allocation": {"policy": "uniform", "samplesPerPrompt": 4}}
)
FEATURES = {
    "teacher": {"spec/algorithm/teacher/path": "org/large"},
    "images": {"spec/dataset/imageField": "image"},
    "advantage": {"spec/algorithm/advantage": "a:b"},
    "baseline": {"spec/algorithm/baseline": "weighted"},
    "token_mean": {"spec/algorithm/weights": "token_mean"},
    "colocate": {"spec/rollout/colocate": True},
    "lora": {"spec/model/lora": {}},
    "tools": {"spec/environment/tools": ["a:b"]},
    "loss": {"spec/algorithm/loss": "a:b"},
    "overlap": {"spec/algorithm/maxStaleness": 1},
    "raftpp": {"spec/algorithm/name": "raftpp"},
    "replay": {"spec/algorithm/replay/responsesPerIteration": 8},
    "kl": {"spec/algorithm/klCoefficient": 0.01},
    "gvm_auto": {"spec/allocation/policy": "gvm_auto"},
    "zero3": {"spec/learner/zeroStage": 3},
    "offload": {"spec/learner/offload": "optimizer"},
    "nccl": {"spec/weightSync/backend": "nccl"},
}


def errors_of(manifest):
    try:
        validate_job(manifest)
    except InvalidJobError as error:
        return error.errors
    return []


def test_only_these_pairs_of_features_are_refused():
    refused = {}
    for one, other in combinations(FEATURES, 2):
        if errors_of(job_with(FEATURES[one] | FEATURES[other], GRPO)):
            refused.setdefault(one, []).append(other)
    assert refused == {
        "teacher": ["images", "baseline", "raftpp", "replay", "gvm_auto"],
        "images": ["tools"],
        "advantage": ["baseline", "raftpp"],
        "baseline": ["token_mean", "raftpp"],
        "colocate": ["zero3", "nccl"],
    }


def test_every_broken_rule_carries_field_reason_and_fix_also_to_another_process():
    for changes in (changes for changes, section, _ in BAD if section):
        error, *_ = errors_of(job_with(changes))
        assert error.field.startswith("spec."), error
        assert all(error.parts), error
        assert "<" not in str(error)
        assert pickle.loads(pickle.dumps(error)).parts == error.parts


@pytest.mark.parametrize("role", ROLES)
@pytest.mark.parametrize(("name", "limit", "requested"), LIMITS_BELOW_REQUESTS)
def test_a_limit_below_its_request_is_refused_unless_the_job_was_accepted_before(role, name, limit, requested):
    def job(low, high):
        return job_with({f"spec/{role}/resources": {"limits": {name: low}, "requests": {name: high}}})

    assert [str(error) for error in errors_of(job(limit, requested))] == [
        f"spec.{role}.resources.limits.{name}: {limit} is less than its request of {requested}; raise it, or lower the "
        "request"
    ]
    assert errors_of(job(requested, limit)) == errors_of(job(limit, limit)) == []
    validate_job(job(limit, requested), is_recorded=True)


def test_a_warning_keeps_its_parts_whatever_its_text_contains():
    warning = pickle.loads(pickle.dumps(SpecProblem("spec.dataset.path", "'a; b.csv' repeats the header", "remove it")))
    assert str(warning) == "spec.dataset.path: 'a; b.csv' repeats the header; remove it"
    assert warning.parts == ("spec.dataset.path", "'a; b.csv' repeats the header", "remove it")


@pytest.mark.parametrize(
    ("dtype", "on_gpu", "value_bytes", "stage"),
    [("auto", True, 2, 2), ("auto", False, 4, 1), ("float32", True, 4, 1), ("bfloat16", False, 2, 2)],
)
def test_dtype_and_zero_stage_follow_the_device(dtype, on_gpu, value_bytes, stage):
    model = ModelSpec(path="policy", dtype=dtype)
    is_bfloat16 = resolved.dtype(model, on_gpu=on_gpu) == "bfloat16"
    assert resolved.value_bytes(model, on_gpu=on_gpu) == value_bytes
    assert resolved.zero_stage(LearnerSpec(zero_stage=1), is_bfloat16=is_bfloat16) == stage


@pytest.mark.parametrize("error", [SpecError("spec.model.path", "model.path is odd"), ValueError("model.path is odd")])
def test_an_error_about_the_teacher_gets_its_field_and_keeps_its_text(error):
    with pytest.raises(SpecError) as raised, blaming_the_teacher():
        raise error
    assert raised.value.args == ("spec.algorithm.teacher.path", "model.path is odd", "")
