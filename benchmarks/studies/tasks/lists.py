"""What gvm_auto saves on a pretrained model: SmolLM2-135M reverses lists, many of them solved or out of reach.

The protocol is that of `waste`, with GRPO and six seeds. All runs start from one supervised adapter.
"""

from dataclasses import replace
from pathlib import Path

from benchmarks.job_files import Settings
from benchmarks.studies.study import NUM_SAMPLES, Design, Study, sampling, usual_settings
from benchmarks.studies.tasks.lists_data import LENGTHS, MODEL, TEMPLATE, exact_figures, write_lists
from benchmarks.studies.tasks.warm_up import write_warmed_adapter

_WIDTHS = ("uniform-4", "uniform-2", "uniform-8")
_LOW_RATE = 5e-5
_JOB: Settings = {
    "model": {"path": "$TASK/warmed", "dtype": "float32", "lora": {"rank": 16, "export": "adapter"}},
    "dataset": {"path": "$TASK/train.jsonl", "useChatTemplate": False, "promptTemplate": TEMPLATE},
    "dataset.maxPromptTokens": 16,
    "reward": {"type": "exact", "workers": 1},
    "algorithm": {"name": "grpo", "maxIterations": 16, "updatesPerIteration": 1},
    # Prefixes are counted as on a GPU.
    "rollout": {"maxResponseTokens": max(LENGTHS) + 1, "stop": ["\n"], "engineArgs": {"block-size": 16}},
    # The scale of the gradient depends on the design, and only Adam ignores it.
    "learner": {"adamEpsilon": 1e-15, "maxGradNorm": 1e6, "zeroStage": 0, "microBatchTokens": 1024},
    "weightSync": {"paritySamples": 1},
    "evaluation": {
        "everyIterations": 4,
        "datasets": [{"name": "heldout", "path": "$TASK/heldout.jsonl", "temperature": 1.0}],
    },
}


def _prepare(folder: Path) -> None:
    write_lists(folder)
    write_warmed_adapter(COMPARISON, folder, MODEL, steps=10)


COMPARISON = Study(
    name="lists-grpo",
    task="lists",
    prepare=_prepare,
    job=_JOB,
    designs={name: Design(usual_settings("grpo")[name]) for name in (*_WIDTHS, "gvm_auto")},
    seeds=range(3300, 3306),
    sampler="tree",
    exact=exact_figures,
    final={"sampled": {}},
    first_rate=_LOW_RATE,
    tie=0.002,
    references=_WIDTHS,
    baseline="uniform-8",
    target="best",
)
_DOUBLED = replace(
    COMPARISON,
    name="lists-doubled",
    job=_JOB | {"evaluation.everyIterations": 16, "evaluation.beforeTraining": False},
    designs={
        "uniform-4": Design(sampling("uniform", 4), _LOW_RATE),
        "uniform-4+doubled": Design(sampling("uniform", 4, 2 * NUM_SAMPLES), _LOW_RATE),
    },
    seeds=range(100, 106),
    final={},
    references=["uniform-4"],
    baseline=None,
    target=None,
)
"""Whether the task can tell designs apart: twice the samples must be clearly ahead, on tuning seeds."""
_AT_LOW_RATE = replace(
    COMPARISON,
    name="lists-low-rate",
    designs={name: Design(usual_settings("grpo")[name], _LOW_RATE) for name in ("uniform-4", "gvm_auto")},
    seeds=range(3400, 3406),
    references=["uniform-4"],
    baseline="uniform-4",
)
"""At the rate of `_DOUBLED`, where runs vary far less than at the tuned rates, and plain widths hardly differ."""
STUDIES = [_DOUBLED, COMPARISON, _AT_LOW_RATE]
