"""Write train.jsonl, tune.jsonl and eval.jsonl: the digits 1 to 9, three to seven swaps away from their order."""

import random
import sys
from collections.abc import Hashable
from pathlib import Path

sys.path.append(str(Path(__file__).parents[1]))  # for prompt_files.py and the sorting example
from prompt_files import Row, draw_prompts, rows_of, write_prompt_files
from sorting.generate import draw_list

SWAPS = range(3, 8)
# Lists for each number of swaps. The training prompts are drawn last, so that their number does not change the others.
SPLITS = {"eval": 52, "tune": 52, "train": 1640}


def draw_splits(seed: int) -> dict[str, list[Row]]:
    """The rows of each file. The answer repeats the prompt, because the verifier needs to know the list."""
    rng = random.Random(seed)
    taken: set[Hashable] = set()
    return {
        split: rows_of(split, draw_prompts(rng, {(9, swaps): count for swaps in SWAPS}, draw_list, taken))
        for split, count in SPLITS.items()
    }


def main() -> None:
    """Write the files."""
    write_prompt_files(Path(__file__).parent, draw_splits, __doc__)


if __name__ == "__main__":
    main()
