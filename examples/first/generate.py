"""Write train.jsonl and eval.jsonl: three solved examples, and then a list of two to five words to reverse."""

import random
import sys
from collections.abc import Hashable
from pathlib import Path

sys.path.append(str(Path(__file__).parents[1]))  # for prompt_files.py and reverse/
from prompt_files import Row, draw_prompts, rows_of, write_prompt_files
from reverse.generate import WORDS, reverse

PROMPT = """\
Reverse the words.
pen hill cup => cup hill pen
sea fox => fox sea
ant bell car day => day car bell ant
{words} =>"""
LENGTHS = range(2, 6)
NUM_PER_LENGTH = {"eval": 32, "train": 256}


def draw_splits(seed: int) -> dict[str, list[Row]]:
    """The rows of each file. No list of words appears twice."""
    rng, taken, splits = random.Random(seed), set[Hashable](), {}
    for split, num in NUM_PER_LENGTH.items():
        lists = draw_prompts(rng, dict.fromkeys(LENGTHS, num), _draw_list, taken)
        splits[split] = [row | {"prompt": PROMPT.format(words=row["prompt"])} for row in rows_of(split, lists, reverse)]
    return splits


def _draw_list(rng: random.Random, length: int) -> str:
    return " ".join(rng.sample(WORDS, length))


def main() -> None:
    """Write the files."""
    write_prompt_files(Path(__file__).parent, draw_splits, __doc__)


if __name__ == "__main__":
    main()
