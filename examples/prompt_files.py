"""Draws, writes and reads the prompt files of the examples."""

import argparse
import json
import random
from collections.abc import Callable, Hashable, Iterable, Mapping
from pathlib import Path

Row = dict[str, str]


def draw_prompts[Kind](
    rng: random.Random,
    counts: Mapping[Kind, int],
    draw_prompt: Callable[[random.Random, Kind], str],
    taken: set[Hashable],
    *,
    identity: Callable[[str], Hashable] = str,
) -> list[str]:
    """Draw as many prompts of each kind as `counts` says, and shuffle them.

    No prompt has an identity that is already in `taken`. The identities of the new prompts are added to it.
    """
    prompts: list[str] = []
    for kind, count in counts.items():
        wanted = len(prompts) + count
        while len(prompts) < wanted:
            prompt = draw_prompt(rng, kind)
            if identity(prompt) not in taken:
                taken.add(identity(prompt))
                prompts.append(prompt)
    rng.shuffle(prompts)
    return prompts


def rows_of(split: str, prompts: Iterable[str], answer: Callable[[str], str] = str) -> list[Row]:
    """The rows of a prompt file. Unless `answer` says otherwise, the answer repeats the prompt."""
    return [
        {"id": f"{split}-{index:04d}", "prompt": prompt, "answer": answer(prompt)}
        for index, prompt in enumerate(prompts)
    ]


def write_prompt_files(
    folder: Path, draw_splits: Callable[[int], dict[str, list[Row]]], description: str | None
) -> None:
    """The command line of every generate.py: write one file per split, by default into `folder`."""
    parser = argparse.ArgumentParser(
        description=description,
        epilog='Each line is a JSON object with the keys "id", "prompt" and "answer". No prompt appears twice. '
        "The same seed always writes the same files.",
    )
    parser.add_argument("--seed", type=int, default=0, help="random seed (default: %(default)s)")
    parser.add_argument(
        "--output-dir", type=Path, default=folder, help="folder for the files (default: the folder of this script)"
    )
    arguments = parser.parse_args()
    arguments.output_dir.mkdir(parents=True, exist_ok=True)
    for split, rows in draw_splits(arguments.seed).items():
        path = arguments.output_dir / f"{split}.jsonl"
        path.write_text("".join(json.dumps(row) + "\n" for row in rows), encoding="utf-8")
        print(f"{path}: {len(rows)} prompts")


def read_rows(path: Path) -> list[Row]:
    """Read a prompt file. Raises ValueError if it does not exist."""
    if not path.is_file():
        raise ValueError(f"data-dir: {path} does not exist; run generate.py first")
    return [json.loads(line) for line in path.read_text(encoding="utf-8").splitlines()]
