"""`math` reads the decimal digits of every script, as Unicode defines them."""

import unicodedata

import pytest

from gvm_tasks.rewards.math.reward import MathReward


@pytest.mark.parametrize("form", [r"\boxed{@}", "The answer is @.", "So.\n#### @"])
def test_every_script_has_the_same_numbers_in_responses_and_answers(form):
    zeros = [code for code in range(0x20000) if unicodedata.decimal(chr(code), None) == 0]
    assert len(zeros) > 60
    for zero in zeros:
        digits = {ord("0") + digit: zero + digit for digit in range(10)}
        for given, answer, reward in (("1,234,567,890", "1234567890", 1), (r"\frac12", "0.5", 1), ("15", "51", 0)):
            assert MathReward()(form.replace("@", given.translate(digits)), answer) == reward
            assert MathReward()(form.replace("@", given), answer.translate(digits)) == reward


@pytest.mark.parametrize(
    ("given", "right", "wrong"),
    [
        ("٣٫٥", "3.5", "35"),
        ("۱٬۲۰۰", "1200", "1.2"),
        ("－１．５", "-1.5", "1.5"),
        ("১৫।", "15", "1"),
        ("２³", "8", "23"),
    ],
)
def test_the_signs_of_these_scripts_keep_their_meaning(given, right, wrong):
    assert [MathReward()(rf"\boxed{{{given}}}", answer) for answer in (right, wrong)] == [1, 0]
