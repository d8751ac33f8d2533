"""The lists of examples/first.yaml, and held-out lists for each seed."""

import importlib
import json
import random
import shutil
from collections.abc import Container, Mapping, Sequence
from pathlib import Path

from benchmarks.studies.records import write_rows

_TRAINING = Path(__file__).parents[3] / "examples/first/train.jsonl"
_LENGTHS = range(2, 6)


def write_lists(seeds: Mapping[str, Sequence[int]], folder: Path) -> None:
    """Write the example's training file, and held-out lists for each seed of each split."""
    shutil.copy(_TRAINING, folder)
    trained = {json.loads(line)["prompt"] for line in _TRAINING.read_text().splitlines()}
    for split, per_length in (("tune", 64), ("eval", 32)):
        for seed in seeds[split]:
            rng = random.Random(f"{split} {seed}")
            rows = [row for length in _LENGTHS for row in _held_out(rng, length, per_length, trained)]
            write_rows(folder / f"{split}-{seed}.jsonl", rows)


def _held_out(rng: random.Random, length: int, num: int, trained: Container[str]) -> list[dict[str, str]]:
    task, answers = importlib.import_module("examples.first.generate"), dict[str, str]()
    while len(answers) < num:
        words = " ".join(rng.sample(task.WORDS, length))
        prompt = task.PROMPT.format(words=words)
        if prompt not in trained:
            answers[prompt] = task.reverse(words)
    return [{"prompt": prompt, "answer": answer} for prompt, answer in answers.items()]
