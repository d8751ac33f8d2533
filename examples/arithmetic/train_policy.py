"""Train the initial model of the arithmetic example to add column by column, and print its accuracy.

It learns from examples such as "47+85=" -> "7+5+0=12;4+8+1=13;#132". Training stops early, while long additions still
go wrong, so that reinforcement learning has something to improve. It takes two minutes on two cores.
"""

import random
import sys
from collections.abc import Set
from pathlib import Path

from generate import draw_addition, operands

sys.path.append(str(Path(__file__).parents[1]))  # for prompt_files.py and tiny_policy.py
from prompt_files import read_rows
from tiny_policy import argument_parser, build_policy, print_results, save_policy, train

ALPHABET = "0123456789+=;#"
# The longest response has six columns of nine characters, "#", seven digits and the end token: 63 tokens.
MAX_RESPONSE_TOKENS = 64
# The supervised training avoids this many prompts at the start of train.jsonl.
LEFT_OUT_OF_TRAIN = 1024
# How often the supervised training shows additions of how many digits.
DIGITS_WEIGHTS = {1: 1.0, 2: 5.0, 3: 4.0, 4: 3.0, 5: 2.5, 6: 2.0}


def worked_response(a: int, b: int) -> str:
    """The addition column by column, last digits first: digit + digit + carry = sum.

    Example:
        worked_response(47, 85) == "7+5+0=12;4+8+1=13;#132"
    """
    width = max(len(str(a)), len(str(b)))
    carry, steps = 0, []
    for x, y in zip(reversed(f"{a:0{width}d}"), reversed(f"{b:0{width}d}"), strict=True):
        total = int(x) + int(y) + carry
        steps.append(f"{x}+{y}+{carry}={total};")
        carry = total // 10
    return "".join(steps) + f"#{a + b}"


def draw_pair(rng: random.Random, held_out: Set[tuple[int, ...]]) -> tuple[str, str]:
    """A random addition that is not in `held_out`, and its response."""
    while True:
        (digits,) = rng.choices(list(DIGITS_WEIGHTS), list(DIGITS_WEIGHTS.values()))
        prompt = draw_addition(rng, digits)
        if operands(prompt) not in held_out:
            a, b = map(int, prompt[:-1].split("+"))
            return prompt, worked_response(a, b)


def verify(completion: str, answer: str) -> bool:
    """Whether the completion ends with the correct sum."""
    return completion.rpartition("#")[2] == answer


def kind_of(prompt: str) -> str:
    """The line of the printed table to which a prompt belongs."""
    return f"{prompt.index('+')}-digit numbers"


def main() -> None:
    """Train and save the model, and print how it does on eval.jsonl."""
    parser = argument_parser(Path(__file__).parent, __doc__)
    parser.set_defaults(samples=8)
    parser.add_argument("--steps", type=int, default=350, help="training steps (default: %(default)s)")
    parser.add_argument("--batch-size", type=int, default=64, help="additions per step (default: %(default)s)")
    parser.add_argument("--learning-rate", type=float, default=2e-3, help="learning rate (default: %(default)s)")
    parser.add_argument(
        "--hold-out",
        nargs="+",
        choices=["eval", "tune"],
        default=["eval"],
        help="prompt files whose additions are not trained on (default: eval)",
    )
    arguments = parser.parse_args()
    train_rows, eval_rows = (read_rows(arguments.data_dir / f"{split}.jsonl") for split in ("train", "eval"))
    left_out = [row for split in arguments.hold_out for row in read_rows(arguments.data_dir / f"{split}.jsonl")]
    held_out = {operands(row["prompt"]) for row in left_out + train_rows[:LEFT_OUT_OF_TRAIN]}
    rng = random.Random(arguments.seed)
    model, tokenizer = build_policy(ALPHABET, arguments.seed)
    train(
        model,
        tokenizer,
        lambda: [draw_pair(rng, held_out) for _ in range(arguments.batch_size)],
        steps=arguments.steps,
        learning_rate=arguments.learning_rate,
    )
    save_policy(model, tokenizer, arguments.output_dir)
    print_results(model, tokenizer, eval_rows, verify, kind_of, arguments.samples, MAX_RESPONSE_TOKENS)


if __name__ == "__main__":
    main()
