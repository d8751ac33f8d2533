"""The spec: defaults, bad values by table (path, value, fix), impossible combinations, schema, round trip."""

import copy
import json
import re
from typing import Any

import pytest
from pydantic import BaseModel

from gvm_api.base import Contract
from gvm_api.load import InvalidJobError, validate_job
from gvm_api.spec import GVMTrainingJob, JobSpec

MINIMAL: dict[str, Any] = {
    "apiVersion": "gvm.rlhflow.dev/v1alpha1",
    "kind": "GVMTrainingJob",
    "metadata": {"name": "arithmetic"},
    "spec": {"model": {"path": "policy"}, "dataset": {"path": "train.jsonl"}},
}


def job_with(*changes: tuple[str, Any]) -> dict[str, Any]:
    """MINIMAL with values set at paths such as spec/model/path."""
    manifest = copy.deepcopy(MINIMAL)
    for path, value in changes:
        *parents, last = path.split("/")
        target = manifest
        for parent in parents:
            target = target.setdefault(parent, {})
        target[last] = value
    return manifest


def problems_of(manifest: dict[str, Any]) -> list[str]:
    with pytest.raises(InvalidJobError) as raised:
        validate_job(manifest)
    return raised.value.problems


def test_a_minimal_job_takes_the_documented_defaults() -> None:
    spec = validate_job(MINIMAL).spec
    assert spec.algorithm.name == "grpo"
    assert spec.algorithm.weights == "prompt_mean"
    assert (spec.allocation.policy, spec.allocation.samples_per_prompt) == ("gvm_auto", 0.5)
    assert spec.allocation.pilot_samples == 4
    assert (spec.allocation.alpha, spec.allocation.beta) == (1e-3, 2.0)
    assert spec.learner.learning_rate == 1e-5
    assert (spec.dataset.max_prompt_tokens, spec.rollout.max_response_tokens) == (1024, 3072)
    assert spec.learner.micro_batch_tokens >= 1024 + 3072
    assert spec.run_policy.backoff_limit == 3
    assert spec.storage.access_modes == ("ReadWriteOnce",)
    assert spec.storage.claim_retention_policy == "Retain"
    assert (spec.rollout.max_unavailable, spec.rollout.image_pull_secrets) == (None, ())
    assert validate_job(MINIMAL).metadata.namespace == "default"


LONG_NAME = "a" * 37
DATASET = {"name": "aime", "path": "a.jsonl"}
GPU = {"nvidia.com/gpu": 1}
PAPER = {"policy": "gvm_paper"}
BAD_VALUES: list[tuple[str, Any, str, tuple[str, ...]]] = [
    # where, value, path in the message, parts of the rest
    ("apiVersion", "gvm.rlhflow.dev/v1", "apiVersion", ("'gvm.rlhflow.dev/v1'", "'gvm.rlhflow.dev/v1alpha1'")),
    ("kind", "TrainingJob", "kind", ("'TrainingJob'", "'GVMTrainingJob'")),
    ("metadata/name", "Arithmetic_1", "metadata.name", ("'Arithmetic_1'", "lower-case letters, digits and '-'")),
    ("metadata/name", "7b", "metadata.name", ("'7b'", "starting with a letter")),
    ("metadata/name", LONG_NAME, "metadata.name", ("37 characters", "at most 36")),
    ("metadata", {}, "metadata.name", ("is missing", "add name")),
    ("spec", None, "spec", ("None", "valid dictionary|an object")),
    ("spec", {"dataset": {"path": "x"}}, "spec.model", ("is missing", "add model")),
    ("spec/model", "policy", "spec.model", ("'policy'", "object")),
    ("spec/model/path", "", "spec.model.path", ("''", "at least 1 character")),
    ("spec/model/dtype", "fp16", "spec.model.dtype", ("'fp16'", "'float32', 'bfloat16' or 'auto'")),
    ("spec/dataset/limit", 0, "spec.dataset.limit", ("0", "greater than or equal to 1")),
    ("spec/dataset/limit", "10", "spec.dataset.limit", ("'10'", "valid integer")),
    ("spec/dataset/shuffle", "yes", "spec.dataset.shuffle", ("'yes'", "valid boolean")),
    ("spec/dataset/promptTemplate", "Solve!", "spec.dataset.promptTemplate", ("no column", "write {prompt}")),
    ("spec/dataset/maxPromptTokens", 12.5, "spec.dataset.maxPromptTokens", ("12.5", "integer")),
    ("spec/reward", {"type": "regex"}, "spec.reward.type", ("regex needs `pattern`", "add pattern")),
    ("spec/reward", {"type": "python"}, "spec.reward.type", ("python needs `function`", "package.module:function")),
    ("spec/reward", {"type": "maths"}, "spec.reward.type", ("'maths'", "'math', 'exact'")),
    (
        "spec/reward",
        {"type": "python", "function": "a:b", "pattern": "x"},
        "spec.reward.pattern",
        ("'x' is not used by type python", "remove it"),
    ),
    ("spec/reward", {"function": "a:b"}, "spec.reward.function", ("'a:b'", "set type: python")),
    ("spec/reward", {"type": "python", "function": "a.b"}, "spec.reward.function", ("'a.b'", "module:function")),
    ("spec/reward", {"type": "regex", "pattern": "("}, "spec.reward.pattern", ("'('", "not a regular expression")),
    ("spec/reward", {"type": "exact", "pattern": "#.*"}, "spec.reward.pattern", ("0 groups", "use exactly one")),
    ("spec/reward/timeoutSeconds", 0, "spec.reward.timeoutSeconds", ("0", "greater than 0")),
    ("spec/algorithm/name", "ppo", "spec.algorithm.name", ("'ppo'", "'raftpp', 'grpo'", "or 'maxrl'")),
    ("spec/algorithm/clipLow", 1.5, "spec.algorithm.clipLow", ("1.5", "less than or equal to 1")),
    (
        "spec/algorithm/importanceCap",
        0.5,
        "spec.algorithm.importanceCap",
        ("0.5 would reduce the weight", "or to 0 to turn it off"),
    ),
    ("spec/algorithm/maxStaleness", -1, "spec.algorithm.maxStaleness", ("-1", "greater than or equal to 0")),
    (
        "spec/algorithm",
        {"name": "raft", "maxStaleness": 1, "importanceCap": 0},
        "spec.algorithm.maxStaleness",
        ("1 trains on samples from an older policy", "set importanceCap: 2"),
    ),
    ("spec/algorithm/dualClip", 1, "spec.algorithm.dualClip", ("1", "greater than 1")),
    ("spec/algorithm/seed", 2**32, "spec.algorithm.seed", (str(2**32), "less than or equal to 4294967295")),
    ("spec/algorithm/seed", -1, "spec.algorithm.seed", ("-1", "greater than or equal to 0")),
    (
        "spec/algorithm",
        {"updatesPerIteration": 5, "promptsPerIteration": 4},
        "spec.algorithm.updatesPerIteration",
        ("5 exceeds promptsPerIteration 4", "lower it"),
    ),
    (
        "spec/allocation",
        PAPER | {"minSamples": 65},
        "spec.allocation.maxSamples",
        ("64 is less than minSamples 65", "raise it"),
    ),
    (
        "spec/allocation",
        PAPER | {"pilotSamples": 8},
        "spec.allocation.pilotSamples",
        ("8 and minSamples 1", "samplesPerPrompt 8"),
    ),
    (
        "spec/allocation",
        PAPER | {"revisitPilotSamples": 9},
        "spec.allocation.revisitPilotSamples",
        ("9 and minSamples 1", "raise samplesPerPrompt"),
    ),
    ("spec/allocation", {"groupSize": 1}, "spec.allocation.groupSize", ("1", "greater than or equal to 2")),
    ("spec/allocation/policy", "my policy", "spec.allocation.policy", ("'my policy'", "match")),
    (
        "spec/allocation",
        {"policy": "uniform", "samplesPerPrompt": 0.5},
        "spec.allocation.samplesPerPrompt",
        ("0.5 is not a whole number, which policy uniform needs", "set policy: gvm"),
    ),
    ("spec/allocation/samplesPerPrompt", 0, "spec.allocation.samplesPerPrompt", ("0", "greater than 0")),
    (
        "spec/allocation",
        {"samplesPerPrompt": 8, "maxSamples": 7},
        "spec.allocation.samplesPerPrompt",
        ("8 exceeds maxSamples 7", "raise maxSamples"),
    ),
    (
        "spec/allocation",
        PAPER | {"pilotReuse": "pooled", "gradNorm": {"source": "current"}},
        "spec.allocation.pilotReuse",
        ("pooled is biased", "source: lagged"),
    ),
    (
        "spec/allocation",
        PAPER | {"pilotReuse": "fixed", "minSamples": 0},
        "spec.allocation.pilotReuse",
        ("fixed needs minSamples of at least 1, not 0",),
    ),
    (
        "spec/allocation",
        {"parity": "reference", "policy": "uniform"},
        "spec.allocation.parity",
        ("reference needs policy gvm_paper, not uniform",),
    ),
    ("spec/allocation/discount", 0, "spec.allocation.discount", ("0", "greater than 0")),
    ("spec/allocation/alpha", float("inf"), "spec.allocation.alpha", ("inf", "finite number")),
    ("spec/allocation/prior/accepted", -1, "spec.allocation.prior.accepted", ("-1", "greater than 0")),
    ("spec/rollout/replicas", 0, "spec.rollout.replicas", ("0", "greater than or equal to 1")),
    ("spec/rollout/temperature", 0, "spec.rollout.temperature", ("0", "0.01")),
    ("spec/rollout/topP", 0.95, "spec.rollout.topP", ("0.95", "set topP: 1")),
    ("spec/rollout/engineArgs", {"port": 1}, "spec.rollout.engineArgs", ("'port' is set by the operator", "remove")),
    (
        "spec/rollout/engineArgs",
        {"max_num_seqs": 1},
        "spec.rollout.engineArgs",
        ("'max_num_seqs'", "without leading dashes"),
    ),
    (
        "spec/rollout/engineArgs",
        {"data-parallel-size": 0},
        "spec.rollout.engineArgs.data-parallel-size",
        ("0 is not a number of GPUs", "give 1 or more"),
    ),
    (
        "spec/rollout",
        {"engineArgs": {"tensor-parallel-size": 2, "data-parallel-size": 2}, "resources": {"limits": GPU}},
        "spec.rollout.engineArgs",
        (
            "tensor-parallel-size 2 × pipeline-parallel-size 1 × data-parallel-size 2 needs 4 GPUs",
            "gives each server 1",
        ),
    ),
    (
        "spec/rollout/engineArgs",
        {"hf-overrides": [1]},
        "spec.rollout.engineArgs.hf-overrides",
        ("[1] is not valid", "valid string or", "valid boolean"),
    ),
    ("spec/rollout/env", [{"value": "x"}], "spec.rollout.env", ("entry 0 has no name", "write - name")),
    ("spec/rollout/env", [{"name": "A", "value": 1}], "spec.rollout.env", ("A has the value 1", "in quotes")),
    ("spec/learner/env", [{"name": "GVM_RUN_DIR", "value": "/x"}], "spec.learner.env", ("GVM_RUN_DIR", "remove it")),
    ("spec/learner/env", [{"name": "A"}, {"name": "B"}, {"name": "A"}], "spec.learner.env", ("'A' is given twice",)),
    ("spec/learner/env", [{"name": f"A{i}"} for i in range(257)], "spec.learner.env", ("at most 256 items",)),
    ("spec/learner/imagePullSecrets", ["hub"], "spec.learner.imagePullSecrets[0]", ("'hub'", "object|dictionary")),
    ("spec/learner/imagePullSecrets", [{}], "spec.learner.imagePullSecrets", ("entry 0", "write - name: SECRET")),
    (
        "spec/learner/imagePullSecrets",
        [{"name": "hub", "namespace": "x"}],
        "spec.learner.imagePullSecrets",
        ("entry 0 is not a reference", "write - name: SECRET"),
    ),
    (
        "spec/learner/imagePullSecrets",
        [{"name": "hub"}, {"name": "hub"}],
        "spec.learner.imagePullSecrets",
        ("'hub' is given twice", "remove one"),
    ),
    ("spec/rollout/maxUnavailable", -1, "spec.rollout.maxUnavailable", ("-1", "greater than or equal to 0")),
    ("spec/rollout/maxUnavailable", "50%", "spec.rollout.maxUnavailable", ("'50%'", "integer")),
    ("spec/rollout/nodeSelector", {"gpu": "h" * 64}, "spec.rollout.nodeSelector.gpu", ("at most 63",)),
    ("spec/learner/volumes", [{"name": "run"}], "spec.learner.volumes", ("'run' is already used", "another")),
    ("spec/learner/volumes", [{"name": "tmp"}], "spec.learner.volumes", ("'tmp' is already used", "another")),
    (
        "spec/learner/volumes",
        [{"name": "a"}, {"name": "a"}],
        "spec.learner.volumes",
        ("'a' is already used", "another"),
    ),
    ("spec/learner/volumes", [{"emptyDir": {}}], "spec.learner.volumes", ("entry 0 has no name",)),
    ("spec/learner/volumeMounts", [{"name": "x"}], "spec.learner.volumeMounts", ("entry 0", "mountPath: /PATH")),
    (
        "spec/learner/volumeMounts",
        [{"name": "x", "mountPath": "/a"}, {"name": "y", "mountPath": "/a"}],
        "spec.learner.volumeMounts",
        ("'/a' is given twice", "remove one"),
    ),
    ("spec/learner/podTemplate", {"containers": []}, "spec.learner.podTemplate", ("'containers'", "spec: {...}")),
    (
        "spec/learner/podTemplate",
        {"spec": {"containers": [{"image": "x"}]}},
        "spec.learner.podTemplate",
        ("spec.containers: an entry has no name", "e.g. learner"),
    ),
    ("spec/learner/resources/limits", {"cpu": 0.5}, "spec.learner.resources.limits", ("cpu 0.5", "write 500m")),
    ("spec/learner/resources/limits", {"cpu": -1}, "spec.learner.resources.limits", ("cpu -1 is not a quantity",)),
    ("spec/learner/resources/limits", {"cpu": "1" * 33}, "spec.learner.resources.limits", ("is not a quantity",)),
    (
        "spec/learner/resources/limits",
        {"memory": "16 GB"},
        "spec.learner.resources.limits",
        ("memory '16 GB' is not a quantity", "16Gi"),
    ),
    (
        "spec/learner/resources/requests",
        {"nvidia.com/gpu": 1},
        "spec.learner.resources.requests",
        ("nvidia.com/gpu: 1 differs from limits",),
    ),
    ("spec/learner/resources/limits", {"nvidia.com/gpu": "1k"}, "spec.learner.resources.limits", ("'1k'", "whole")),
    (
        "spec/learner",
        {"processesPerNode": 1, "resources": {"limits": {"nvidia.com/gpu": 8}}},
        "spec.learner.processesPerNode",
        ("1 does not match the 8 GPUs", "set processesPerNode: 8"),
    ),
    ("spec/learner/adamBetas", [0.9, 1.0], "spec.learner.adamBetas[1]", ("1.0", "less than 1")),
    ("spec/learner/adamBetas", [0.9], "spec.learner.adamBetas[1]", ("is missing",)),
    ("spec/learner/zeroStage", 4, "spec.learner.zeroStage", ("4", "0, 1, 2 or 3")),
    (
        "spec/learner",
        {"offloadActivations": True, "gradientCheckpointing": False},
        "spec.learner.offloadActivations",
        ("set gradientCheckpointing: true",),
    ),
    ("spec/learner/offload", "all", "spec.learner.offload", ("all needs learner.zeroStage 3, not 2", "offload: opt")),
    ("spec/learner/microBatchTokens", 4095, "spec.learner.microBatchTokens", ("4095", "raise it to 4096")),
    ("spec/learner/sharedMemory", "8 Gi", "spec.learner.sharedMemory", ("'8 Gi' is not a quantity", "16Gi")),
    ("spec/weightSync/backend", "nccl", "spec.weightSync.backend", ("nccl needs GPUs", "weightSync.backend: http")),
    ("spec/evaluation/datasets", DATASET, "spec.evaluation.datasets", ("valid array",)),
    ("spec/evaluation/datasets", [{"path": "x"}], "spec.evaluation.datasets[0].name", ("is missing", "add name")),
    ("spec/learner/reportTo", ["wandb", "wandb"], "spec.learner.reportTo", ("'wandb' is given twice",)),
    ("spec/learner/reportTo", ["neptune"], "spec.learner.reportTo[0]", ("'neptune'", "'wandb' or 'mlflow'")),
    ("spec/evaluation/datasets", [DATASET, DATASET], "spec.evaluation.datasets", ("'aime' is used twice",)),
    (
        "spec/evaluation/datasets",
        [DATASET, {**DATASET, "name": "b", "samples": 4}],
        "spec.evaluation.datasets[1].samples",
        ("4 at temperature 0 would all be the same", "or samples: 1"),
    ),
    ("spec/evaluation/datasets", [{**DATASET, "name": "A 1"}], "spec.evaluation.datasets[0].name", ("'A 1'", "match")),
    ("spec/storage/size", "big", "spec.storage.size", ("'big' is not a quantity", "16Gi")),
    ("spec/storage/accessModes", [], "spec.storage.accessModes", ("[]", "at least 1 item")),
    ("spec/storage/accessModes", ["RWX"], "spec.storage.accessModes[0]", ("'RWX'", "'ReadWriteMany'")),
    (
        "spec/storage",
        {"existingClaim": "data", "volume": {"nfs": {}}},
        "spec.storage.existingClaim",
        ("'data' cannot be combined with volume", "remove one"),
    ),
    (
        "spec/storage/volume",
        {"emptyDir": {}},
        "spec.storage.volume",
        ("emptyDir belongs to a single pod", "use a claim"),
    ),
    ("spec/runPolicy/activeDeadlineSeconds", -7, "spec.runPolicy.activeDeadlineSeconds", ("-7",)),
    ("spec/storage/volume", {"emptyDir": {}, "nfs": {}}, "spec.storage.volume", ("at most 1 item",)),
    ("spec/storage/volume", {"hostPath": "/x"}, "spec.storage.volume.hostPath", ("'/x'", "object|dictionary")),
    (
        "spec/storage/claimRetentionPolicy",
        "Keep",
        "spec.storage.claimRetentionPolicy",
        ("'Keep'", "'Delete' or 'Retain'"),
    ),
    ("spec/model/path", "m" * 4097, "spec.model.path", ("at most 4096 characters",)),
    ("spec/model/chatTemplate", "x" * 65537, "spec.model.chatTemplate", ("at most 65536 characters",)),
    ("spec/runPolicy/backoffLimit", 1001, "spec.runPolicy.backoffLimit", ("1001", "less than or equal to 1000")),
    ("spec/runPolicy/backoffLimit", -1, "spec.runPolicy.backoffLimit", ("-1", "greater than or equal to 0")),
    ("spec/runPolicy/cleanupPolicy", "all", "spec.runPolicy.cleanupPolicy", ("'all'", "'Running', 'All' or 'None'")),
]


@pytest.mark.parametrize(("where", "value", "path", "parts"), BAD_VALUES)
def test_a_bad_value_is_one_line_that_names_path_value_and_fix(
    where: str, value: Any, path: str, parts: tuple[str, ...]
) -> None:
    problems = problems_of(job_with((where, value)))
    assert len(problems) == 1, problems
    assert problems[0].startswith(f"{path}: "), problems[0]
    for part in parts:
        assert any(alternative in problems[0] for alternative in part.split("|")), (part, problems[0])


ONLY_A_PROGRAM_CAN_TELL = [
    # Neither a schema nor a rule knows regular expressions, the keys of an object of mixed values, or infinity.
    ("spec/reward", {"type": "regex", "pattern": "("}),
    ("spec/reward", {"type": "exact", "pattern": "#.*"}),
    ("spec/allocation/alpha", float("inf")),
    ("spec/rollout/engineArgs", {"port": 1}),
    ("spec/rollout/engineArgs", {"max_num_seqs": 1}),
    ("spec/rollout/engineArgs", {"data-parallel-size": 0}),
    (
        "spec/rollout",
        {"engineArgs": {"tensor-parallel-size": 2, "data-parallel-size": 2}, "resources": {"limits": GPU}},
    ),
    ("spec/rollout/engineArgs", {"hf-overrides": [1]}),
    ("spec/learner/podTemplate", {"containers": []}),
]


def test_a_bad_value_is_refused_at_admission_too_where_the_crd_can_say_it(api_server: Any) -> None:
    of_the_spec = [(where, value) for where, value, _, _ in BAD_VALUES if where not in ("apiVersion", "kind")]
    admitted = [(where, value) for where, value in of_the_spec if not api_server.admit(job_with((where, value)))]
    assert admitted == ONLY_A_PROGRAM_CAN_TELL


UNKNOWN_KEYS = [
    ("specs", "specs", "did you mean 'spec'?"),
    ("spec/modell", "spec.modell", "did you mean 'model'?"),
    ("spec/weight_sync", "spec.weight_sync", "did you mean 'weightSync'?"),
    ("spec/maxIterations", "spec.maxIterations", "did you mean 'algorithm.maxIterations'?"),
    ("spec/model/pth", "spec.model.pth", "did you mean 'path'?"),
    ("spec/algorithm/maxIteration", "spec.algorithm.maxIteration", "did you mean 'maxIterations'?"),
    ("spec/allocation/prior/acepted", "spec.allocation.prior.acepted", "did you mean 'accepted'?"),
    ("spec/allocation/gradNorm/params", "spec.allocation.gradNorm.params", "did you mean 'parameters'?"),
    ("spec/rollout/replica", "spec.rollout.replica", "did you mean 'replicas'?"),
    ("spec/learner/resources/limit", "spec.learner.resources.limit", "did you mean 'limits'?"),
    ("spec/runPolicy/xyz", "spec.runPolicy.xyz", "use one of: activeDeadlineSeconds, backoffLimit, cleanupPolicy"),
]


@pytest.mark.parametrize(("where", "path", "fix"), UNKNOWN_KEYS)
def test_an_unknown_key_is_refused_with_a_suggestion(where: str, path: str, fix: str) -> None:
    (problem,) = problems_of(job_with((where, 1)))
    assert problem.startswith(f"{path}: unknown field (value 1); ")
    assert fix in problem


def test_an_unknown_key_in_a_list_is_refused_with_a_suggestion() -> None:
    entries = [DATASET, {"name": "b", "path": "b.jsonl", "answerfield": "x"}]
    (problem,) = problems_of(job_with(("spec/evaluation/datasets", entries)))
    assert problem == (
        "spec.evaluation.datasets[1].answerfield: unknown field (value 'x'); did you mean 'answerField'?"
    )


def test_every_fault_has_its_line() -> None:
    faults = (("spec/model/dtype", "x"), ("spec/algorithm/name", "y"), ("spec/runPolicy/foo", 1))
    problems = problems_of(job_with(*faults))
    assert [p.split(":")[0] for p in problems] == ["spec.model.dtype", "spec.algorithm.name", "spec.runPolicy.foo"]


def test_a_huge_or_multi_line_value_becomes_one_short_line() -> None:
    for value in ("x\n" * 5000, "y" * 10**6, {"a": ["b"] * 10**4}):
        for where in ("spec/model/dtype", "spec/nothing", "spec/reward/pattern", "metadata/name"):
            for problem in problems_of(job_with((where, value))):
                assert "\n" not in problem
                assert len(problem) <= 400
                assert problem.startswith(where.replace("/", "."))
    reward = {"type": "python", "function": "a:b", "pattern": "z" * 60_000}
    (problem,) = problems_of(job_with(("spec/reward", reward)))
    assert problem.endswith("is not used by type python; remove it"), "the fix survives the shortening"


def test_an_absurdly_long_key_becomes_one_short_line() -> None:
    (problem,) = problems_of(job_with(("spec/" + "k\n" * 10**5, 1)))
    assert len(problem) <= 400
    assert "\n" not in problem


def test_no_message_names_a_python_class() -> None:
    classes = {model.__name__ for model in _models(GVMTrainingJob)} - {"GVMTrainingJob"}
    assert {"JobSpec", "ResourcesSpec", "EvaluationDataset"} <= classes
    lines = [line for where, value, _, _ in BAD_VALUES for line in problems_of(job_with((where, value)))]
    for level in ("spec", "spec/model", "spec/learner/resources", "spec/allocation/prior", "spec/evaluation/datasets"):
        for value in (None, 7, "x", [], [[]], {"x": 1}):
            is_unset = value is None and level not in ("spec", "spec/model")
            is_valid = is_unset or (level == "spec/evaluation/datasets" and value == [])
            lines += [] if is_valid else problems_of(job_with((level, value)))
    for line in lines:
        assert not any(re.search(rf"\b{name}\b", line) for name in classes), line


POSSIBLE = [
    ("a pooled pilot with lagged norms", {"pilotReuse": "pooled", "gradNorm": {"source": "lagged"}}),
    ("no pilot at all", {"pilotSamples": 0, "minSamples": 0}),
    ("reference parity with a pilot as large as the budget", PAPER | {"parity": "reference", "pilotSamples": 8}),
    ("the whole budget in the pilot and the floor", {"pilotSamples": 7, "minSamples": 1}),
    ("one sample per prompt, since uniform has no pilot", {"policy": "uniform", "samplesPerPrompt": 1}),
]


@pytest.mark.parametrize(("name", "allocation"), POSSIBLE, ids=[name for name, _ in POSSIBLE])
def test_a_possible_combination_is_accepted(name: str, allocation: dict[str, Any]) -> None:
    validate_job(job_with(("spec/allocation", {"policy": "gvm_auto"} | allocation), ("spec/algorithm/name", "raftpp")))


CROSSED = [
    (
        (("spec/algorithm/name", "grpo"), ("spec/allocation", {"policy": "uniform", "samplesPerPrompt": 1})),
        "spec.allocation.samplesPerPrompt: 1 leaves grpo nothing to compare a sample with, so nothing would be "
        "learned; set samplesPerPrompt: 2 or more, algorithm.baseline: weighted, or algorithm.name: raftpp",
    ),
    (
        (("spec/allocation", PAPER | {"parity": "reference", "pilotSamples": 0}),),
        "spec.allocation.parity: reference needs a pilot; set allocation.pilotSamples: 8",
    ),
    (
        (("spec/allocation", PAPER | {"pilotReuse": "fixed"}), ("spec/algorithm/weights", "token_mean")),
        "spec.allocation.pilotReuse: fixed does not work with algorithm.weights token_mean; "
        "set weights: prompt_mean or pilotReuse: discard",
    ),
    (
        (("spec/weightSync/backend", "nccl"), ("spec/rollout/resources/limits", {"nvidia.com/gpu": 1})),
        "spec.weightSync.backend: nccl needs GPUs for both servers and learner; set learner.resources.limits "
        "{nvidia.com/gpu: 1} or weightSync.backend: http",
    ),
]


@pytest.mark.parametrize(("changes", "message"), CROSSED)
def test_parts_that_do_not_fit_one_another_are_refused(changes: Any, message: str) -> None:
    assert problems_of(job_with(*changes)) == [message]


CURRENT = {"source": "current"}
PILOT_REUSE = [
    (PAPER | {"gradNorm": {"source": "lagged"}}, {}, "pooled"),
    (PAPER | {"gradNorm": CURRENT}, {}, "fixed"),
    (PAPER | {"gradNorm": CURRENT}, {"weights": "sequence_mean"}, "fixed"),
    (PAPER | {"gradNorm": CURRENT}, {"weights": "token_mean"}, "discard"),
    (PAPER | {"gradNorm": CURRENT, "minSamples": 0}, {}, "discard"),
    (PAPER | {"pilotReuse": "discard"}, {}, "discard"),
    ({"gradNorm": CURRENT, "samplesPerPrompt": 0.5}, {}, "pooled"),
    (PAPER | {"parity": "reference", "gradNorm": {"source": "lagged"}}, {}, "discard"),
    ({"policy": "uniform", "gradNorm": CURRENT, "samplesPerPrompt": 1}, {}, "pooled"),
]


@pytest.mark.parametrize(("allocation", "algorithm", "expected"), PILOT_REUSE)
def test_pilot_reuse_auto_is_always_a_sound_choice(
    allocation: dict[str, Any], algorithm: dict[str, Any], expected: str
) -> None:
    allocation, algorithm = {"policy": "gvm_auto"} | allocation, {"name": "raftpp"} | algorithm
    spec = validate_job(job_with(("spec/allocation", allocation), ("spec/algorithm", algorithm))).spec
    assert spec.pilot_reuse == expected


def test_gpus_are_counted_in_limits_of_any_vendor() -> None:
    limits = {"nvidia.com/gpu": "2", "amd.com/gpu": 1, "nvidia.com/mig-1g.10gb": 1, "cpu": "500m", "memory": "1.5Gi"}
    claims = [{"name": "gpus", "request": "first"}, {"name": "gpus", "request": "second"}]
    spec = validate_job(job_with(("spec/rollout/resources", {"limits": limits, "claims": claims}))).spec
    assert spec.rollout.resources.num_gpus == 6
    assert spec.learner.resources.num_gpus == 0


def test_a_job_survives_a_round_trip_by_its_field_names() -> None:
    manifest = job_with(
        ("metadata/labels", {"team": "reasoning"}),
        ("spec/allocation", {"pilotSamples": 2, "gradNorm": {"parameters": "head"}}),
        ("spec/evaluation/datasets", [DATASET]),
        ("spec/learner/adamBetas", [0.9, 0.95]),
        ("status", {"phase": "Running"}),
    )
    job = validate_job(manifest)
    dumped = job.model_dump(mode="json", exclude_unset=True)
    assert dumped == manifest
    assert validate_job(dumped) == job
    assert validate_job(job.model_dump(mode="json")) == job.model_validate(job.model_dump(mode="json"))
    assert validate_job(json.loads(job.model_dump_json())).spec == job.spec


def test_a_job_cannot_be_changed() -> None:
    job = validate_job(MINIMAL)
    with pytest.raises(ValueError, match="frozen"):
        job.spec.algorithm.seed = 3  # type: ignore[misc]  # what the test is about


def _models(model: type[BaseModel]) -> set[type[BaseModel]]:
    models = {model}
    for field in model.model_fields.values():
        for part in (field.annotation, *getattr(field.annotation, "__args__", ())):
            if isinstance(part, type) and issubclass(part, BaseModel):
                models |= _models(part)
    return models


def test_every_field_and_every_part_of_the_spec_is_described_in_the_schema() -> None:
    schema = GVMTrainingJob.model_json_schema()
    for name, definition in schema["$defs"].items():
        assert definition.get("description"), name
    for model in _models(JobSpec):
        assert issubclass(model, Contract)
        properties = (schema["$defs"][model.__name__])["properties"]
        for field, field_schema in properties.items():
            # A part that says no more than its field is described in its own place.
            content = {**schema["$defs"].get(field_schema.get("$ref", "").rpartition("/")[2], {}), **field_schema}
            assert content.get("description"), f"{model.__name__}.{field}"
            assert field == field[0].lower() + field[1:]
            assert "_" not in field
    described = schema["$defs"]["AllocationSpec"]["properties"]["alpha"]
    assert described["default"] == 1e-3
    assert described["description"].startswith("gvm_paper: regulariser α")
    assert schema["$defs"]["JobSpec"]["required"] == ["model", "dataset"]


def test_the_schema_stays_far_below_what_kubectl_apply_can_carry() -> None:
    assert len(json.dumps(GVMTrainingJob.model_json_schema())) < 128 * 1024


def test_a_job_may_leave_its_name_to_the_api_server() -> None:
    def metadata(**given: str) -> Any:
        return validate_job(job_with(("metadata", given))).metadata

    pending, created = metadata(generateName="sweep-"), metadata(generateName="sweep-", name="sweep-x7k2p")
    assert (pending.name, pending.is_generated) == ("sweep", True)
    assert (created.name, created.is_generated) == ("sweep-x7k2p", False)
    assert metadata(generateName="j" * 31).is_generated
    with pytest.raises(InvalidJobError, match=r"generateName gets five more characters, and .* has 37 characters"):
        metadata(generateName="j" * 32)
