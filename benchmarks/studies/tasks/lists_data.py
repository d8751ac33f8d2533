"""Lists of words for SmolLM2-135M to reverse, from lengths that it solves to lengths that are out of its reach."""

import importlib
import random
from collections.abc import Sequence
from functools import cache
from pathlib import Path
from typing import Any

import numpy as np
from benchmarks.studies.records import write_rows
from benchmarks.studies.study import Trial

from gvm_api.rounds import GROUP

MODEL = "HuggingFaceTB/SmolLM2-135M-Instruct"
TEMPLATE = "Reverse: {prompt} =>"
LENGTHS = range(2, 8)
_TAUGHT = (2, 3, 4)
"""The lengths in the supervised data."""
_NUM_SUPERVISED, _NUM_TRAINING, _NUM_SAMPLED = 64, 1400, 16
"""Lists of each length."""
_NUM_EXACT = {2: 16, 3: 32, 4: 32, 5: 24, 6: 8, 7: 4}
"""A seed's held-out lists by length, for the exact accuracy. There are more where the rates vary more."""

Row = dict[str, str]


def write_lists(folder: Path) -> None:
    """Write sft.jsonl, train.jsonl and heldout.jsonl. No list is in two of them."""
    rng = random.Random(0)
    supervised = _draw(rng, _TAUGHT, _NUM_SUPERVISED, "sft")
    write_rows(folder / "sft.jsonl", (row | {"response": f" {row['answer']}"} for row in supervised))
    write_rows(folder / "train.jsonl", _draw(rng, LENGTHS, _NUM_TRAINING, "train"))
    write_rows(folder / "heldout.jsonl", _draw(rng, LENGTHS, _NUM_SAMPLED, "heldout"))


def exact_figures(sampler: Any, trial: Trial) -> dict[str, float]:
    """The probability of the correct response, and the shares of groups of 4 that are not mixed, or all correct.

    Each seed has its own held-out lists.
    """
    rng, by_length = random.Random(f"{trial.split} {trial.seed}"), []
    for length in LENGTHS:
        rows = _draw(rng, [length], _NUM_EXACT[length], "heldout")
        rates = np.array(sampler.probabilities(list(map(_tokens, rows))))
        by_length.append(np.mean([rates, rates**GROUP, (1 - rates) ** GROUP], axis=1))
    accuracy, solved, failed = np.mean(by_length, axis=0).tolist()
    return {"accuracy": accuracy, "waste": solved + failed, "all correct": solved}


def _draw(rng: random.Random, lengths: Sequence[int], num_each: int, split: str) -> list[Row]:
    """Distinct lists in a random order. The sum of the words' positions in the vocabulary decides a list's split."""
    task, prompts = importlib.import_module("examples.reverse.generate"), list[str]()
    for length in lengths:
        distinct: dict[str, None] = {}
        while len(distinct) < num_each:
            positions = rng.sample(range(len(task.WORDS)), length)
            if {0: "heldout", 1: "sft"}.get(sum(positions) % 7, "train") == split:
                distinct[" ".join(task.WORDS[position] for position in positions)] = None
        prompts += distinct
    return [{"prompt": prompt, "answer": task.reverse(prompt)} for prompt in rng.sample(prompts, len(prompts))]


@cache
def _tokenizer() -> Any:
    from transformers import AutoTokenizer  # reading records needs no torch

    return AutoTokenizer.from_pretrained(MODEL)


def _tokens(row: Row) -> tuple[tuple[int, ...], tuple[int, ...]]:
    """The prompt, and the correct response without its end."""
    encode = _tokenizer().encode
    return tuple(encode(TEMPLATE.format_map(row))), tuple(encode(f" {row['answer']}"))
