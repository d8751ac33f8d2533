"""SmolLM2-135M calculates in steps, as in examples/reasoning.yaml. All runs start from one supervised adapter.

Each seed has its own 160 held-out problems with four samples each. So sampling adds a standard error of at most .02 to
an evaluation, and the choice of problems averages out over the seeds. Only the uniform widths are tuned. gvm_paper gets
the learning rate of groups of 8, so tuning cannot favour it.
"""

import importlib
import random
import re
from dataclasses import replace
from itertools import chain, islice, zip_longest
from pathlib import Path

from benchmarks.studies.records import write_rows
from benchmarks.studies.study import Design, Study, sampling
from benchmarks.studies.tasks.warm_up import write_warmed_adapter
from tests.support.job_files import Settings

_MODEL = "HuggingFaceTB/SmolLM2-135M-Instruct"
_SEEDS = {"tune": range(100, 101), "eval": range(2900, 2906)}
_NUM_TRAINING = 512
"""As many prompts as the example has."""
_JOB: Settings = {
    "model": {"path": "$TASK/warmed", "dtype": "float32", "lora": {"rank": 16, "export": "adapter"}},
    "dataset": {
        "path": "$TASK/train-raftpp.jsonl",
        "idField": "id",
        "useChatTemplate": False,
        "maxPromptTokens": 64,
        "promptTemplate": "Q: {prompt}\nA:",
    },
    "reward": {"type": "exact", "pattern": r"(\d+)\D*$", "workers": 1},
    "algorithm": {"updatesPerIteration": 1, "replay": {"responsesPerIteration": 0}},
    "rollout": {"maxResponseTokens": 46, "stop": ["\n"], "engineArgs": {"block-size": 16}},  # counted as on a GPU
    # The scale of the gradient depends on the design, and only Adam ignores it.
    "learner": {"adamEpsilon": 1e-15, "maxGradNorm": 1e6, "zeroStage": 0, "microBatchTokens": 1024},
    "evaluation": {
        "datasets": [{"name": "heldout", "path": "$TASK/$SPLIT-$SEED.jsonl", "temperature": 1.0, "samples": 4}],
    },
}


def _prepare(folder: Path) -> None:
    _write_problems(folder)
    write_warmed_adapter(STUDIES[0], folder, _MODEL, steps=12)


def _write_problems(folder: Path) -> None:
    """No problem is in two files, except that all held-out sets share those of one step, of which few exist."""
    splits = importlib.import_module("examples.reasoning.generate").draw_splits(0, num_train=4096)
    write_rows(folder / "sft.jsonl", splits["sft"])
    random.Random(0).shuffle(splits["train"])
    by_steps = [iter([row for row in splits["train"] if row["prompt"].count(",") == n]) for n in range(1, 6)]
    in_turns = chain.from_iterable(zip_longest(*by_steps))
    pool = list(islice(filter(None, in_turns), _NUM_TRAINING))
    write_rows(folder / "train-raftpp.jsonl", pool)
    one_step = [row for row in splits["eval"] if row["prompt"].count(",") == 1]
    for split, seeds in _SEEDS.items():
        for seed in range(seeds.start, seeds.start + 12):  # so that seeds can be added later
            longer = [next(rows) for rows in by_steps[1:] for _ in one_step]
            write_rows(folder / f"{split}-{seed}.jsonl", one_step + longer)


def _next_equation(text: str) -> str:
    """The rest of the current equation, if the model calculates correctly from what it has written."""
    prompt, _, response = text.partition("A:")
    *finished, begun = response.split(",")
    steps = re.findall(r"(add|subtract) (\d)", prompt)
    steps = steps[len(finished) :] or steps[-1:]  # the model may add steps of its own
    if not steps or not (values := re.findall(r"\d+", finished[-1] if finished else prompt.partition(",")[0])):
        return ""
    value, change = int(values[-1]), int(steps[0][1]) * (1 if steps[0][0] == "add" else -1)
    if written := re.match(r" (\d+)([+-]\d)", begun):
        value, change = map(int, written.groups())
    return f" {value}{change:+d}={value + change}{',' * (len(steps) > 1)}"[len(begun) :]


TASK = Study(
    name="reasoning",
    task="reasoning",
    prepare=_prepare,
    job=_JOB,
    seeds=_SEEDS["eval"],
    sampler="tree",
    draft=_next_equation,
    has_common_start=True,
    final={"greedy": {"temperature": 0, "samples": 1}, "pass": {"samples": 8, "passAt": [8]}},
    tuning_seeds=_SEEDS["tune"],
    first_rate=2e-4,
)


_PAPER = Design(
    sampling("gvm_paper", 8)
    | {
        "allocation.parity": "reference",
        "allocation.pilotSamples": 8,
        "algorithm.weights": "token_mean",
    },
    learning_rate="uniform-8",
    ideas=("pilot_norms_only",),
)
"""As in the authors' code: a pilot of 8 that is not trained on, then 8 more on average, and the mean over tokens."""
STUDIES = [
    replace(
        TASK,
        name="reasoning-raftpp",
        job=_JOB | {"algorithm.name": "raftpp", "algorithm.maxIterations": 16, "evaluation.everyIterations": 4},
        designs={
            **{f"uniform-{width}": Design(sampling("uniform", width)) for width in (8, 1, 2)},
            "gvm_paper": _PAPER,
        },
        references=("uniform-1", "uniform-2"),
        baseline="uniform-8",
        target="tuned",
        baseline_iterations=48,
    )
]
