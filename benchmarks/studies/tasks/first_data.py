"""The lists of examples/first.yaml, and the same task with longer ones."""

import importlib
import json
import random
import shutil
from collections.abc import Mapping, Sequence
from functools import cache
from pathlib import Path
from typing import Any

import numpy as np
from benchmarks.studies.records import write_rows
from benchmarks.studies.study import Trial
from tests.support.job_files import read_job

from gvm_api.rounds import GROUP

EXAMPLE = Path(__file__).parents[3] / "examples/first"
SPEC = read_job(EXAMPLE.with_suffix(".yaml"))["spec"]
LENGTHS, WIDE_LENGTHS = range(2, 6), range(2, 10)
_NUM_TRAINING, _NUM_SAMPLED = 256, 16
"""Lists of each length."""
_NUM_EXACT = {2: 16, 3: 28, 4: 28, 5: 20, 6: 8, 7: 4, 8: 2, 9: 2}
"""A seed's held-out lists by length, for the exact accuracy. There are more where the rates vary more."""

Row = dict[str, str]


def prepare(folder: Path) -> None:
    """Write the example's files, and wide.jsonl and wide-eval.jsonl."""
    for name in ("train.jsonl", "eval.jsonl"):
        shutil.copy(EXAMPLE / name, folder)
    write_rows(folder / "wide.jsonl", _wide_training_rows())
    rng = random.Random("wide")
    write_rows(folder / "wide-eval.jsonl", (row for n in WIDE_LENGTHS for row in _held_out(rng, n, _NUM_SAMPLED)))


def write_lists(seeds: Mapping[str, Sequence[int]], folder: Path) -> None:
    """Write the example's training file, and held-out lists for each seed of each split."""
    shutil.copy(EXAMPLE / "train.jsonl", folder)
    for split, per_length in (("tune", 64), ("eval", 32)):
        for seed in seeds[split]:
            rng = random.Random(f"{split} {seed}")
            rows = [row for length in LENGTHS for row in _held_out(rng, length, per_length)]
            write_rows(folder / f"{split}-{seed}.jsonl", rows)


def exact_figures(lengths: Sequence[int], sampler: Any, trial: Trial) -> dict[str, float]:
    """The probability of the correct response, and the share of groups of 4 that are not mixed.

    Each seed has its own held-out lists.
    """
    rng, by_length = random.Random(f"{trial.split} {trial.seed}"), []
    for length in lengths:
        rates = np.array(sampler.probabilities(list(map(_tokens, _held_out(rng, length, _NUM_EXACT[length])))))
        by_length.append(np.mean([rates, rates**GROUP + (1 - rates) ** GROUP], axis=1))
    accuracy, waste = np.mean(by_length, axis=0).tolist()
    return {"accuracy": accuracy, "waste": waste}


@cache
def _wide_training_rows() -> list[Row]:
    """The example's rows, and as many of each longer length, in a random order."""
    rng = random.Random(0)
    rows = [json.loads(line) for line in (EXAMPLE / "train.jsonl").read_text().splitlines()]
    rows += [_draw(rng, length) for length in WIDE_LENGTHS if length not in LENGTHS for _ in range(_NUM_TRAINING)]
    return [{"prompt": row["prompt"], "answer": row["answer"]} for row in rng.sample(rows, len(rows))]


def _held_out(rng: random.Random, length: int, num: int) -> list[Row]:
    trained, rows = {row["prompt"] for row in _wide_training_rows()}, dict[str, Row]()
    while len(rows) < num:
        row = _draw(rng, length)
        if row["prompt"] not in trained:
            rows[row["prompt"]] = row
    return list(rows.values())


def _draw(rng: random.Random, length: int) -> Row:
    task = importlib.import_module("examples.first.generate")
    words = " ".join(rng.sample(task.WORDS, length))
    return {"prompt": task.PROMPT.format(words=words), "answer": task.reverse(words)}


@cache
def _tokenizer() -> Any:
    from transformers import AutoTokenizer  # reading records needs no torch

    return AutoTokenizer.from_pretrained(SPEC["model"]["path"])


def _tokens(row: Row) -> tuple[tuple[int, ...], tuple[int, ...]]:
    """The prompt, and the correct response without its end."""
    encode = _tokenizer().encode
    return tuple(encode(row["prompt"])), tuple(encode(f" {row['answer']}"))
