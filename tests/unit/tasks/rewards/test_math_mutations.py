"""Seeded property tests against an independent evaluation, which is Python's own arithmetic.

An answer whose characters are permuted or changed is only accepted if its value is the same.
"""

import cmath
import math
import random
import re
from collections.abc import Iterator

import pytest

from gvm_tasks.rewards.math import MathReward

POINTS = ({"x": 1.37, "y": 0.59}, {"x": 0.23, "y": 2.71})
CODES = [
    "0x2F", "0b1101", "2A3_{12}", "6 R 1", "3 ft 4 in", "3 h 20 min", "30°40'", "1 2 3", "on", "AB", "ABC", "seat",
    "H2O", "e4", "2024-01-05", "10.0.2.31", "A-B-C", "f(g(x))", "12:35", "B12", "3rd", "Nf3", "1 0 1 1",
]  # fmt: skip


def is_accepted(given: str, answer: str) -> bool:
    return MathReward()(rf"\boxed{{{given}}}", answer) == 1.0


def mutations(text: str, alphabet: str, chance: random.Random, number: int) -> Iterator[str]:
    for _ in range(number):
        characters, (at, other) = list(text), chance.sample(range(len(text)), 2)
        match chance.randrange(5):
            case 0:
                chance.shuffle(characters)
            case 1:
                characters[at], characters[other] = characters[other], characters[at]
            case 2:
                characters[at] = chance.choice(alphabet)
            case 3:
                characters.insert(at, chance.choice(alphabet))
            case _:
                del characters[at]
        yield "".join(characters)


def formula(chance: random.Random, depth: int) -> tuple[str, str]:
    """The same random formula in TeX and in Python."""
    if depth == 0:
        leaf = chance.choice([str(chance.randint(2, 99)), f"{chance.randint(1, 9)}.{chance.randint(1, 9)}", "x", "y"])
        return leaf, leaf
    tex, python = chance.choice([
        ("@ + #", "(@ + #)"), ("@ - (#)", "(@ - #)"), (r"(@) \cdot (#)", "(@ * #)"), (r"\frac{@}{#}", "(@ / #)"),
        ("(@)^2", "(@ ** 2)"), (r"3\sqrt{(@)^2 + 1}", "(3 * (@ ** 2 + 1) ** 0.5)"), (r"\sin(@)", "math.sin(@)"),
        (r"\pi(@ + #)", "(math.pi * (@ + #))"), (r"\left|@\right|", "abs(@)"),
    ])  # fmt: skip
    first, second = formula(chance, depth - 1), formula(chance, chance.randrange(depth))
    return tex.replace("@", first[0]).replace("#", second[0]), python.replace("@", first[1]).replace("#", second[1])


def values(python: str) -> list[complex]:
    return [complex(eval(python, {"math": math}, point)) for point in POINTS]


def as_python(text: str) -> str:
    """Plain arithmetic, in which a product without a sign binds more tightly than a division."""
    text = re.sub(r"(?<![\d.])0+(?=\d)", "", text.strip(".*")).replace("^", "**")
    return re.sub(r"[\d.xy]*[xy](?!\*\*)", lambda m: f"({'*'.join(re.findall(r'[0-9.]+|[xy]', m[0]))})", text)


def test_a_changed_formula_is_only_accepted_if_python_finds_the_same_value() -> None:
    chance, num_accepted = random.Random(0), 0
    for _ in range(80):
        numbers = (chance.randint(2, 40) for _ in range(3))
        answer = chance.choice(["{}x+{}y-{}", "{}/{}+{}", "({}+x)/({}+{}y)", "{}.{}*{}", "-{}/{}*{}", "{}{}{}"])
        answer = answer.format(*numbers)
        for given in mutations(answer, "0123456789+-*/().xy", chance, 20):
            if is_accepted(given, answer):
                num_accepted += given != answer
                python = re.sub(r"(?<=[\d)])(?=\()|(?<=\))(?=\d)", "*", as_python(given))
                assert all(map(cmath.isclose, values(python), values(as_python(answer)), strict=True)), (given, answer)
    assert num_accepted > 5, "some changes, such as swapped terms, keep the value"


def test_a_formula_equals_the_decimal_that_python_finds_and_no_other_formula() -> None:
    chance, num_constants = random.Random(1), 0
    for _ in range(120):
        (tex, python), (other_tex, other_python) = formula(chance, 2), formula(chance, 2)
        value, other = values(python), values(other_python)
        assert is_accepted(other_tex, tex) == all(map(cmath.isclose, value, other, strict=True)), (tex, other_tex)
        assert is_accepted(rf"\frac{{2 \cdot ({tex})}}{{2}}", tex), tex
        if not re.search("[xy]", python) and 1 < abs(value[0]) < 1e4:
            num_constants += 1
            assert is_accepted(f"{value[0].real:.8f}", tex), tex
            assert not is_accepted(f"{value[0].real + 2e-8:.8f}", tex), tex
    assert num_constants > 5


@pytest.mark.parametrize("code", CODES)
def test_non_formula_answer_matches_only_the_same_text(code: str) -> None:
    def letters_and_numbers(text: str) -> list[str]:
        return [part.lstrip("0") or "0" for part in re.findall(r"\d+|[^\W\d_]", text)]

    for given in mutations(code, "0123456789" + code, random.Random(code), 80):
        assert not is_accepted(given, code) or letters_and_numbers(given) == letters_and_numbers(code), given
