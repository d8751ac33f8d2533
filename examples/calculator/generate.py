"""Write train.jsonl, tune.jsonl and eval.jsonl: calculations with 1 to 3 operations, such as "37*482+95="."""

import operator
import random
import re
import sys
from collections.abc import Hashable, Iterator
from pathlib import Path

sys.path.append(str(Path(__file__).parents[1]))  # for prompt_files.py
from prompt_files import Row, draw_prompts, rows_of, write_prompt_files

# How many calculations have how many operations.
EVAL_PER_OPERATIONS = {1: 86, 2: 85, 3: 85}
TRAIN_PER_OPERATIONS = {1: 1366, 2: 1365, 3: 1365}
OPERATIONS = {"*": ("multiply", operator.mul), "+": ("add", operator.add)}


def draw_calculation(rng: random.Random, num_operations: int) -> str:
    """A prompt with numbers of 2 or 3 digits. Products come first, so it can be calculated from left to right."""
    num_products = rng.randint(1, num_operations)
    signs = "*" * num_products + "+" * (num_operations - num_products) + "="
    return "".join(f"{rng.randrange(10, rng.choice((100, 1000)))}{sign}" for sign in signs)


def steps(prompt: str) -> Iterator[tuple[str, int, int, int]]:
    """Name, operands and result of each operation.

    Example:
        list(steps("12*30+15=")) == [("multiply", 12, 30, 360), ("add", 360, 15, 375)]
    """
    first, *others = map(int, re.findall(r"\d+", prompt))
    for sign, second in zip(re.findall(r"[*+]", prompt), others, strict=True):
        name, calculate = OPERATIONS[sign]
        yield name, first, second, (result := calculate(first, second))
        first = result


def draw_splits(seed: int) -> dict[str, list[Row]]:
    """The rows of each file."""
    rng = random.Random(seed)
    taken: set[Hashable] = set()
    counts = {"eval": EVAL_PER_OPERATIONS, "tune": EVAL_PER_OPERATIONS, "train": TRAIN_PER_OPERATIONS}
    return {
        split: rows_of(split, draw_prompts(rng, each, draw_calculation, taken), lambda p: str([*steps(p)][-1][-1]))
        for split, each in counts.items()
    }


def main() -> None:
    """Write the three files."""
    write_prompt_files(Path(__file__).parent, draw_splits, __doc__)


if __name__ == "__main__":
    main()
