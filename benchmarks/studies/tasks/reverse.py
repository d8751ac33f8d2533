"""SmolLM2-135M learns the task of examples/reverse.yaml, on prompts that are seen once."""

import importlib
import random
from collections.abc import Mapping, Sequence
from pathlib import Path

import numpy as np
from benchmarks.job_files import read_job, without_cluster_settings
from benchmarks.studies.records import write_rows
from benchmarks.studies.study import NUM_SAMPLES, Design, Study, usual_settings

_NUM_ITERATIONS, _NUM_HELD_OUT = 32, 100
_NUM_KNOWN = 8
"""Results per prompt behind a known rate."""
_JOB = without_cluster_settings(read_job(Path(__file__).parents[3] / "examples/reverse.yaml")["spec"]) | {
    "model.lora.export": "adapter",
    "dataset.path": "$TASK/train.jsonl",
    "dataset.idField": "id",
    "reward.workers": 1,
    "algorithm.maxIterations": _NUM_ITERATIONS,
    "learner.maxGradNorm": 1e6,  # the scale of the gradient depends on the design, and only Adam ignores it
    "learner.zeroStage": 0,
    "evaluation.everyIterations": 8,
    "evaluation.datasets": [{"name": "heldout", "path": "$TASK/$SPLIT.jsonl", "temperature": 1.0, "samples": 8}],
}


def _prepare(folder: Path) -> None:
    """Enough prompts that no design considers one twice. They are drawn independently, so a short list can recur."""
    task = importlib.import_module("examples.reverse.generate")
    held_out = task.draw_splits(0, num_eval=2 * _NUM_HELD_OUT, num_train=5)["eval"]
    held_out.sort(key=lambda row: len(row["prompt"].split()))
    write_rows(folder / "tune.jsonl", held_out[::2])
    write_rows(folder / "eval.jsonl", held_out[1::2])
    generator, taken, prompts = random.Random(0), {row["prompt"] for row in held_out}, list[str]()
    while len(prompts) < 8 * NUM_SAMPLES * _NUM_ITERATIONS:
        prompt = " ".join(generator.sample(task.WORDS, generator.choice(task.LENGTHS)))
        if prompt not in taken:
            prompts.append(prompt)
    answers = {prompt: task.reverse(prompt) for prompt in sorted(prompts)}
    rates, draw = dict(zip(answers, _initial_rates(answers), strict=True)), np.random.default_rng(0).binomial
    rows = (
        {"id": str(n), "prompt": p, "answer": answers[p], "pass_rate": f"{draw(_NUM_KNOWN, rates[p])}/{_NUM_KNOWN}"}
        for n, p in enumerate(prompts)
    )
    write_rows(folder / "train.jsonl", rows)


def _initial_rates(answers: Mapping[str, str]) -> Sequence[float]:
    """The exact probability of each correct response, which takes ten minutes of one core."""
    from benchmarks.lab.tree_sampler import TreeSampler  # reading records needs no torch
    from benchmarks.pretrained.task import end_tokens
    from transformers import AutoTokenizer

    model, template = _JOB["model"]["path"], _JOB["dataset"]["promptTemplate"]
    tokenizer = AutoTokenizer.from_pretrained(model)
    pairs = [
        (tuple(tokenizer.encode(template.format(prompt=prompt))), tuple(tokenizer.encode(f" {answer}")))
        for prompt, answer in answers.items()
    ]
    return TreeSampler(model, end_tokens(tokenizer, _JOB["rollout"]["stop"])).probabilities(pairs)


def _study(algorithm: str, best_width: str, *, rate: float, baseline_rate: float) -> Study:
    rates = {"uniform-8": baseline_rate} | dict.fromkeys((best_width, "gvm", "gvm_select+known", "gvm_select"), rate)
    return Study(
        name=f"reverse-{algorithm}",
        task="reverse",
        prepare=_prepare,
        job=_JOB | {"algorithm.name": algorithm},
        designs={name: Design(usual_settings(algorithm)[name], rates[name]) for name in rates},
        seeds=range(2400, 2408),
        sampler="tree",
        first_rate=rate,
        references=[best_width],
        baseline="uniform-8",
    )


STUDIES = [
    _study("grpo", "uniform-4", rate=2.8e-4, baseline_rate=2.8e-4),
    _study("raftpp", "uniform-2", rate=5.2e-4, baseline_rate=2e-4),
]
