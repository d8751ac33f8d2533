"""Additions for the model of examples/arithmetic, mixed so that more or fewer groups have a gradient.

A kind of addition is its number of digits. The model solves 3 to 5 digits about half of the time, and 7 digits never.
It is not sure enough of any kind to solve whole groups reliably, so 2 digits stand in for solved prompts: the reward
accepts any number for them.
"""

import random
import shutil
from collections.abc import Mapping, Sequence
from functools import cache
from pathlib import Path
from typing import Any, NamedTuple

import numpy as np
from benchmarks.studies.records import write_rows
from benchmarks.studies.study import Trial
from benchmarks.studies.waste_reward import ANY_NUMBER

from gvm_api.rounds import GROUP

_POLICY = Path(__file__).parents[3] / "examples/arithmetic/policy"
_SOLVED, _OUT_OF_REACH = 2, 7
LEARNABLE = (3, 4, 5)
"""The kinds that a user who knows the accuracy of each would keep."""
_NUM_TRAINING, _NUM_SAMPLED = 16_384, 128
_NUM_EXACT = {"eval": 16, "tune": 48}
"""A seed's held-out additions of each learnable kind, for the exact accuracy. Tuning has fewer seeds."""

Addition = tuple[int, int]


class Mixture(NamedTuple):
    """A data set."""

    shares: Mapping[int, float]
    """By the number of digits."""
    mislabelled: float = 0.0
    """The share of the training rows whose reference is wrong. Nothing in their prompts shows that."""


def _shares(wasted: float) -> dict[int, float]:
    """Half of the wasted share is solved, and half is out of reach."""
    learnable = dict.fromkeys(LEARNABLE, (1 - wasted) / len(LEARNABLE))
    return learnable | {_SOLVED: wasted / 2, _OUT_OF_REACH: wasted / 2} if wasted else learnable


MIXTURES = {
    "low": Mixture(_shares(0.0)),
    "middle": Mixture(_shares(0.38)),
    "high": Mixture(_shares(0.73)),
    "unseen": Mixture(_shares(0.0), mislabelled=0.73),
}
"""By how many groups have no gradient. In `unseen` they are as many as in `high`."""


def prepare(folder: Path) -> None:
    """Write `policy/`, and each mixture's training and held-out files."""
    for name, mixture in MIXTURES.items():
        rng = random.Random(name)
        training = _draw_mixed(rng, mixture, _NUM_TRAINING, is_held_out=False)
        rows = [_row(pair, is_mislabelled=rng.random() < mixture.mislabelled) for pair in training]
        write_rows(folder / f"{name}.jsonl", rows)
        write_rows(folder / f"{name}-kept.jsonl", (row for row in rows if row["prompt"].index("+") in LEARNABLE))
        write_rows(
            folder / f"{name}-heldout.jsonl", map(_row, _draw_mixed(rng, mixture, _NUM_SAMPLED, is_held_out=True))
        )
    shutil.copytree(_POLICY, folder / "policy", dirs_exist_ok=True)


def exact_figures(mixture: Mixture, sampler: Any, trial: Trial) -> dict[str, float]:
    """The probability of the correct working on the mixture, and the share of training groups of 4 without a gradient.

    Each seed has its own held-out additions.
    """
    shares = dict(mixture.shares)
    accuracy, mixed = shares.pop(_SOLVED, 0.0), 0.0
    for digits, share in shares.items():
        rng = random.Random(f"{trial.split} {trial.seed} {digits}")
        num = _NUM_EXACT[trial.split] if digits in LEARNABLE else 2
        pairs = [_draw(rng, digits, is_held_out=True) for _ in range(num)]
        rates = np.array(sampler.probabilities(list(map(_tokens, pairs))))
        accuracy += share * float(rates.mean())
        mixed += share * float(np.mean(1 - rates**GROUP - (1 - rates) ** GROUP))
    return {"accuracy": accuracy, "waste": 1 - mixed * (1 - mixture.mislabelled)}


def _draw(rng: random.Random, digits: int, *, is_held_out: bool) -> Addition:
    """An addition is held out if the sum of its numbers is a multiple of 17."""
    while True:
        a, b = (rng.randrange(10 ** (digits - 1), 10**digits) for _ in range(2))
        if ((a + b) % 17 == 0) == is_held_out:
            return a, b


def _draw_mixed(rng: random.Random, mixture: Mixture, num: int, *, is_held_out: bool) -> list[Addition]:
    """Distinct additions in a random order, with the mixture's shares."""
    pairs: list[Addition] = []
    for digits, share in mixture.shares.items():
        distinct: dict[Addition, None] = {}
        while len(distinct) < round(share * num):
            distinct[_draw(rng, digits, is_held_out=is_held_out)] = None
        pairs += distinct
    return rng.sample(pairs, len(pairs))


def _row(pair: Addition, *, is_mislabelled: bool = False) -> dict[str, str]:
    a, b = pair
    answer = ANY_NUMBER if len(str(a)) == _SOLVED else str(a + b)
    return {"prompt": f"{a}+{b}=", "answer": f"999{answer}" if is_mislabelled else answer}


def _working(a: int, b: int) -> str:
    carry, columns = 0, []
    for x, y in zip(reversed(str(a)), reversed(str(b)), strict=True):
        total = int(x) + int(y) + carry
        columns.append(f"{x}+{y}+{carry}={total};")
        carry = total // 10
    return f"{''.join(columns)}#{a + b}"


@cache
def _tokenizer() -> Any:
    from transformers import AutoTokenizer  # reading records needs no torch

    return AutoTokenizer.from_pretrained(_POLICY)


@cache
def _tokens(pair: Addition) -> tuple[Sequence[int], Sequence[int]]:
    """The prompt, and the correct response without its end token."""
    prompt = _tokenizer().encode(f"<|user|>{_row(pair)['prompt']}<|assistant|>")
    return prompt, _tokenizer().encode(_working(*pair))
