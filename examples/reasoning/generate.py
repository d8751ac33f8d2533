"""Write train.jsonl, eval.jsonl and sft.jsonl: calculations of one to five steps, such as "Take 7, add 9, subtract 4."

The rows of sft.jsonl also have a "response" with the working: " 7+9=16, 16-4=12".
"""

import random
import re
import sys
from collections.abc import Hashable
from pathlib import Path

sys.path.append(str(Path(__file__).parents[1]))  # for prompt_files.py
from prompt_files import Row, draw_prompts, rows_of, write_prompt_files

NUM_STEPS = range(1, 6)
NUM_EVAL, NUM_SFT, NUM_TRAIN = 160, 192, 512
_SUBTRACTIONS = 0.35


def draw_splits(
    seed: int, *, num_eval: int = NUM_EVAL, num_sft: int = NUM_SFT, num_train: int = NUM_TRAIN
) -> dict[str, list[Row]]:
    """The rows of each file. No prompt is in two of them, and only the training rows depend on `num_train`.

    All numbers of steps are equally common, until every problem of a length has been drawn: there are 108 of one step.
    """
    rng, taken = random.Random(seed), set[Hashable]()
    sizes = {"eval": num_eval, "sft": num_sft, "train": num_train}
    splits = {split: rows_of(split, _draw_problems(rng, size, taken), answer) for split, size in sizes.items()}
    return splits | {"sft": [row | {"response": working(row["prompt"])} for row in splits["sft"]]}


def working(prompt: str) -> str:
    """The response that solves a problem step by step. It begins with a space, because it follows "A:"."""
    value, equations = int(prompt.split()[1].rstrip(",")), []
    for verb, number in re.findall(r"(add|subtract) (\d)", prompt):
        change = int(number) if verb == "add" else -int(number)
        equations.append(f"{value}{change:+d}={value + change}")
        value += change
    return " " + ", ".join(equations)


def answer(prompt: str) -> str:
    """The result of a problem."""
    return working(prompt).rpartition("=")[2]


def _draw_problems(rng: random.Random, num_problems: int, taken: set[Hashable]) -> list[str]:
    counts: dict[int, int] = {}
    results = list(range(2, 10))  # of all problems with as many steps as have been counted
    for num_steps in NUM_STEPS:
        if len(results) < num_problems + len(taken):
            results = [value + change for value in results for change in range(-9, 10) if change and value + change > 0]
        num_left = len(results) - sum(str(prompt).count(",") == num_steps for prompt in taken)
        counts[num_steps] = min((num_problems - sum(counts.values())) // (NUM_STEPS.stop - num_steps), num_left)
    return draw_prompts(rng, counts, _draw_problem, taken)


def _draw_problem(rng: random.Random, num_steps: int) -> str:
    value = rng.randint(2, 9)
    parts = [f"Take {value}"]
    while len(parts) <= num_steps:
        change = rng.randint(1, 9) * (-1 if rng.random() < _SUBTRACTIONS else 1)
        if value + change > 0:
            value += change
            parts.append(f"{'add' if change > 0 else 'subtract'} {abs(change)}")
    return ", ".join(parts) + "."


def main() -> None:
    """Write the files."""
    write_prompt_files(Path(__file__).parent, draw_splits, __doc__)


if __name__ == "__main__":
    main()
