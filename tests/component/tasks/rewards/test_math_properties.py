"""Seeded property tests of the math reward.

A changed answer is never accepted, and prose, headings and emphasis around a declared answer do not change its verdict.
"""

import random
from collections.abc import Callable

import pytest

from gvm_tasks.rewards.math import MathReward

# Each kind of answer as a function of two positive integers. Another first integer gives another value.
PLAIN: dict[str, Callable[[int, int], str]] = {
    "small": lambda a, _: str(a % 4 + 1),
    "integer": lambda a, b: str(a * b),
    "negative": lambda a, _: f"-{a}",
    "thousands": lambda a, b: f"{a * 1000 + b:,}",
    "long": lambda a, b: str(b * 10**30 + a),
    "decimal": lambda a, b: f"{b}.{a:09}",
    "scientific": lambda a, b: f"1.{a:03}e-{b + 300}",
    "percent": lambda a, _: f"{a + 1}%",
    "unit": lambda a, _: f"{a} apples",
    "choice": lambda a, _: "ABCD"[a % 4],
}
FORMULAS: dict[str, Callable[[int, int], str]] = {
    "fraction": lambda a, b: rf"\frac{{{a}}}{{{b}}}",
    "root": lambda a, b: rf"{a}\sqrt{{{b}}}",
    "ratio": lambda a, b: f"{b}:{a}:{b + 1}",
    "tiny power": lambda a, b: f"{b + 1}^{{-{a + 1100}}}",
    "tiny factorial": lambda a, _: rf"\frac{{1}}{{{a + 200}!}}",
    "huge sum": lambda a, b: f"{b + 1}^{{1100}} + {a}",
    "almost one": lambda a, _: f"1 - 2^{{-{a + 60}}}",
    "point": lambda a, b: f"({b}, 10^{{-{a + 20}}}, 1)",
    "interval": lambda a, b: f"[-{b}, 2^{{-{a + 60}}})",
    "equation": lambda a, b: rf"y = \frac{{x}}{{{b + 1}^{{{a + 60}}}}}",
}
KINDS = PLAIN | FORMULAS

DECLARATIONS = [
    r"\boxed{@}", r"So we get $\boxed{@}$.", "#### @", "The answer is @.", "Therefore, the final answer is @",
    "Answer: @", "Final Answer: @", "### Final Answer\n\n@", "<answer>@</answer>",
]  # fmt: skip
EMPHASIS = ["@", "**@**", "*@*", "__@__", "***@***", "`@`"]
REMARKS = ["", "", " ✅", " (as expected)", ", which agrees with the estimate", " because nothing else fits"]
BEFORE = [
    "#### 1. Set up\nLet x be the price.", "#### 2. Solve\nWe get **x = 48**.", "## Solution", "#### Step 3",
    "#### 3) Conclusion", "To answer this, note that 3 is odd.", "1. Add 2 and 2.\n2. Halve it.", "A first guess is @.",
    "<think>The answer is @.</think>", "**Given:** 4 boxes",
]  # fmt: skip
AFTER = [
    "This answer is consistent with the estimate.", "#### Check\n17 - 8 = 9, fine.", "#### 4. Verification\nIt holds.",
    "Let me verify that the answer is correct: 3 + 1 = 4.", "I hope this helps!", "**Note:** @ was only a guess.",
    "To check the answer, note that 1 + 1 = 2.", "If the answer is @, something is left over.", "---", "#### Notes",
]  # fmt: skip


def two_answers(kind: str, chance: random.Random) -> tuple[str, str]:
    a, b = chance.randint(1, 300), chance.randint(2, 90)
    return KINDS[kind](a, b), KINDS[kind](a + chance.randint(1, 3), b)


def dressed(answer: str, decoy: str, chance: random.Random) -> str:
    """A response that declares `answer`, and mentions `decoy` without declaring it."""
    declaration = chance.choice(DECLARATIONS)
    if "boxed" in declaration:
        declared = chance.choice(EMPHASIS).replace("@", declaration.replace("@", answer))
    elif "#" in declaration or "<" in declaration or chance.random() < 0.5:
        declared = declaration.replace("@", chance.choice(EMPHASIS).replace("@", answer) + chance.choice(REMARKS))
    else:
        declared = chance.choice(EMPHASIS).replace("@", declaration.replace("@", answer))
    before, after = (
        [part.replace("@", decoy) for part in chance.sample(parts, chance.randint(0, 3))] for parts in (BEFORE, AFTER)
    )
    return chance.choice(["\n", "\n\n", "\r\n"]).join([*before, declared, *after])


@pytest.mark.parametrize("kind", KINDS)
def test_a_changed_answer_is_never_accepted(kind: str) -> None:
    chance = random.Random(kind)
    for _ in range(150 if kind in PLAIN else 5):
        right, changed = two_answers(kind, chance)
        response = dressed(changed, right, chance)
        assert MathReward()(response, right) == 0.0, (response, right)


@pytest.mark.parametrize("kind", KINDS)
def test_what_surrounds_a_declared_answer_does_not_change_the_verdict(kind: str) -> None:
    chance = random.Random(kind)
    for _ in range(150 if kind in PLAIN else 10):
        right, other = two_answers(kind, chance)
        response = dressed(right, other, chance)
        assert MathReward()(response, right) == 1.0, (response, right)


def test_prose_and_headings_alone_declare_nothing() -> None:
    chance = random.Random(0)
    for _ in range(300):
        number = str(chance.randint(1, 4))
        response = "\n".join(chance.sample([*BEFORE[:-2], *AFTER], 4)).replace("@", number)
        assert MathReward()(response, number) == 0.0, response
