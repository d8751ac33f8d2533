"""The math reward, case by case: (expected answer, final answer given). math_responses.txt has whole responses.

Accepted: intervals and unions, points, matrices, units, percent, currency, thousands, words, mixed fractions,
sets and lists in any order, equations, degrees, radicals, pi, bases, repeating decimals.
Rejected: the near misses of each.
"""

import re
from pathlib import Path

import pytest

from gvm_api.spec import RewardSpec
from gvm_runs.verdicts.rejections import LAST_NUMBER
from gvm_tasks.rewards.math import MathReward, is_mathematics
from gvm_tasks.rewards.math.answers import expected_answer, readings
from gvm_tasks.rewards.pattern import AnswerPattern
from gvm_tasks.rewards.worker import build_reward

ACCEPTED = [
    ("(1,2]", "(1, 2]"),
    (r"[0,\infty)", r"[0, +\infty)"),
    (r"[0,\infty)", r"\left[0,\infty\right)"),
    (r"(-\infty,3]", r"x \le 3"),
    (r"x\in[1,2]", "[1,2]"),
    ("[1,2]", r"x \in [1,2]"),
    (r"(-\infty,1)\cup(2,\infty)", r"(2,\infty)\cup(-\infty,1)"),
    ("(1,2)", "(1, 2)"),
    ("(1,2)", r"\left( 1, 2 \right)"),
    (r"(3,\frac{\pi}{2})", r"\left(3, \dfrac{\pi}{2}\right)"),
    (r"(\frac12,3)", "(0.5,3)"),
    ("(1,2,3)", "(1, 2, 3)"),
    (r"\begin{pmatrix} 1 & 2 \\ 3 & 4 \end{pmatrix}", r"\begin{bmatrix}1&2\\3&4\end{bmatrix}"),
    (r"\begin{pmatrix}1/2\\ 3\end{pmatrix}", r"\begin{pmatrix} 0.5 \\ 3 \end{pmatrix}"),
    (r"5\text{ cm}", "5"),
    ("5", r"5\text{ cm}"),
    ("5", "5 cm"),
    ("5", "5cm"),
    (r"5\text{ cm}", "5 centimeters"),
    (r"5\text{ cm}^2", "5"),
    ("12", r"12\text{ square units}"),
    (r"12\text{ square feet}", "12 ft^2"),
    ("18", "18 apples"),
    ("60", "60 miles per hour"),
    (r"2\sqrt{3}\text{ m}", r"2\sqrt{3}"),
    (r"50\%", "50"),
    ("50", r"50\%"),
    (r"50\%", "0.5"),
    ("0.5", "50%"),
    (r"12.5\%", "12.5 percent"),
    (r"50\%", r"\frac{1}{2}"),
    (r"\frac{1}{2}", r"50\%"),
    ("18", r"\$18"),
    ("18", "$18"),
    (r"\$18.90", "18.9"),
    ("1234", r"\$1,234"),
    ("1,234", "1234"),
    ("1234", "1,234"),
    ("1234567", "1,234,567"),
    ("10000", "10{,}000"),
    (r"10,\!000", "10000"),
    ("1234.5", "1,234.50"),
    ("4.5e33", r"4.5 \times 10^{33}"),
    ("4.5e33", "4.5E+33"),
    ("-1.6e-19", r"-1.6 \cdot 10^{-19}"),
    ("3e8", "300000000"),
    (r"2.75 \times 10^{11}", "2.75e11"),
    ("8.7e8", r"8.7 \times 10^8 \text{ cm}"),
    ("2e", "2e"),
    (r"\text{Tuesday}", "Tuesday"),
    (r"\text{Tuesday}", r"\text{tuesday}"),
    ("yes", "Yes"),
    ("east", r"\text{east}"),
    (r"\text{east}", "East."),
    ("A", r"\text{A}"),
    (r"\text{(A)}", "A"),
    ("(A)", "A"),
    ("A", "(A)"),
    (r"\text{no}", "no"),
    (r"\text{even}", r"\textbf{even}"),
    (r"3\frac{1}{2}", "3.5"),
    (r"3\frac{1}{2}", r"\frac{7}{2}"),
    ("3.5", "3 1/2"),
    (r"-3\frac{1}{2}", "-3.5"),
    (r"3\frac{1}{2}\text{ cups}", "3.5"),
    ("1,2,3", "3, 2, 1"),
    (r"\{1,2\}", "2,1"),
    ("1,2", r"\{2,1\}"),
    (r"1 \text{ and } 2", "2, 1"),
    ("101, 102, 103", "103,102,101"),
    (r"\pm 3", "3, -3"),
    ("3,-3", r"\pm 3"),
    (r"\{1, 2, 3\}", r"\left\{3, 2, 1\right\}"),
    ("x=5", "5"),
    ("5", "x = 5"),
    ("y=2x+1", "y = 1 + 2x"),
    ("y=2x+1", "2x+1"),
    ("x=1,y=2", "x = 1, y = 2"),
    (r"\frac{\sqrt{3}}{2}", r"\dfrac{\sqrt{3}}{2}"),
    (r"\frac12", r"\tfrac{1}{2}"),
    (r"\frac{1}{2}", "1/2"),
    ("0.5", ".5"),
    ("0.5", r"\frac{1}{2}"),
    (r"90^\circ", "90"),
    ("90", r"90^{\circ}"),
    (r"90^\circ", "90 degrees"),
    ("90", r"90\text{ degrees}"),
    ("90°", r"90^\circ"),
    (r"2\sqrt{3}", r"\sqrt{12}"),
    (r"\frac{1}{\sqrt{2}}", r"\frac{\sqrt{2}}{2}"),
    (r"\frac{\pi}{2}", r"\pi/2"),
    (r"2\pi", "2π"),
    (r"6\pi", "6 pi"),
    ("x^2+2x+1", "(x+1)^2"),
    ("2^{10}", "1024"),
    (r"1.5\times 10^3", "1500"),
    ("1/3", "0.333333"),
    (r"0.\overline{3}", r"\frac{1}{3}"),
    (r"0.1\overline{6}", r"\frac16"),
    ("1011_2", "1011"),
    ("1011_2", "1011_{2}"),
    ("3+4i", "4i+3"),
    (r"-\frac{1}{2}", r"\frac{-1}{2}"),
    ("-5", "−5"),
    (r"\infty", "infinity"),
    ("10", "10."),
    ("2:3", "2:3"),
    (r"\binom{5}{2}", "10"),
    (r"\emptyset", r"\varnothing"),
    ("5", "5,"),
    (r"(2,\infty)", "x>2"),
    ("3:30", "3:30"),
    (r"\frac{9}{4}\pi", r"\frac{9\pi}{4}"),
    ("x^3-2x", "x^3 - 2x"),
    (r"\log_2 8", "3"),
    ("1,000", "1000"),
    ("0.10", "0.1"),
    ("n=7", "7"),
    ("17", "017"),
    (r"\text{Monday and Tuesday}", "Monday and Tuesday"),
    (r"3\text{ hours}", "3 hours"),
    (r"\frac{3}{4}\text{ mile}", r"\frac{3}{4}"),
    (r"\sqrt{2}-1", r"-1+\sqrt2"),
    (r"5\sqrt{2}", "5√2"),
    (r"\frac{a}{b}", "a/b"),
    (r"6.02\times10^{23}", r"6.02 \cdot 10^{23}"),
    ("45", r"45\%"),
    (r"\mathbb{R}", r"\mathbb R"),
    (r"\frac{1}{1000000000}", "10^{-9}"),
    ("10^{-7}", "0.0000001"),
    ("2.0", "2"),
    (r"9\text{ a.m.}", "9 a.m."),
    ("2x", "2 x"),
    ("x", "x"),
    (r"2 \times 3", "6"),
    ("10!", "3628800"),
    ("5!", "120"),
    ("120", "5!"),
    (r"11\text{ pounds}", "11"),
    (r"3\text{ m/s}", "3"),
    (r"50\text{ dollars}", r"\$50"),
    (r"-\$5", "-5"),
    (r"1 \frac{1}{2}", "1.5"),
    ("5", "x = 5 cm"),
    ("12", "7+5=12"),
    ("12", "AB = 12"),
    ("90", r"\angle ABC = 90^\circ"),
    ("5", "f(2) = 5"),
    (r"\frac12", r"P(X=2) = \frac{1}{2}"),
    ("18", r"P = \$18"),
    ("5", "x_1 = 5"),
    ("30", r"\text{Area} = 30"),
    ("x=5", r"5\text{ cm}"),
    ("8", "x = 2^3 = 8"),
    (r"33\frac{1}{3}\%", r"33\frac13"),
    ("2x+1", "y = 2x+1"),
    ("5", "|AB| = 5"),
    ("5", "θ = 5"),
    ("x=5", "x=5"),
    (r"\frac{1}{2}", r"\sin x = \frac12"),
    ("1.5", "x=1.5"),
    (r"\text{C}", "C"),
    ("(C)", r"\text{C}"),
    (r"\text{(C)}", r"\textbf{(C)}\ 12"),
    (r"\textbf{(C) } 12", r"\text{(C)}"),
    ("-3", "x=-3"),
]

REJECTED = [
    ("4.5e33", r"4.6 \times 10^{33}"),
    ("4.5e33", r"4.5 \times 10^{32}"),
    ("1e-7", r"2 \times 10^{-7}"),
    ("2e", "200"),
    ("(1,2)", "(2,1)"),
    ("[1,2)", "(1,2]"),
    ("[1,2]", "(1,2)"),
    ("(1,2)", "[1,2]"),
    (r"[0,\infty)", r"(0,\infty)"),
    ("(1,2)", r"\{1,2\}"),
    (r"\{1,2\}", "(1,2)"),
    ("(1,2,3)", r"\{1,2,3\}"),
    ("12", "1"),
    ("1", "12"),
    ("0.5", "5"),
    ("1,234", "1"),
    ("1,234", "234"),
    ("1,234", "1.234"),
    ("1234", "1,234,5"),
    (r"5\text{ cm}", r"5\text{ m}"),
    ("5 cm", "5 cm^2"),
    (r"\$5", r"5\text{ cents}"),
    (r"50\%", "5"),
    (r"50\%", "500"),
    ("0.5", r"0.5\%"),
    ("5", "5 million"),
    (r"5\text{ million}", "5"),
    (r"\text{Tuesday}", "Thursday"),
    ("east", "seat"),
    ("yes", "no"),
    (r"\text{even}", "odd"),
    ("A", "B"),
    (r"\text{(A)}", r"\text{(B)}"),
    (r"\text{Tuesday}", "5"),
    ("5", "five"),
    ("east", "north east"),
    (r"3\frac{1}{2}", r"\frac{3}{2}"),
    (r"3\frac{1}{2}", "31/2"),
    (r"3\frac{1}{2}", "3"),
    ("1,2,3", "1,2"),
    ("1,2", "1,2,3"),
    ("5", "5, 6"),
    ("5, 6", "5"),
    (r"\pm 3", "3"),
    ("3", r"\pm 3"),
    ("x=5", "y=5"),
    ("x=5", "6"),
    ("x=1,y=2", "x=2,y=1"),
    ("y=2x+1", "2x-1"),
    (r"90^\circ", "45"),
    (r"90^\circ", r"90\%"),
    (r"2\sqrt{3}", r"\sqrt{6}"),
    (r"\frac{1}{2}", r"\frac{2}{1}"),
    (r"\pi", "3.14"),
    (r"\frac{1}{3}", "0.33"),
    ("10^{-7}", "0.0000002"),
    ("0.0000001", "0"),
    ("1011_2", "1011_3"),
    ("1011_2", "11"),
    ("3m", "3"),
    ("2t", "2"),
    ("2xy", "2"),
    ("2x", "2"),
    ("3+4i", "3-4i"),
    ("-5", "5"),
    ("5", "-5"),
    (r"\infty", r"-\infty"),
    ("2:3", "3:2"),
    ("x<3", "x>3"),
    ("x<3", r"x\le 3"),
    (r"\begin{pmatrix}1\\2\end{pmatrix}", r"\begin{pmatrix}2\\1\end{pmatrix}"),
    ("5", "5)"),
    ("5", "5+"),
    ("5", r"\text{5 or 6}"),
    ("5", "5 or 6"),
    ("5", "?"),
    ("5", ""),
    ("x+1", "x-1"),
    ("10^{100}", "10^{101}"),
    ("101,102", "102101"),
    ("x", "X"),
    (r"\sin x", r"\cos x"),
    ("7", "7x"),
    ("4", "2,2"),
    ("4", "1,3"),
    (r"\frac{1}{2", r"\frac12"),
    ("2", "x=2,3"),
    ("3:30", "3:31"),
    (r"9\text{ a.m.}", r"9\text{ p.m.}"),
    ("25", "2^5"),
    ("0", "0.0000001"),
    ("1", "0.9999999"),
    ("100", "100.0001"),
    ("1000000", "1000001"),
    ("16", "x^2=16"),
    ("4", "x^2=4"),
    ("4", r"x \ne 4"),
    ("4", "4 < 5"),
    ("4", "4=5"),
    ("4", "3+2=4"),
    ("5", "x>5"),
    ("5", "x=5 or 6"),
    ("10", "2x=10"),
    ("5", "x-1=5"),
    ("5", "6=5"),
    ("5", "x=6=5"),
    ("5", r"\sqrt{x}=5"),
    ("5", "5 = 6"),
    ("5 apples", "5 oranges"),
    ("A", "a"),
    (r"5\text{ cm}", "5x"),
    ("0.5", "0.5 percent"),
    ("1", r"1\%"),
]


UNITS = "m s h g V l m² m/s m/s² °C Ω µm kJ MW kWh Hz mol/L € Äpfel"


@pytest.mark.parametrize("unit", UNITS.split())
def test_common_units_are_recognised_with_and_without_tex(unit: str) -> None:
    answer = f"15 {unit}"
    for given in ("15", answer, rf"15\text{{ {unit}}}", rf"15\ \mathrm{{{unit}}}"):
        assert MathReward()(rf"\boxed{{{given}}}", answer) == 1.0, given
    for given in ("16", f"16 {unit}", "15 kg"):
        assert MathReward()(rf"\boxed{{{given}}}", answer) == 0.0, given


AMBIGUOUS = [
    (r"\frac{5}{7} g", r"\frac{5g}{7}"),
    (r"\frac{4}{3} T^2", r"\frac{4T^2}{3}"),
    ("2 A^2", "2A^{2}"),
    ("2 m", r"2 \cdot m"),
    ("3m", "x = 3 m"),
    ("3m", "3 m"),
    (r"25^\circ C", "25 C"),
    ("98.6°F", "98.6 F"),
    ("20 °C", "20 degrees Celsius"),
    (r"5 \mu F", "5 μF"),
    (r"5 \Omega", "5 Ω"),
]


@pytest.mark.parametrize(("answer", "given"), AMBIGUOUS)
def test_a_letter_after_a_number_may_be_a_unit_or_a_variable(answer: str, given: str) -> None:
    assert MathReward()(rf"\boxed{{{given}}}", answer) == 1.0


@pytest.mark.parametrize(
    ("answer", "given"),
    [("1.5 MW", "1.5 mW"), ("5 mHz", "5 MHz"), ("3m", "3"), ("3 m", "3n"), (r"\frac{5}{7} g", r"\frac{5}{7}")],
)
def test_different_units_and_variables_are_rejected(answer: str, given: str) -> None:
    assert MathReward()(rf"\boxed{{{given}}}", answer) == 0.0


@pytest.mark.parametrize(
    ("answer", "given"), [("\frac{1}{2}", "0.5"), ("3\times 10^2", "300"), ("5\text{ cm}", "5"), ("3m", "3 m")]
)
def test_backslashes_that_were_read_as_escapes_are_restored(answer: str, given: str) -> None:
    assert MathReward()(rf"\boxed{{{given}}}", answer) == 1.0


@pytest.mark.parametrize(
    ("completion", "answer"),
    [("The total is 1,234.", "1234"), ("It costs $5.00.", "5"), ("12.50 dollars", "12.5"), ("9 + 18 = 27", "27")],
)
def test_a_pattern_says_where_the_answer_is(completion: str, answer: str) -> None:
    last = MathReward(AnswerPattern(LAST_NUMBER))
    assert last(completion, answer) == 1.0
    assert last(f"{completion} Or 3?", answer) == 0.0


@pytest.mark.parametrize(("answer", "given"), ACCEPTED)
def test_an_equal_answer_is_accepted(answer: str, given: str) -> None:
    assert MathReward()(rf"Thus we get \boxed{{{given}}}.", answer) == 1.0


@pytest.mark.parametrize(("answer", "given"), REJECTED)
def test_a_different_answer_is_rejected(answer: str, given: str) -> None:
    assert MathReward()(rf"Thus we get \boxed{{{given}}}.", answer) == 0.0


@pytest.mark.parametrize(
    ("completion", "answer"),
    [
        (r"\boxed{\frac{1}{\sqrt{2}}}", r"\frac{\sqrt{2}}{2}"),
        (r"First \boxed{4}. No: \boxed{5}.", "5"),
        (r"\boxed{1} and \boxed{2}", "2, 1"),
        (r"$x = \boxed{3}$ or $x = 4$", "3"),
        (r"\boxed{x = \boxed{5}}", "5"),
        (r"\fbox{7}", "7"),
        (r"so $\boxed 2$.", "2"),
        (r"\boxed{\{1, 2\}} is the set.", r"\{2,1\}"),
        (r"The answer is 4, but \boxed{5}", "5"),
        ("12*3=36\n36+6=42\n#### 42", "42"),
        ("#### 1,042", "1042"),
        ("12+30=42. The answer is 42.", "42"),
        (r"The final answer is: $\frac{1}{2}$.", "0.5"),
        ("**Final Answer:** 3.5", r"3\frac{1}{2}"),
        ("#### Step 1\nAdd.\n\nThe answer is 42", "42"),
        ("The answer is $18.", "18"),
        ("The answer is approximately 18.", "18"),
        ("The answer is (B).", "B"),
        ("The answer is Tuesday.", r"\text{Tuesday}"),
        ("42", "42"),
        (" 3/4\n", r"\frac{3}{4}"),
        (r"\boxed{42}", "12*3=36\n36+6=42\n#### 42"),
        (r"\boxed{42}", r"We add and get $\boxed{42}$."),
    ],
)
def test_the_declared_answer_is_found(completion: str, answer: str) -> None:
    assert MathReward()(completion, answer) == 1.0


@pytest.mark.parametrize(
    ("completion", "answer"),
    [
        ("", "42"),
        (" \n", "42"),
        ("", ""),
        (r"\boxed{}", ""),
        ("First 12+30=42.\nNow we multiply by", "42"),
        (r"So \boxed{4} at first, and then \boxed{42", "4"),
        (r"So \boxed{4", "4"),
        (r"First \boxed{5}. No: \boxed{4}.", "5"),
        (r"\boxed{2}, \boxed{42}", "42"),
        ("The answer is 42. Wait, no. The answer is 43.", "42"),
        ("The answer is not 42.", "42"),
        ("The answer is 42 or 43.", "42"),
        ("#### 42\n#### 43", "42"),
        ("We know that x is 42, which follows.\nThat is it.", "42"),
        (r"\boxed{" + "1" * 3000 + "}", "1"),
        (r"\boxed{1}" * 3000, "1"),
    ],
)
def test_an_answer_that_is_not_declared_last_and_whole_is_rejected(completion: str, answer: str) -> None:
    assert MathReward()(completion, answer) == 0.0


def test_reference_equation_accepts_its_value_but_not_another_variable() -> None:
    assert MathReward()(r"\boxed{5}", "x = 5") == 1.0
    assert MathReward()(r"\boxed{y = 5}", "x = 5") == 0.0


def test_extraction_finds_only_declared_answers() -> None:
    assert readings("nothing\ndeclared") == []
    assert readings(r"So \boxed{\text{b}} it is") == [r"\text{b}"]
    assert expected_answer("3 + 4 = 7\n#### 7") == "7"


def _read_sections() -> dict[str, list[str]]:
    _, *sections = Path(__file__).with_name("math_responses.txt").read_text(encoding="utf-8").split("\n## ")
    return {title: cases.split("\n") for title, _, cases in (section.partition("\n") for section in sections)}


def _is_judged_rightly(case: str) -> bool:
    verdict, _, texts = case.partition(" ")
    answer, _, response = texts.replace("⏎", "\n").partition(" =>")
    return MathReward()(response.strip(" "), answer) == float(verdict.endswith("+"))


@pytest.mark.parametrize("cases", _read_sections().values(), ids=_read_sections())
def test_responses_are_judged_as_a_careful_grader_would(cases: list[str]) -> None:
    surprises = [case for case in cases if case and _is_judged_rightly(case) == case.startswith("?")]
    assert surprises == []


def test_ordinary_answers_are_accepted_in_their_usual_forms_and_near_misses_are_not() -> None:
    lines = Path(__file__).with_name("math_pairs.txt").read_text(encoding="utf-8").splitlines()
    surprises = [
        (answer, given)
        for answer, *others in (re.split(" (=/?>) ", line) for line in lines if not line.startswith("#"))
        for verdict, given in zip(others[::2], others[1::2], strict=True)
        if MathReward()(rf"So $\boxed{{{given}}}$.", answer) != (verdict == "=>")
    ]
    assert surprises == []


@pytest.mark.parametrize(
    ("answer", "given", "by_default", "in_order"),
    [
        ("1, 2, 3", "1,2,3", 1, 1),
        ("1, 2, 3", "[1, 2, 3]", 1, 1),
        ("1, 2, 3", "3, 1, 2", 1, 0),
        ("1, 2", r"\{2, 1\}", 1, 0),
        (r"\frac12, 2", "0.5 and 2", 1, 1),
        ("apple, pear", "Apple, pear", 1, 1),
        ("apple, pear", "pear, apple", 1, 0),
        ("x = 1, y = 2", "y = 2, x = 1", 1, 0),
        (r"\{1, 2\}", "2, 1", 1, 1),
        ("5", "5.0", 1, 1),
        ("1; 2", "x > 1", 0, 0),
        (["(1, 2)", "(3, 4)"], "(3, 4)", 1, 0),
        ([2, 3, 5], "2", 1, 0),
        ([2, 3, 5], "2, 3, 5", 0, 1),
        ([2, 3, 5], "5, 3, 2", 0, 0),
        (["1, 2", "2, 4"], "2, 4", 1, 1),
    ],
)
def test_the_order_of_a_list_can_be_required(answer: object, given: str, by_default: int, in_order: int) -> None:
    ordered = RewardSpec.model_validate({"requireOrder": True, "parts": [{"name": "a", "type": "math"}]})
    rewards = (build_reward(spec) for spec in (RewardSpec(), ordered.deciding))
    assert [reward(rf"\boxed{{{given}}}", answer) for reward in rewards] == [by_default, in_order]


def test_words_and_codes_are_not_mathematics() -> None:
    mathematics = [42, 0.5, "1,234", r"\frac{\pi}{2}", "(1, 2]", "y = 2x", "9 (apples)", "B", "3 + 4\n#### 7", ["1/2"]]
    others = [
        "positive",
        "no",
        "New York",
        "red, green",
        "0x2F",
        "SELECT * FROM a",
        "",
        None,
        True,
        {"a": 1},
        "{" * 900,
    ]
    assert [answer for answer in [*mathematics, *others] if is_mathematics(answer)] == mathematics


@pytest.mark.parametrize("form", ["@", "S = @", "@ = S", "@ = @", "1 * @", r"@ \text{ cm}", r"\{@\}"])
def test_unevaluated_sum_is_rejected(form: str) -> None:
    for given, reward in (("55", 1.0), (r"\sum_{k=1}^{10} k", 0.0)):
        assert MathReward()(rf"\boxed{{{form.replace('@', given)}}}", "55") == reward


@pytest.mark.parametrize(
    ("answer", "given", "expected"),
    [
        (0.1 * 3, "0.3", 1),
        (0.1 * 3, r"\frac{3}{10}", 1),
        (0.1 * 3, "0.30000000000000004", 1),
        (0.1 + 0.7, "0.8", 1),
        (4.35 * 100, "435", 1),
        (100 - 100.1, "-0.1", 1),
        (1e-5 * 3, "0.00003", 1),
        (0.1 * 3, "0.31", 0),
        (0.1 * 3, "0.3000001", 0),
        (0.3000001, "0.3", 0),
        (2**0.5, "1.414213562", 0),
        (1000000000000.01, "1000000000000", 0),
    ],
)
def test_a_computed_reference_equals_its_short_value(answer: float, given: str, expected: int) -> None:
    assert build_reward(RewardSpec().deciding)(rf"\boxed{{{given}}}", repr(answer)) == expected
