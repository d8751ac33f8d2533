"""Hostile responses get a verdict. Without its bounds, the math reward would not finish these, or run out of memory."""

import random

import pytest

from gvm_tasks.rewards.math import MathReward

REFERENCES = ["5", r"\sqrt{2}", "x + 1", "1, 2", "(1, 2]", "y = 2x", "1:2", r"50\%", "0.333333", r"5 \text{ cm}"]
TOO_LARGE = [
    "9^{9^{9^{9}}}", "((9!)!)!", "1e99999999", "e^{e^{e^{e^{9}}}}", r"\binom{10^{99}}{10^{50}}", "x^{x^{x^{x^{99}}}}",
    r"\sin(10^{9999})", r"\sqrt[10^{-9999}]{2}", r"\sqrt[10^{-700}]{2}", r"\sinh(2^{2400})", "i^{10^{999}}",
    r"\lfloor e^{10^{9}} \rfloor", r"5 + e^{-10^{9}}", r"5 + 2^{-10^{9}}", r"\tan(10^{700}i)",
    "(1+10^{-999})^{10^{999}}",
    r"\sum_{n=0}^{\infty} 9^{9^{n}}", r"\sum_{n=0}^{\infty}" * 20 + "2^{-n}", "x < 9^{9^{9}}", r"1 \approx 9^{9^{9}}",
    "+".join([r"\frac{3^{30000}}{7^{17000}}"] * 17), "2^{2400}" + r"\sin" * 100 + "1", "(" * 240 + "6" + ")" * 240,
    "{" * 249 + "}" * 249, "a=" * 240, r"\pm" * 150, "1 " * 240, "a " * 240 + "1", "1" + r"\text{a}" * 60 + "1",
    "1" + " %" * 240 + "1", "|" * 490, "(1," * 120 + "1" + ")" * 120, "a" + "{a}" * 150 + "1=1", "1" + "°" * 240 + "1",
]  # fmt: skip
PIECES = [
    *"0159xyeiA+-*/^_!|()[]{},.:;=<>≤≈±∪∈%°& ", r"\frac", r"\sqrt", r"\text{", r"\sin", r"\log", r"\sum", r"\infty",
    r"\{", r"\}", r"\begin{pmatrix}", r"\end{pmatrix}", "\\\\", " or ", r"\$", r"\binom", r"\max", r"\overline", "٣",
]  # fmt: skip


@pytest.mark.parametrize("given", TOO_LARGE, ids=lambda given: given[:24])
def test_answer_too_large_to_evaluate_is_rejected(given: str) -> None:
    assert [answer for answer in REFERENCES if MathReward()(rf"\boxed{{{given}}}", answer)] == []


@pytest.mark.parametrize(
    "piece", [r"\boxed{", r"\boxed{6}, ", "<tool_call>", "answer is ", "#### 6\n", "*", " ", "```py"]
)
def test_a_response_that_repeats_itself_is_rejected(piece: str) -> None:
    assert MathReward()(piece * (50_000 // len(piece)), "5") == 0.0


def test_no_sequence_of_signs_raises_an_error() -> None:
    chance = random.Random(0)
    for _ in range(3000):
        given, other = ("".join(chance.choices(PIECES, k=chance.randint(1, 7))) for _ in range(2))
        assert MathReward()(rf"\boxed{{{given}}}", chance.choice([other, *REFERENCES])) in (0.0, 1.0)


@pytest.mark.parametrize(
    "given", [r"\sum_{k=1}^{999}" * 20 + "k", r"\sum_{k=1}^{999} k^{-999}", r"\sum_{k=1}^{9^{99}} k"]
)
def test_a_sum_that_is_too_long_to_calculate_is_rejected(given: str) -> None:
    assert MathReward()(rf"\boxed{{{given} = 5}}", "5") == 0.0
