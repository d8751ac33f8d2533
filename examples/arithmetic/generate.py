"""Write train.jsonl, tune.jsonl and eval.jsonl: additions of two numbers with 1 to 6 digits, such as "12+19="."""

import random
import re
import sys
from collections.abc import Hashable
from pathlib import Path

sys.path.append(str(Path(__file__).parents[1]))  # for prompt_files.py
from prompt_files import Row, draw_prompts, rows_of, write_prompt_files

# How many additions have how many digits.
EVAL_PER_DIGITS = {1: 6, 2: 50, 3: 50, 4: 50, 5: 50, 6: 50}
TRAIN_PER_DIGITS = {1: 24, 2: 300, 3: 240, 4: 180, 5: 150, 6: 130}
# These come last in train.jsonl. The initial model may have seen some of them in its supervised training.
MORE_PER_DIGITS = {2: 2100, 3: 1680, 4: 1260, 5: 1060, 6: 1068}


def draw_addition(rng: random.Random, digits: int) -> str:
    """A prompt with two random numbers of exactly `digits` digits."""
    low = 0 if digits == 1 else 10 ** (digits - 1)
    return f"{rng.randrange(low, 10**digits)}+{rng.randrange(low, 10**digits)}="


def operands(prompt: str) -> tuple[int, ...]:
    """The two numbers of a prompt, smaller one first, so that a+b and b+a count as the same addition."""
    return tuple(sorted(map(int, re.findall(r"\d+", prompt))))


def draw_splits(seed: int) -> dict[str, list[Row]]:
    """The rows of each file. eval.jsonl is drawn first, so that it stays the same when the training mix changes."""
    rng = random.Random(seed)
    taken: set[Hashable] = set()
    held_out, train, more, tune = (
        draw_prompts(rng, per_digits, draw_addition, taken, identity=operands)
        for per_digits in (EVAL_PER_DIGITS, TRAIN_PER_DIGITS, MORE_PER_DIGITS, EVAL_PER_DIGITS)
    )
    return {
        split: rows_of(split, prompts, answer=lambda prompt: str(sum(operands(prompt))))
        for split, prompts in (("train", train + more), ("tune", tune), ("eval", held_out))
    }


def main() -> None:
    """Write the three files."""
    write_prompt_files(Path(__file__).parent, draw_splits, __doc__)


if __name__ == "__main__":
    main()
