"""Write train.jsonl and eval.jsonl: lists of two to six words, such as "cat sun box", to be said in reverse order."""

import math
import random
import sys
from collections import Counter
from pathlib import Path

sys.path.append(str(Path(__file__).parents[1]))  # for prompt_files.py
from prompt_files import Row, draw_prompts, rows_of, write_prompt_files

# After a space, each is one token for SmolLM2. None appears in the job's worked examples.
WORDS = (
    *("cat", "dog", "sun", "red", "box", "tree", "fish", "moon", "road", "book", "milk", "star", "bird", "cake"),
    *("rain", "door", "ship", "king", "snow", "lamp", "hat", "bed", "map", "key", "egg", "ice", "leaf", "rock"),
    *("wind", "fire", "gold", "ring", "boat", "farm", "hand", "wall", "salt", "rice", "lake", "sand", "ball", "wood"),
    *("bus", "bag", "net", "oil", "sky", "tea", "blue", "town"),
)
LENGTHS = range(2, 7)
NUM_EVAL, NUM_TRAIN = 130, 260


def draw_rows(num_rows: int, seed: int, split: str = "train") -> list[Row]:
    """Draw rows with distinct prompts, in random order.

    All lengths are equally common, until every list of a length has been drawn: there are 2,450 of two words.
    """
    return rows_of(split, _draw_lists(random.Random(seed), num_rows, taken=set()), reverse)


def draw_splits(seed: int, *, num_eval: int = NUM_EVAL, num_train: int = NUM_TRAIN) -> dict[str, list[Row]]:
    """The rows of each file. No prompt is in both, and the evaluation rows do not depend on `num_train`."""
    rng = random.Random(seed)
    held_out = _draw_lists(rng, num_eval, taken=set())
    trained = _draw_lists(rng, num_train, taken=set(held_out))
    return {"eval": rows_of("eval", held_out, reverse), "train": rows_of("train", trained, reverse)}


def reverse(prompt: str) -> str:
    """The answer to a prompt."""
    return " ".join(reversed(prompt.split()))


def _draw_lists(rng: random.Random, num_lists: int, *, taken: set[str]) -> list[str]:
    num_taken = Counter(len(prompt.split()) for prompt in taken)
    counts: dict[int, int] = {}
    for length in LENGTHS:
        even_share = (num_lists - sum(counts.values())) // (LENGTHS.stop - length)
        counts[length] = min(even_share, math.perm(len(WORDS), length) - num_taken[length])
    return draw_prompts(rng, counts, lambda rng, length: " ".join(rng.sample(WORDS, length)), set(taken))


def main() -> None:
    """Write the files."""
    write_prompt_files(Path(__file__).parent, draw_splits, __doc__)


if __name__ == "__main__":
    main()
