"""The tasks on which recipes are compared, as studies without designs. Each is an example's model, data and reward."""

import shutil
from dataclasses import replace
from functools import partial
from pathlib import Path

from benchmarks.plan.published_prices import MEDIAN
from benchmarks.studies.study import Study
from benchmarks.studies.tasks import first_data, reasoning
from tests.support.job_files import Settings, read_job

ITERATIONS = 20
_EXAMPLES = Path(__file__).parents[3] / "examples"
IN_THE_LAB: Settings = {
    "model.dtype": "float32",
    "allocation.prices": {"prefilled": MEDIAN.prefilled, "trained": MEDIAN.trained},
    "reward.workers": 1,
    "rollout.engineArgs": {"block-size": 16},  # prefixes are counted as on a GPU
    "learner.zeroStage": 0,
    "weightSync.paritySamples": 1,
}
IN_BFLOAT16: Settings = IN_THE_LAB | {"weightSync.parityTolerance": 0.1}
"""For `Study.products`. That is the lowest tolerance that a model in bfloat16 gets by default."""
_PASS_AT_8: Settings = {"temperature": 1.0, "samples": 8, "passAt": [8]}


def _job(example: str, held_out: Settings) -> Settings:
    """What the example's file says about the task, and nothing about how to train."""
    spec = read_job(_EXAMPLES / f"{example}.yaml")["spec"]
    task = {section: spec[section] for section in ("model", "dataset", "reward")}
    task["rollout"] = {name: value for name, value in spec["rollout"].items() if name in ("maxResponseTokens", "stop")}
    files = {"dataset.path": "$TASK/train.jsonl", "evaluation.datasets": [{"name": "heldout"} | held_out]}
    return task | files | IN_THE_LAB | {"algorithm.maxIterations": ITERATIONS, "evaluation.everyIterations": 5}


def _copy_data(example: str, folder: Path) -> None:
    for split in ("train", "tune", "eval"):
        shutil.copy(_EXAMPLES / example / f"{split}.jsonl", folder)


def _tiny(example: str) -> Study:
    return Study(
        name=example,
        task=example,
        prepare=partial(_copy_data, example),
        job=_job(example, {"path": "$TASK/$SPLIT.jsonl", "temperature": 1.0, "samples": 4}),
        seeds=range(4300, 4312),
        sampler="lockstep",
        has_common_start=True,
        final={"greedy": {"temperature": 0, "samples": 1}, "pass": _PASS_AT_8},
        first_rate=1e-4,
    )


ARITHMETIC, SORTING, COUNTDOWN = map(_tiny, ("arithmetic", "sorting", "countdown"))
_PARTIAL_CREDIT = {"type": "python", "function": "benchmarks.studies.partial_credit:reward"}
PARTIAL_CREDIT = replace(ARITHMETIC, name="partial-credit", job=ARITHMETIC.job | {"reward": _PARTIAL_CREDIT})
FIRST = Study(
    name="first",
    task="lists",
    prepare=partial(first_data.write_lists, {"tune": range(100, 104), "eval": range(4300, 4316)}),
    job=_job("first", {"path": "$TASK/$SPLIT-$SEED.jsonl"}) | {"model.lora": {"rank": 16, "export": "adapter"}},
    seeds=range(4300, 4308),
    sampler="tree",
    has_common_start=True,
    final={"pass": _PASS_AT_8},
    first_rate=1e-4,
)
REASONING = replace(
    reasoning.TASK,
    job=reasoning.TASK.job | IN_BFLOAT16 | {"algorithm.maxIterations": ITERATIONS, "evaluation.everyIterations": 10},
    seeds=range(2906, 2912),
    products="bfloat16",
    first_rate=5e-5,
)
