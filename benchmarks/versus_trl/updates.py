"""Trains both learners on the same samples, in turn, with Dr. GRPO's loss."""

import argparse
import json
import statistics
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import numpy as np
from benchmarks.versus_trl.job import WIDTH, reward_of
from benchmarks.versus_trl.process import lines, trl
from benchmarks.versus_trl.times import Times, compared, spread
from tests.support.lab.run import one_rank
from tests.support.lab.sampler import Row, Sampler
from transformers import AutoTokenizer

from gvm_api.load import load_job
from gvm_api.spec import JobSpec
from gvm_tasks.datatypes.samples import TrainingSample
from gvm_tasks.prompts.loading import load_prompts
from gvm_trainer.factory.engine import build_engine


def compare_updates(options: argparse.Namespace, file: Path) -> dict[str, Any]:
    """Both learners in turn on the same samples. The first repetition compares the losses, and is not timed.

    Losses differ later, because TRL then assumes that the samples were drawn from the policy trained so far.
    """
    spec = load_job(file).spec
    samples = draw(spec)
    samples_file = file.with_suffix(".samples.json")
    samples_file.write_text(json.dumps(samples))
    num_tokens = sum(len(sample["prompt_ids"]) + len(sample["completion_ids"]) for sample in samples)
    engine, batches = build_engine(spec, one_rank(spec)), mini_batches(samples, spec)
    ours: list[Times] = []
    theirs: list[Times] = []
    differences: list[float] = []
    with trl(file, "--iterations", str(options.repeats + 1), "--samples", str(samples_file)) as process:
        trl_lines = lines(process)
        for _ in range(options.repeats + 1):
            wall, cpu = time.perf_counter(), time.process_time()
            losses = [engine.update(batch).loss for batch in batches]
            ours.append({"seconds": time.perf_counter() - wall, "cpu_seconds": time.process_time() - cpu})
            assert process.stdin is not None
            process.stdin.write("\n")
            process.stdin.flush()
            line = next(trl_lines)
            theirs.append(line["updates"])
            differences += [abs(a - b) for a, b in zip(losses, line["losses"], strict=True)]
    return {
        "num_tokens": num_tokens,
        "largest_difference_of_losses": max(differences[: len(batches)]),
        "tokens_per_second": {
            side: spread([num_tokens / timing["seconds"] for timing in times[1:]])
            for side, times in (("ours", ours), ("trl", theirs))
        },
        **compared(ours[1:], theirs[1:]),
    }


def draw(spec: JobSpec) -> list[dict[str, Any]]:
    """The judged samples of an iteration."""
    tokenizer, reward = AutoTokenizer.from_pretrained(spec.model.path), reward_of(spec.reward)
    training, _ = load_prompts(spec, tokenizer)
    prompts = [p for p in training.prompts[: spec.algorithm.prompts_per_iteration] for _ in range(WIDTH)]
    sampler = Sampler(spec.model.path, end=int(tokenizer.eos_token_id))
    rows = [Row(tuple(prompt.token_ids), seed) for seed, prompt in enumerate(prompts)]
    drawn = sampler.draw(rows, max_tokens=spec.rollout.max_response_tokens, temperature=1.0)
    texts = tokenizer.batch_decode([response.token_ids for response in drawn], skip_special_tokens=True)
    return [
        {
            "prompt_ids": prompt.token_ids,
            "completion_ids": response.token_ids,
            "logprobs": response.logprobs,
            "reward": reward(text, prompt.answer),
        }
        for prompt, response, text in zip(prompts, drawn, texts, strict=True)
    ]


def mini_batches(samples: Sequence[dict[str, Any]], spec: JobSpec) -> list[list[TrainingSample]]:
    """The same for our learner: the samples of each update, including those without an advantage."""
    size = len(samples) // spec.algorithm.updates_per_iteration
    weight = 1.0 / (size * spec.rollout.max_response_tokens)
    rows = []
    for number, sample in enumerate(samples):
        group = samples[number // WIDTH * WIDTH :][:WIDTH]
        advantage = sample["reward"] - statistics.fmean(member["reward"] for member in group)
        rows.append(
            TrainingSample(
                key=(str(number), "main", 0),
                prompt_token_ids=tuple(sample["prompt_ids"]),
                response_token_ids=np.array(sample["completion_ids"], np.int32),
                old_logprobs=np.array(sample["logprobs"], np.float32),
                rollout_logprobs=np.array(sample["logprobs"], np.float32),
                advantages=np.full(len(sample["logprobs"]), advantage),
                weight=weight,
            )
        )
    return [rows[start : start + size] for start in range(0, len(rows), size)]
