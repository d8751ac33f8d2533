"""The arithmetic example: its additions and their worked responses."""

import random
import re
from typing import Any

import pytest
from example_scripts import example_rows

pytestmark = pytest.mark.slow

EXAMPLE = "arithmetic"


def operands(row: dict[str, str]) -> tuple[int, int]:
    a, b = re.fullmatch(r"(\d+)\+(\d+)=", row["prompt"]).groups()  # type: ignore[union-attr]  # None is a failure
    return int(a), int(b)


def test_every_answer_is_right_and_no_addition_appears_twice_in_either_order() -> None:
    rows = example_rows(EXAMPLE, "train", "tune", "eval")
    assert all(row["answer"] == str(sum(operands(row))) for row in rows)
    assert len({frozenset(operands(row)) for row in rows}) == len(rows)


def test_supervised_additions_avoid_held_out_ones(train_policy: dict[str, Any]) -> None:
    held_out = {(a, b) for a in range(10) for b in range(a, 10)} - {(3, 4)}
    rng = random.Random(0)
    drawn = {train_policy["draw_pair"](rng, held_out)[0] for _ in range(3000)}
    assert {prompt for prompt in drawn if len(prompt) == 4} == {"3+4=", "4+3="}


def test_a_worked_response_carries_column_by_column(train_policy: dict[str, Any]) -> None:
    assert train_policy["worked_response"](47, 85) == "7+5+0=12;4+8+1=13;#132"
    assert train_policy["worked_response"](437, 85) == "7+5+0=12;3+8+1=12;4+0+1=5;#522"


def test_every_response_fits_the_sampling_limit(train_policy: dict[str, Any]) -> None:
    rows = example_rows(EXAMPLE, "train", "eval")
    longest = max(len(train_policy["worked_response"](*operands(row))) for row in rows)
    # One token per character, and one for the end.
    assert longest + 1 <= train_policy["MAX_RESPONSE_TOKENS"]
