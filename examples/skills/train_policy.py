"""Train the initial model of the skills example: it knows all operations, but seldom chooses the right one.

A response names the operation and then its result, such as "r12345678=" -> "r87654321". The model first learns from
correct responses, and then from responses that are correct only in a share of cases, which differs by operation.
"""

import random
import sys
from collections.abc import Set
from functools import partial
from pathlib import Path

from generate import OPERATIONS, draw_prompt, solve

sys.path.append(str(Path(__file__).parents[1]))  # for prompt_files.py and tiny_policy.py
from prompt_files import read_rows
from tiny_policy import argument_parser, build_policy, print_results, save_policy, train

MAX_RESPONSE_TOKENS = 12
BATCH_SIZE = 64
# How often the training shows each operation. Sorting is the hardest to learn.
WEIGHTS = {"r": 1.0, "s": 1.6, "d": 0.8, "n": 0.8, "m": 0.8}
# How often the model then chooses the correct operation.
RIGHT_SHARES = {"r": 0.5, "s": 0.35, "d": 0.12, "n": 0.05, "m": 0.02}
# Steps and learning rate of both phases.
CORRECT_PHASE, MIXED_PHASE = (450, 2e-3), (500, 1e-3)


def draw_pairs(rng: random.Random, held_out: Set[str], *, is_mixed: bool) -> list[tuple[str, str]]:
    """The prompts and responses of one training step."""
    pairs: list[tuple[str, str]] = []
    while len(pairs) < BATCH_SIZE:
        (operation,) = rng.choices(list(WEIGHTS), list(WEIGHTS.values()))
        prompt = draw_prompt(rng, operation)
        if prompt in held_out:
            continue
        if is_mixed and rng.random() > RIGHT_SHARES[operation]:
            operation = rng.choice([other for other in OPERATIONS if other != operation])
        pairs.append((prompt, operation + solve(prompt, operation)))
    return pairs


def verify(completion: str, answer: str) -> bool:
    """Whether the completion has the correct digits after its first character."""
    return completion[1:] == answer


def kind_of(prompt: str) -> str:
    """The line of the printed table to which a prompt belongs."""
    return prompt[0]


def main() -> None:
    """Train and save the model, and print how it does on eval.jsonl."""
    arguments = argument_parser(Path(__file__).parent, __doc__).parse_args()
    rows = {split: read_rows(arguments.data_dir / f"{split}.jsonl") for split in ("train", "eval")}
    held_out = {row["prompt"] for split in rows.values() for row in split}
    rng = random.Random(arguments.seed)
    model, tokenizer = build_policy("0123456789=" + "".join(OPERATIONS), arguments.seed)
    for (steps, learning_rate), is_mixed in ((CORRECT_PHASE, False), (MIXED_PHASE, True)):
        draw = partial(draw_pairs, rng, held_out, is_mixed=is_mixed)
        train(model, tokenizer, draw, steps=steps, learning_rate=learning_rate)
    save_policy(model, tokenizer, arguments.output_dir)
    print_results(model, tokenizer, rows["eval"], verify, kind_of, arguments.samples, MAX_RESPONSE_TOKENS)


if __name__ == "__main__":
    main()
