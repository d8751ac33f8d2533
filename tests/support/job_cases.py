"""Jobs that an API server has to admit or refuse, and the changes that it has to admit or refuse while a job runs.

A refused one is given as changes to a minimal job, the place of the rule that refuses it, and words from its message.
"""

import copy
from pathlib import Path
from typing import Any

ROOT = Path(__file__).parents[2]
GOOD = [
    *sorted((ROOT / "examples").glob("*.yaml")),
    ROOT / "examples/ranking/job.yaml",
    ROOT / "tests/golden/rich.job.yaml",
]
MINIMAL: dict[str, Any] = {
    "apiVersion": "gvm.rlhflow.dev/v1alpha1",
    "kind": "GVMTrainingJob",
    "metadata": {"name": "arithmetic"},
    "spec": {"model": {"path": "policy"}, "dataset": {"path": "train.jsonl"}},
}
Changes = dict[str, Any]


def job_with(changes: Changes, base: dict[str, Any] = MINIMAL) -> dict[str, Any]:
    """`base` with values set at paths such as spec/model/path; None removes a value."""
    manifest = copy.deepcopy(base)
    for path, value in changes.items():
        *parents, last = path.split("/")
        target = manifest
        for parent in parents:
            target = target.setdefault(parent, {})
        target[last] = copy.deepcopy(value)
    return manifest


GPU = {"nvidia.com/gpu": 1}
ON_GPUS = {"spec/rollout/resources/limits": GPU, "spec/learner/resources/limits": GPU}
SERVED = {"serving": "adapter"}
COLOCATED = {
    "spec/rollout/colocate": True,
    "spec/rollout/replicas": 2,
    "spec/rollout/resources/limits": GPU,
    "spec/learner/processesPerNode": 2,
    "spec/learner/resources/limits": {"nvidia.com/gpu": 2, "cpu": 32},
}
PAPER = {"policy": "gvm_paper"}
RAFTPP = {"spec/algorithm/name": "raftpp"}
OWN = {"spec/allocation/policy": "my_policy"}
FITTED = {"name": "grpo", "baseline": "weighted"}
GSPO = {"loss": "gspo", "oldLogprobs": "learner"}
UNIFORM = {"spec/allocation": {"policy": "uniform", "samplesPerPrompt": 1}}
TAUGHT = {"teacher": {"path": "org/large"}, "rewardWeight": 0}
SERVED_TEACHER = {"url": "http://teacher:8000", "model": "large", "weight": 2, "clip": 5, "sizeRatio": 4}
ROLES = ("rollout", "learner", "allocator")
RANKED = {"type": "python", "function": "a:b", "scope": "group"}
_BAD_JUDGES = [
    ({"scope": "group"}, "scope group only works with type python"),
    (RANKED | {"signature": "verl"}, "scope group passes lists"),
    ({"type": "regex"}, "type regex needs `pattern`"),
    ({"type": "python"}, "type python needs `function`"),
    ({"pattern": "\bx (.+)"}, "pattern contains "),
    ({"type": "python", "function": "a:b", "pattern": "x"}, "pattern is not used"),
    ({"function": "a:b"}, "function is only used"),
    ({"type": "python", "function": "a.b"}, "function is not a function's name"),
    ({"type": "python", "function": "a/b:c"}, "function is not a function's name"),
    ({"type": "http"}, "type http needs `url`"),
    ({"url": "http://judge"}, "url and headers are only used"),
    ({"type": "http", "url": "http://me:password@judge"}, "url is not an address"),
    ({"type": "http", "url": "http://judge", "headers": {"Authorization": "Bearer 123"}}, "headers need a variable"),
]
_SET = {"name": "a", "path": "a.jsonl"}
BAD: list[tuple[Changes, str, str]] = [
    ({"metadata/name": "a" * 64}, "", "metadata.name"),
    ({"metadata/name": "7b"}, "", "metadata.name"),
    ({"metadata/name": "a.b"}, "", "metadata.name"),
    ({"metadata/name": "ab-"}, "", "metadata.name"),
    ({"spec/learner/microBatchTokens": 4095}, "spec", "learner.microBatchTokens"),
    (
        {"spec/weightSync/backend": "nccl", "spec/rollout/resources/limits": GPU},
        "spec",
        "set learner.resources.limits",
    ),
    (
        {"spec/weightSync/backend": "nccl", "spec/learner/resources/limits": {**GPU, "cpu": 8}},
        "spec",
        "set rollout.resources.limits",
    ),
    (
        {
            "spec/weightSync/backend": "nccl",
            "spec/learner/resources/limits": GPU,
            "spec/rollout/resources/limits": {"nvidia.com/gpu": "0", "cpu": 8},
        },
        "spec",
        "set rollout.resources.limits",
    ),
    ({"spec/allocation/gradNorm/parameters": "adapter"}, "spec", "parameters adapter needs model.lora"),
    ({"spec/model/lora": SERVED | {"rank": 513}}, "spec.model.lora", "more than the 512 that vLLM supports"),
    (
        {**ON_GPUS, "spec/model/lora": SERVED, "spec/weightSync/backend": "nccl"},
        "spec",
        "serving adapter does not work with weightSync.backend nccl",
    ),
    (
        {**ON_GPUS, "spec/model/lora": SERVED, "spec/model/dtype": "float32"},
        "spec",
        "serving adapter does not work with model.dtype float32 on GPUs",
    ),
    ({**COLOCATED, "spec/rollout/replicas": 3}, "spec", "rollout.colocate needs the same number of GPUs"),
    ({**COLOCATED, "spec/learner/replicas": 2}, "spec", "rollout.colocate needs the same number of GPUs"),
    ({**COLOCATED, "spec/learner/zeroStage": 3}, "spec", "rollout.colocate works only with"),
    ({**COLOCATED, "spec/weightSync/backend": "nccl"}, "spec", "rollout.colocate puts servers and learner on the same"),
    (
        {"spec/learner/resources/claims": [{"name": "a"}, {"name": "b"}], "spec/learner/processesPerNode": 1},
        "spec",
        "processesPerNode does not match",
    ),
    ({"spec/learner/resources/limits": {"nvidia.com/mig-1g.10gb": "1k"}}, "spec.learner.resources", "whole number"),
    (
        {"spec/allocation": {**PAPER, "pilotReuse": "fixed"}, "spec/algorithm/name": "grpo"},
        "spec",
        "allocation.minSamples is too low for pilotReuse fixed",
    ),
    (
        {"spec/allocation/pilotReuse": "fixed", "spec/algorithm/weights": "token_mean"},
        "spec",
        "allocation.pilotReuse fixed",
    ),
    ({"spec/dataset": {}}, "spec.dataset", "path is missing"),
    ({"spec/dataset/sources": [_SET]}, "spec.dataset", "path is not used"),
    ({"spec/dataset": {"sources": [_SET, _SET]}}, "spec.dataset", "is used twice"),
    ({"spec/dataset": {"sources": [_SET | {"promptTemplate": "Solve!"}]}}, "spec.dataset.sources[]", "no column"),
    ({"spec/dataset": {"sources": [_SET | {"rewards": ["a"]}]}}, "spec", "dataset.sources.rewards"),
    ({"spec/evaluation": {"datasets": [_SET | {"rewards": ["a"]}]}}, "spec", "evaluation.datasets.rewards"),
    ({"spec/evaluation": {"datasets": [_SET | {"source": "a"}]}}, "spec", "datasets.source"),
    ({"spec/evaluation": {"datasets": [_SET | {"passAt": [2]}]}}, "spec.evaluation.datasets[]", "passAt"),
    ({"spec/evaluation": {"datasets": [], "stop": {"patience": 1}}}, "spec.evaluation", "stop needs"),
    ({"spec/evaluation": {"datasets": [_SET], "stop": {}}}, "spec.evaluation.stop", "or patience"),
    (
        {"spec/evaluation": {"datasets": [_SET], "metric": "accuracy", "stop": {"atReward": 0}}},
        "spec.evaluation",
        "another metric",
    ),
    (
        {"spec/evaluation": {"datasets": [_SET], "metric": "reward", "stop": {"atAccuracy": 1}}},
        "spec.evaluation",
        "another metric",
    ),
    (
        {"spec/evaluation": {"datasets": [_SET], "stop": {"patience": 1}}, "spec/storage/keepBest": False},
        "spec",
        "evaluation.stop names",
    ),
    ({"spec/dataset/promptTemplate": "Solve!"}, "spec.dataset", "promptTemplate"),
    ({"spec/dataset/promptTemplate": "Solve {}!"}, "spec.dataset", "promptTemplate"),
    *(({"spec/reward": judge}, "spec.reward", words) for judge, words in _BAD_JUDGES),
    *(
        ({"spec/reward": {"parts": [judge | {"name": "a"}]}}, "spec.reward.parts[]", words)
        for judge, words in _BAD_JUDGES
    ),
    *(
        (RAFTPP | {"spec/reward": reward, "spec/allocation": allocation}, "spec", words)
        for reward in (RANKED, {"parts": [RANKED | {"name": "a"}]})
        for allocation, words in (
            ({"policy": "my_policy"}, "may sample a prompt only once or in two stages"),
            (PAPER, "may sample a prompt only once or in two stages"),
            ({"policy": "uniform", "samplesPerPrompt": 1}, "leaves a reward with scope group nothing"),
            ({"policy": "gvm_auto"}, "draws one sample per prompt"),
        )
    ),
    ({"spec/reward": {"type": "exact", "parts": [{"name": "a"}]}}, "spec.reward", "parts replace type"),
    ({"spec/reward": {"acceptBy": "a", "parts": [{"name": "a"}, {"name": "a"}]}}, "spec.reward", "is used twice"),
    ({"spec/reward": {"parts": [{"name": "a"}, {"name": "b"}]}}, "spec.reward", "parts need acceptBy"),
    ({"spec/reward": {"acceptBy": "b", "parts": [{"name": "a"}]}}, "spec.reward", "acceptBy is not the name"),
    ({"spec/dataset/systemPrompt": "Use \boxed{}."}, "spec.dataset", "systemPrompt contains "),
    ({"spec/dataset/promptTemplate": "{prompt} \frac"}, "spec.dataset", "promptTemplate contains "),
    (
        {"spec/algorithm": {"updatesPerIteration": 5, "promptsPerIteration": 4}},
        "spec.algorithm",
        "updatesPerIteration exceeds",
    ),
    ({"spec/algorithm": {"name": "raft", "loss": "cispo"}}, "spec.algorithm", "but name raft has none"),
    (OWN | {"spec/algorithm": TAUGHT}, "spec", "algorithm.teacher does not work with "),
    (UNIFORM | {"spec/algorithm": TAUGHT | {"teacher": {}}}, "spec.algorithm.teacher", "path or url is needed"),
    (
        UNIFORM | {"spec/algorithm": TAUGHT | {"teacher": {"url": "http://me:key@teacher"}}},
        "spec.algorithm.teacher",
        "url is not an address",
    ),
    (
        UNIFORM | {"spec/algorithm": TAUGHT | {"teacher": SERVED_TEACHER}, "spec/rollout/temperature": 0.7},
        "spec",
        "algorithm.teacher.url scores at temperature 1",
    ),
    (UNIFORM | RAFTPP | {"spec/algorithm/teacher/path": "t"}, "spec.algorithm", "set name: grpo, or rewardWeight: 0"),
    (UNIFORM | {"spec/algorithm": TAUGHT | FITTED}, "spec.algorithm", "remove baseline"),
    (UNIFORM | {"spec/algorithm": TAUGHT | {"replay": {"responsesPerIteration": 4}}}, "spec.algorithm", "replay"),
    (UNIFORM | {"spec/algorithm": {"name": "grpo", "teacher": {"path": "t"}}}, "spec", "nothing to compare a sample"),
    ({"spec/model/path": "job://team/first/best"}, "spec.model", "does not name a job's model"),
    (
        UNIFORM | {"spec/algorithm": TAUGHT | {"teacher": {"path": "job:a"}}},
        "spec.algorithm.teacher",
        "write job://NAME",
    ),
    ({"spec/algorithm/rewardWeight": 0}, "spec.algorithm", "needs a teacher; add teacher"),
    ({"spec/algorithm/loss": "cispo2"}, "spec.algorithm", "write clip, gspo, cispo, dppo or package.module:function"),
    (UNIFORM | {"spec/algorithm": {"name": "rloo", "advantage": "a.py"}}, "spec.algorithm", "is not a function's name"),
    (
        UNIFORM | RAFTPP | {"spec/algorithm/advantage": "own:f"},
        "spec.algorithm",
        "advantage compares all samples of a prompt",
    ),
    (
        {"spec/allocation": PAPER, "spec/algorithm": {"name": "grpo", "advantage": "own:f"}},
        "spec",
        "algorithm.advantage is biased ",
    ),
    ({"spec/algorithm/loss": "gspo"}, "spec.algorithm", "set oldLogprobs: learner"),
    (RAFTPP | {"spec/algorithm/baseline": "weighted"}, "spec.algorithm", "is for grpo, dr_grpo, rloo"),
    ({"spec/algorithm": FITTED | {"weights": "sequence_mean"}}, "spec.algorithm", "set weights: prompt_mean"),
    ({"spec/algorithm": FITTED | {"maskTruncated": True}}, "spec.algorithm", "is biased with maskTruncated"),
    ({"spec/algorithm": FITTED | GSPO}, "spec.algorithm", "is biased with loss gspo"),
    ({"spec/algorithm": FITTED, "spec/allocation": PAPER}, "spec", "is biased with allocation.policy gvm_paper"),
    (
        {
            "spec/algorithm": {"samplesPerIteration": 64, "promptsPerIteration": 8},
            "spec/allocation/samplesPerPrompt": 4,
        },
        "spec",
        "is not promptsPerIteration",
    ),
    ({"spec/algorithm/importanceCap": 0.5}, "spec.algorithm", "importanceCap below 1"),
    (
        {"spec/algorithm": {"maxStaleness": 1, "importanceCap": 0, "oldLogprobs": "learner"}},
        "spec.algorithm",
        "which nothing corrects for",
    ),
    (
        {"spec/algorithm": {"maxStaleness": 1, "importanceCap": 0, "name": "raft"}},
        "spec.algorithm",
        "which nothing corrects for",
    ),
    (
        {"spec/algorithm/maxStaleness": 1, "spec/allocation": PAPER},
        "spec",
        "algorithm.maxStaleness above 0 draws samples while",
    ),
    ({"spec/allocation": PAPER | {"minSamples": 65}}, "spec.allocation", "maxSamples is less than minSamples"),
    ({"spec/allocation": {"parity": "reference", "policy": "uniform"}}, "spec.allocation", "set policy: gvm_paper"),
    ({"spec/allocation/parity": "reference", "spec/model/lora": {}}, "spec.allocation", "set policy: gvm_paper"),
    ({"spec/allocation": PAPER | {"parity": "reference", "pilotSamples": 0}}, "spec", "needs a pilot"),
    ({"spec/allocation": PAPER | {"pilotSamples": 8}}, "spec.allocation", "pilotSamples and minSamples exceed"),
    (
        {"spec/algorithm/name": "grpo", "spec/allocation": {"policy": "uniform", "samplesPerPrompt": 1}},
        "spec",
        "allocation.samplesPerPrompt 1 leaves",
    ),
    (
        {"spec/allocation": PAPER | {"revisitPilotSamples": 8}},
        "spec.allocation",
        "revisitPilotSamples and minSamples exceed",
    ),
    ({"spec/allocation": {"samplesPerPrompt": 8, "maxSamples": 7}}, "spec.allocation", "exceeds maxSamples"),
    ({"spec/allocation": {"policy": "uniform", "samplesPerPrompt": 1.5}}, "spec.allocation", "is not a whole number"),
    (
        {"spec/allocation": PAPER | {"pilotReuse": "pooled", "gradNorm": {"source": "current"}}},
        "spec.allocation",
        "pilotReuse pooled is biased",
    ),
    (
        {
            "spec/allocation": PAPER
            | {
                "pilotReuse": "pooled",
                "gradNorm": {"source": "current"},
                "pilotSamples": 0,
                "revisitPilotSamples": 1,
            }
        },
        "spec.allocation",
        "pilotReuse pooled is biased",
    ),
    (
        {"spec/allocation": PAPER | {"pilotReuse": "fixed", "minSamples": 0}},
        "spec.allocation",
        "pilotReuse fixed needs",
    ),
    ({"spec/dataset/imageField": "image", "spec/environment/agent": "a:b"}, "spec", "does not work with images"),
    (UNIFORM | {"spec/dataset/imageField": "image", "spec/algorithm": TAUGHT}, "spec", "does not work with images"),
    ({"spec/sft/steps": 1, "spec/dataset/imageField": "image"}, "spec", "does not work with images"),
    ({"spec/sft": {"steps": 1, "dataset": {"path": "a", "imageField": "image"}}}, "spec", "does not work with images"),
    ({"spec/algorithm/maxIterations": 0}, "spec", "0 trains nothing"),
    (
        {
            "spec/sft": {"steps": 1, "dataset": {"path": "a"}},
            "spec/dataset": {"sources": [_SET | {"systemPrompt": "b"}]},
        },
        "spec",
        "their own templates",
    ),
    ({"spec/reward/acceptBy": "a"}, "spec.reward", "acceptBy is not the name"),
    *(
        ({"spec/dataset": {"sources": [_SET | {field: "\boxed{prompt}"}]}}, "spec.dataset.sources[]", "control")
        for field in ("systemPrompt", "promptTemplate")
    ),
    ({"spec/rollout/topP": 0.95}, "spec.rollout", "topP other than 1"),
    (
        {"spec/learner": {"offloadActivations": True, "gradientCheckpointing": False}},
        "spec",
        "needs learner.gradientCheckpointing",
    ),
    ({"spec/learner/offload": "all"}, "spec", "offload all needs learner.zeroStage 3"),
    (
        {"spec/learner/resources/limits": {"nvidia.com/gpu": "8"}, "spec/learner/processesPerNode": 1},
        "spec",
        "processesPerNode does not match",
    ),
    (
        {"spec/learner": {"resources": {"limits": {"nvidia.com/gpu": 2, "amd.com/gpu": 2}}, "processesPerNode": 2}},
        "spec",
        "processesPerNode does not match",
    ),
    (
        {"spec/evaluation/datasets": [{"name": "b", "path": "x", "samples": 4}]},
        "spec.evaluation.datasets[]",
        "samples at temperature 0",
    ),
    (
        {"spec/storage": {"existingClaim": "data", "volume": {"nfs": {}}}},
        "spec.storage",
        "existingClaim cannot be combined",
    ),
    ({"spec/environment": {"maxTurns": 2}}, "spec.environment", "needs `tools`"),
    ({"spec/environment": {"agent": "own:Agent", "class": "own:Tools"}}, "spec.environment", "calls its own tools"),
    ({"spec/environment": {"agent": "own:Agent", "tools": ["own:add"]}}, "spec.environment", "calls its own tools"),
    ({"spec/allocation/knownRates": {}}, "spec.allocation.knownRates", "exactly one of column and path"),
    (OWN | {"spec/allocation/knownRates": {"column": "rate"}}, "spec.allocation", "set policy: gvm_auto"),
    (
        {"spec/allocation": {"policy": "gvm_auto", "minSamples": 4, "maxSamples": 2}},
        "spec.allocation",
        "is less than minSamples",
    ),
    (
        {"spec/allocation": {"policy": "gvm_auto", "maxSamples": 1}, "spec/algorithm/baseline": "group"},
        "spec",
        "nothing to compare a sample with",
    ),
    ({"spec/code": {"configMap": "task", "volume": {"nfs": {}}}}, "spec.code", "configMap cannot be combined"),
    (
        {"spec/storage/mirror": {"url": "s3://a"}, "spec/learner/env": [{"name": "AWS_SESSION_TOKEN", "value": "x"}]},
        "spec",
        "learner.env gives the value of a store's key",
    ),
    (
        {"spec/storage": {"volume": {"emptyDir": {}}}},
        "spec.storage",
        "belongs to a single pod",
    ),
    *(
        case
        for role in ROLES
        for case in (
            (
                {f"spec/{role}/resources/limits": {"nvidia.com/gpu": "1k"}},
                f"spec.{role}.resources",
                "not a whole number",
            ),
            (
                {f"spec/{role}/resources/requests": GPU},
                f"spec.{role}.resources",
                "differs from limits",
            ),
            (
                {f"spec/{role}/resources": {"requests": {"amd.com/gpu": 1}, "limits": {"amd.com/gpu": 2}}},
                f"spec.{role}.resources",
                "differs from limits",
            ),
            (
                {f"spec/{role}/env": [{"name": "A"}, {"name": "GVM_RUN_DIR", "value": "x"}]},
                f"spec.{role}",
                "GVM_* is set by the operator",
            ),
            (
                {f"spec/{role}/volumes": [{"name": "data", "emptyDir": {}}, {"name": "run"}]},
                f"spec.{role}",
                "is already used",
            ),
        )
    ),
]
LIMITS_BELOW_REQUESTS: list[tuple[str, str | int, str | int]] = [
    ("memory", "4Gi", "8Gi"),
    ("memory", "1G", "1Gi"),
    ("memory", "1Pi", "1E"),
    ("cpu", "1500m", 2),
    ("ephemeral-storage", "1e3", "1.5k"),
]
"""Resource, limit and request. Only the models refuse these, because the CRD's rules cannot compare quantities."""
GOOD_CHANGES: list[Changes] = [
    {
        "spec/rollout/resources/requests": {"memory": "2Gi", "cpu": "700m", "ephemeral-storage": "1Ti"},
        "spec/rollout/resources/limits": {"memory": "2048Mi", "cpu": "0.7"},
    },
    UNIFORM | {"spec/model/path": "job://lr-1", "spec/algorithm": TAUGHT | {"teacher": {"path": "job://large/12"}}},
    UNIFORM | {"spec/algorithm": TAUGHT | {"name": "grpo", "teacher": {"path": "org/large", "revision": "main"}}},
    {"spec/algorithm": {"name": "grpo", "teacher": SERVED_TEACHER}, "spec/allocation/policy": "uniform"},
    UNIFORM | {"spec/algorithm": {"name": "grpo", "advantage": "task.own:centred", "rewardWeight": 1}},
    {"spec/algorithm": {"name": "raft", "loss": "task.own:loss"}},
    {"spec/algorithm": FITTED, "spec/allocation": {"policy": "uniform", "samplesPerPrompt": 1}},
    {"spec/algorithm": FITTED | {"baseline": "weighted", "loss": "cispo"}, "spec/allocation/maxSamples": 1},
    {"spec/algorithm": GSPO | {"name": "grpo", "maskMismatchAbove": 0.1}},
    {"spec/runPolicy/suspend": True},
    {"metadata/name": "a"},
    {"metadata/name": "a-7-b"},
    {"spec/learner/microBatchTokens": 4096},
    {"spec/dataset/promptTemplate": "Löse {aufgäbe}!"},
    {"spec/dataset/promptTemplate": "{First number}+{Second number}="},
    {"spec/reward": {"type": "python", "function": "a_b.c:d"}},
    {"spec/reward": {"type": "exact", "pattern": "#(.*)"}},
    {"spec/reward": {"pattern": "(\\d+)$"}},
    {"spec/dataset/systemPrompt": "Use \\boxed{}.\n\tAlways."},
    {"spec/reward": {"type": "exact"}},
    {"spec/reward": {"type": "regex", "pattern": "{answer}$"}},
    {"spec/allocation": PAPER | {"pilotSamples": 7, "minSamples": 1}},
    {"spec/allocation": {"samplesPerPrompt": 0.5, "maxSamples": 8, "exploration": 0}},
    {"spec/allocation": {"policy": "my_policy", "samplesPerPrompt": 0.5}, "spec/algorithm/name": "grpo"},
    RAFTPP | UNIFORM,
    {"spec/algorithm": {"maxStaleness": 1, "oldLogprobs": "learner", "name": "raft"}},
    {"spec/algorithm": {"maxStaleness": 1, "importanceCap": 0}},
    {"spec/algorithm/maxStaleness": 4},
    {"spec/algorithm/replay": {"responsesPerIteration": 0, "maxAge": 4}},
    {"spec/allocation": PAPER | {"parity": "reference", "pilotSamples": 8}},
    {"spec/allocation": PAPER | {"parity": "reference", "maxSamples": 8}},
    {"spec/allocation": {"policy": "uniform", "pilotReuse": "pooled", "gradNorm": {"source": "current"}}},
    {"spec/allocation": {"policy": "uniform", "pilotReuse": "fixed", "minSamples": 0}},
    {"spec/algorithm/name": "grpo", "spec/allocation": {"policy": "uniform", "samplesPerPrompt": 2}},
    {"spec/allocation": {"pilotReuse": "pooled", "gradNorm": {"source": "current"}, "pilotSamples": 0}},
    {"spec/allocation": {"pilotReuse": "fixed", "minSamples": 0, "pilotSamples": 0}},
    {"spec/rollout": {"temperature": 0.7, "topP": 1.0, "stop": ["</answer>"], "stopTokenIds": [2]}},
    {"spec/dataset/imageField": "image", "spec/model/processorKwargs": {"size": {"longest_edge": 512}}},
    {"spec/learner": {"offload": "all", "zeroStage": 3}},
    {"spec/learner": {"offloadActivations": True, "gradientCheckpointing": True}},
    {"spec/learner": {"processesPerNode": 4, "resources": {"limits": {"nvidia.com/gpu": "4"}, "requests": {"cpu": 1}}}},
    {"spec/learner": {"processesPerNode": 4, "resources": {"limits": {"nvidia.com/gpu": 0, "memory": "1.5Gi"}}}},
    {"spec/rollout/resources": {"requests": {"nvidia.com/gpu": 1}, "limits": {"nvidia.com/gpu": "1"}}},
    {"spec/evaluation/datasets": [{"name": "b", "path": "x", "samples": 4, "temperature": 1}]},
    {"spec/storage": {"existingClaim": "data", "volume": {}}},
    {"spec/storage": {"volume": {"hostPath": {"path": "/data"}}}},
    {"spec/rollout/env": [{"name": "GVMX", "value": ""}, {"name": "B", "valueFrom": {"fieldRef": {"fieldPath": "x"}}}]},
    {"spec/model/revision": None},
    {
        "spec/weightSync/backend": "nccl",
        "spec/rollout/resources": {"claims": [{"name": "gpu", "request": "one"}]},
        "spec/learner/resources": {"limits": {"nvidia.com/mig-3g.40gb": 1}},
    },
    {"spec/learner/resources/limits": {"nvidia.com/gpu": 8}},
    {"spec/learner": {"processesPerNode": 2, "resources": {"claims": [{"name": "a"}, {"name": "b"}]}}},
    COLOCATED,
    {"spec/rollout/colocate": True},
    COLOCATED | {"spec/learner/offload": "optimizer"},
    COLOCATED | {"spec/algorithm/maxStaleness": 1},
    {"spec/evaluation": {"stop": {"patience": 1}}},
    {"spec/evaluation": {"datasets": [{"name": "heldout", "holdOut": 5}]}},
    {"spec/evaluation": {"datasets": [_SET], "metric": "reward", "stop": {"atReward": 0}}},
    {"spec/evaluation": {"datasets": [_SET], "stop": {"atReward": 0}}},
    {"spec/allocation": PAPER | {"parity": "reference", "maxSamples": 4}},
    {"spec/algorithm/name": "grpo", "spec/allocation": {"policy": "uniform", "pilotReuse": "fixed"}},
    {"spec/model/lora": {}},
    {"spec/model/lora": SERVED | {"rank": 512}, "spec/model/dtype": "float32"},
    {**ON_GPUS, "spec/model/lora": SERVED, "spec/allocation/gradNorm/parameters": "adapter"},
    {"spec/model/lora": {"rank": 8, "targetModules": ["q_proj"], "export": "adapter"}},
]

STARTED = {"phase": "Running", "startTime": "2026-01-01T00:00:00Z"}
RUNNING = job_with(
    {
        "status": STARTED,
        "spec/algorithm": {
            "name": "raftpp",
            "baseline": "group",
            "samplesPerIteration": 128,
            "promptsPerIteration": 256,
            "updatesPerIteration": 4,
            "maxStaleness": 0,
            "clipLow": 0.2,
            "clipHigh": 0.2,
        },
        "spec/learner": {
            "learningRate": 1e-6,
            "warmupSteps": 0,
            "adamEpsilon": 1e-8,
            "microBatchTokens": 16384,
            "gradientCheckpointing": False,
        },
        "spec/reward/parts": [{"name": "a"}],
        "spec/evaluation/datasets": [{"name": "a", "path": "x"}, {"name": "b", "path": "x"}],
    }
)
WRITTEN_OUT = job_with(
    {
        "spec/model/revision": "v1",
        "spec/dataset/shuffle": True,
        "spec/reward/parts": [{"name": "a", "weight": 1, "arguments": {}}],
        "spec/reward/arguments": {},
        "spec/reward/workers": 2,
        "spec/allocation/gradNorm/source": "lagged",
        "spec/weightSync/backend": "http",
        "spec/evaluation/everyIterations": 5,
        "spec/rollout": {
            **{"colocate": False, "maxResponseTokens": 64, "sharedMemory": "8Gi", "temperature": 1.0, "topP": 1.0},
            **{"stop": [], "stopTokenIds": [], "concurrency": 8, "requestTimeoutSeconds": 8, "requestRetries": 8},
        },
        "spec/allocator/requestTimeoutSeconds": 8,
        "spec/learner": {
            **RUNNING["spec"]["learner"],
            **{"replicas": 1, "processesPerNode": 1, "weightDecay": 0.0, "maxGradNorm": 1.0, "zeroStage": 2},
            **{"collectiveTimeoutSeconds": 8, "learningRateSchedule": "constant", "adamBetas": [0.9, 0.99]},
            **{"compile": False, "reduceOncePerUpdate": False, "offload": "none", "deepspeed": {}},
            **{"sharedMemory": "8Gi", "stopOnCollapse": False},
        },
        "spec/storage": {
            **{"size": "8Gi", "accessModes": ["ReadWriteMany"], "checkpointEveryIterations": 5, "keepLast": 2},
            **{"keepBest": True, "saveSamples": True},
        },
    },
    RUNNING,
)
"""It states each field of `FROZEN` that would keep its run's value, so that the API server can compare it."""
POD_CHANGES: Changes = {
    "image": "other:1",
    "imagePullPolicy": "Never",
    "imagePullSecrets": [{"name": "hub"}],
    "resources": {"limits": {"cpu": 1}},
    "env": [{"name": "A", "valueFrom": {"fieldRef": {"fieldPath": "status.podIP"}}}],
    "envFrom": [{"secretRef": {"name": "hub"}}],
    "nodeSelector": {"gpu": "h100"},
    "tolerations": [{"operator": "Exists"}],
    "affinity": {"nodeAffinity": {}},
    "volumes": [{"name": "data", "emptyDir": {}}],
    "volumeMounts": [{"name": "data", "mountPath": "/data"}],
    "securityContext": {"runAsUser": 7},
    "priorityClassName": "high",
    "schedulerName": "volcano",
    "maxUnavailable": 1,
    "podTemplate": {"spec": {"hostNetwork": True}},
}
FROZEN_FIELDS: dict[str, Changes] = {
    "rollout": {
        **POD_CHANGES,
        "colocate": True,
        "maxResponseTokens": 7,
        "sharedMemory": "1Gi",
        "temperature": 0.5,
        "topP": 0.5,
        "stop": ["x"],
        "stopTokenIds": [7],
        "concurrency": 7,
        "requestTimeoutSeconds": 7,
        "requestRetries": 7,
        "engineArgs": {"max-num-seqs": 7},
    },
    "allocator": {**POD_CHANGES, "requestTimeoutSeconds": 7},
    "learner": {
        **POD_CHANGES,
        **dict.fromkeys(("replicas", "processesPerNode", "warmupSteps", "microBatchTokens"), 7),
        **dict.fromkeys(("learningRate", "weightDecay", "maxGradNorm", "collectiveTimeoutSeconds"), 0.5),
        "zeroStage": 3,
        "learningRateSchedule": "cosine",
        "adamBetas": [0.5, 0.5],
        "adamEpsilon": 1e-15,
        "gradientCheckpointing": True,
        "compile": True,
        "offloadActivations": False,
        "reduceOncePerUpdate": True,
        "offload": "optimizer",
        "deepspeed": {"a": 1},
        "sharedMemory": "1Gi",
        "reportTo": ["wandb"],
        "stopOnCollapse": True,
    },
    "storage": {
        "existingClaim": "other",
        "size": "7Gi",
        "storageClassName": "other",
        "accessModes": ["ReadWriteOnce"],
        "volume": {"nfs": {}},
        "checkpointEveryIterations": 7,
        "keepLast": 7,
        "keepBest": False,
        "saveSamples": False,
        "mirror": {"url": "s3://bucket/run"},
    },
}
FROZEN: list[tuple[str, Any, str]] = [
    *(
        (f"spec/{section}/{name}", value, f"spec.{'*' if name in POD_CHANGES else section}.{name}")
        for section, fields in FROZEN_FIELDS.items()
        for name, value in fields.items()
    ),
    ("spec/model/path", "other", "spec.model"),
    ("spec/model/revision", "v2", "spec.model"),
    ("spec/dataset/shuffle", False, "spec.dataset"),
    ("spec/reward/workers", 7, "spec.reward.workers"),
    ("spec/reward/parts", [{"name": "a", "weight": 2}], "spec.reward.parts[].weight"),
    ("spec/reward/parts", [{"name": "a", "arguments": {"a": 1}}], "spec.reward.arguments (or a part's)"),
    ("spec/reward/parts", [{"name": "a", "timeoutSeconds": 7}], "spec.reward.timeoutSeconds (or a part's)"),
    ("spec/reward/parts", [{"name": "b"}], "spec.reward.parts[].name"),
    ("spec/reward/arguments", {"a": 1}, "spec.reward.arguments (or a part's)"),
    ("spec/algorithm/clipLow", 0.1, "spec.algorithm.clipLow"),
    ("spec/algorithm/teacher", {"path": "t"}, "spec.algorithm.teacher"),
    ("spec/allocation/gradNorm/source", "current", "spec.allocation"),
    ("spec/weightSync/backend", "filesystem", "spec.weightSync.backend"),
    ("spec/evaluation/everyIterations", 7, "spec.evaluation"),
    ("spec/evaluation/datasets", RUNNING["spec"]["evaluation"]["datasets"][::-1], "spec.evaluation"),
    ("spec/environment", {"class": "tools:Calculator"}, "spec.environment"),
    ("spec/sft", {"steps": 1}, "spec.sft"),
    ("spec/code", {"configMap": "task"}, "spec.code"),
    ("spec/commonMetadata", {"labels": {"team": "a"}}, "spec.commonMetadata"),
    ("spec/managedBy", "kueue.x-k8s.io/multikueue", "spec.managedBy"),
]
MUTABLE_VALUES: Changes = {
    "spec/rollout/replicas": 4,
    "spec/suspend": True,
    "spec/storage/claimRetentionPolicy": "Retain",
    "spec/runPolicy": {"backoffLimit": 7, "cleanupPolicy": "None", "ttlSecondsAfterFinished": 60},
}


RETIRED_SPECS: list[tuple[dict[str, Any], str]] = [
    ({"allocation": {"policy": "gvm"}}, "retired; set policy: gvm_auto"),
    ({"allocation": {"tokensPerPrompt": 200.5}}, "set samplesPerPrompt to it divided"),
    ({"allocation": {"policy": "uniform", "schedule": "two_stage"}}, "policy gvm_paper has two stages"),
    ({"allocation": {"cost": "prefill"}}, "prefill and training always count"),
    ({"allocation": {"discountPer": "visit"}}, "the discount is per iteration"),
    ({"algorithm": {"partialCredit": False}}, "rewards always count in full"),
    ({"algorithm": {"baseline": "token"}}, "set baseline: weighted"),
    ({"model": {"chatTemplateArgs": {"enable_thinking": False}}}, "chatTemplateKwargs"),
]
"""Sections with a retired field or value, and words of the refusal."""
