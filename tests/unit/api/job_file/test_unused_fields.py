"""A field that has no effect gets one warning, and a field that has one gets none."""

import re

import pytest
from job_cases import GOOD, ON_GPUS, PAPER, RAFTPP, job_with

from gvm_api.load import job_warnings, load_with_warnings, validate_job

UNIFORM = {"allocation/policy": "uniform"}
TWO_STAGES = {f"allocation/{name}": value for name, value in PAPER.items()}
REFERENCE = {**TWO_STAGES, "allocation/parity": "reference"}
CASES = [
    # the field and its value, a job in which it has no effect, and one in which it has
    ("rollout/image", "a:1", {"rollout/colocate": True}, {"rollout/colocate": True, "learner/image": "a:1"}),
    (
        "rollout/volumes",
        [{"name": "a", "nfs": {}}],
        {"rollout/colocate": True, "learner/volumes": [{"name": "a"}]},
        {"rollout/colocate": True},
    ),
    ("allocation/pilotSamples", 4, {}, TWO_STAGES),
    ("allocation/pilotSamples", 2, UNIFORM, TWO_STAGES),
    ("allocation/revisitPilotSamples", 1, {}, TWO_STAGES),
    ("allocation/revisitPilotSamples", 1, REFERENCE, TWO_STAGES),
    ("allocation/pilotReuse", "pooled", {}, TWO_STAGES),
    ("allocation/pilotReuse", "pooled", {**TWO_STAGES, "allocation/pilotSamples": 0}, TWO_STAGES),
    ("allocation/minSamples", 2, UNIFORM, TWO_STAGES),
    ("allocation/maxSamples", 32, UNIFORM, {}),
    ("allocation/maxSamples", 99, REFERENCE, {**UNIFORM, "allocation/samplesPerPrompt": 99}),
    ("allocation/alpha", 0.1, {}, {"allocation/policy": "my_policy"}),
    ("allocation/beta", 3.0, {**TWO_STAGES, "allocation/alpha": 0}, TWO_STAGES),
    ("allocation/gradNorm", {"parameters": "head"}, UNIFORM, TWO_STAGES),
    ("allocation/exploration", 0.2, TWO_STAGES, {}),
    ("allocation/groupSize", 16, {}, {"allocation/policy": "my_own"}),
    ("allocation/discount", 0.5, UNIFORM, TWO_STAGES),
    ("allocation/memory", 9.0, {}, TWO_STAGES),
    ("allocation/prior", {"accepted": 2.0}, REFERENCE, TWO_STAGES),
    ("allocation/prior/source", "predicted", TWO_STAGES, {}),
    ("algorithm/clipHigh", 0.28, {"algorithm/name": "raft"}, {}),
    ("algorithm/clipLow", 0.1, {}, {"algorithm/name": "grpo"}),
    ("algorithm/importanceCap", 3.0, {}, {"algorithm/oldLogprobs": "learner"}),
    ("algorithm/importanceCap", 3.0, {"algorithm/name": "grpo"}, {"algorithm/name": "raft"}),
    ("algorithm/oldLogprobs", "learner", {"algorithm/name": "raft", "algorithm/importanceCap": 0}, {}),
    ("algorithm/dualClip", 3.0, {}, {"algorithm/name": "grpo"}),
    ("algorithm/replay/maxAge", 4, UNIFORM, {}),
    ("reward/acceptThreshold", 0.5, {}, {"reward": {"type": "python", "function": "my:reward"}}),
    ("evaluation/everyIterations", 2, {"evaluation/datasets": []}, {}),
    ("evaluation/beforeTraining", False, {"evaluation/datasets": []}, {}),
    ("storage/keepBest", True, {"evaluation/datasets": []}, {}),
    ("model/revision", "v1", {"model/path": "./model"}, {"model/path": "org/model"}),
    ("model/chatTemplate", "{{ messages }}", {"dataset/useChatTemplate": False}, {}),
    ("model/chatTemplateKwargs", {"enable_thinking": False}, {"dataset/useChatTemplate": False}, {}),
    ("dataset/config", "main", {}, {"dataset/path": "openai/gsm8k"}),
    ("learner/zeroStage", 1, {path.removeprefix("spec/"): value for path, value in ON_GPUS.items()}, {}),
    ("learner/zeroStage", 1, {"learner/deepspeed": {"zero_optimization": {"stage": 3}}}, {}),
    ("learner/reduceOncePerUpdate", True, {}, {"learner/processesPerNode": 2}),
    ("learner/maxGradNorm", 0.5, {"learner/deepspeed": {"gradient_clipping": 2}}, {}),
    ("learner/learningRateSchedule", "cosine", {"learner/warmupSteps": 400}, {"learner/warmupSteps": 10}),
    ("storage/size", "1Gi", {"storage/existingClaim": "mine"}, {}),
    ("storage/accessModes", ["ReadWriteOnce"], {"storage/volume": {"nfs": {}}}, {"storage/existingClaim": "mine"}),
]


def named(changes):
    manifest = job_with(RAFTPP | {f"spec/{path}": value for path, value in changes.items()})
    return named_in(job_warnings(validate_job(manifest), manifest))


def named_in(warnings):
    assert all(re.search(r": ha(s|ve) no effect .+; \w+ ", str(warning)) for warning in warnings), warnings
    return [field for warning in warnings for field in warning.field.split(", ")]


@pytest.mark.parametrize(("field", "value", "without_effect", "with_effect"), CASES, ids=[case[0] for case in CASES])
def test_a_field_is_named_only_where_it_has_no_effect(field, value, without_effect, with_effect):
    assert named(without_effect) == []
    assert named({**without_effect, field: value}) == [f"spec.{field.replace('/', '.')}"]
    assert named({**with_effect, field: value}) == []


def test_an_evaluation_set_is_named_by_its_index():
    sets = [{"name": "a", "path": "a", "topP": 0.9, "temperature": 1}, {"name": "b", "path": "b", "topP": 0.9}]
    assert named({"evaluation/datasets": sets}) == ["spec.evaluation.datasets[1].topP"]


def test_where_all_defaults_are_written_out_only_other_values_count():
    job = validate_job(job_with({"spec/allocation/groupSize": 4}))
    assert named_in(job_warnings(job, job.model_dump(mode="json"))) == ["spec.allocation.groupSize"]


@pytest.mark.parametrize("path", [path for path in GOOD if "examples" in path.parts], ids=lambda path: path.stem)
def test_no_example_gets_a_warning(path):
    assert load_with_warnings(path)[1] == []
