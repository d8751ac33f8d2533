"""If a question offers choices, the right one counts by its letter and by its value, and no other does."""

import json
from string import ascii_uppercase

import pytest
from hypothesis import given
from hypothesis import strategies as st

from gvm_api.spec import DatasetSpec, RewardSpec
from gvm_tasks.rewards import Verifier, score_lines
from gvm_tasks.rewards.choices import offered_choices
from gvm_tasks.rewards.exact import ExactReward
from gvm_tasks.rewards.math import MathReward

LABELS = ["{}. {}", "({}) {}", "{}) {}", "{}){}", "{}: ${}$", "**{}.** {}", "[{}] {}", "（{}）{}", "{}．{}"]
LAYOUTS = st.tuples(
    st.sampled_from(["Which one?", "Go from A. Then find f(a) at point B.", "Q: Odd?\nA. 1\nB. 2\n\nQ: Which?"]),
    st.sampled_from([*LABELS, r"$\textbf{{({})}}\ {} \qquad$"]),
    st.sampled_from(["\n", "\r\n", "  ", ", "]),
    st.sampled_from(["", "\nPut your answer in a box.", ". Put your answer in a box."]),
)
NUMBERS = st.lists(
    st.integers(-50, 999).map(str) | st.sampled_from([r"\frac{1}{3}", "2.5"]), unique=True, min_size=3, max_size=9
)
WORDS = st.lists(st.sampled_from(["Oslo", "New York", "Lima", "St. Louis", "Rome"]), unique=True, min_size=3)


def question_with(values, layout):
    stem, label, separator, instruction = layout
    return f"{stem}\n{separator.join(map(label.format, ascii_uppercase, values, strict=False))}{instruction}"


def boxed(question, given, answer):
    return MathReward(offers=[question])(rf"\boxed{{{given}}}", answer)


@given(NUMBERS, LAYOUTS, st.booleans(), st.data())
def test_math_accepts_the_right_choice_in_each_form_and_no_other(values, layout, has_letter, data):
    *offered, unoffered = values
    right, wrong = data.draw(st.permutations(list(zip(ascii_uppercase, offered, strict=False))))[:2]
    question, answer = question_with(offered, layout), right[0 if has_letter else 1]
    for each in (*right, f"({right[0]})", rf"\text{{{right[0]}}}", "{}. {}".format(*right)):
        assert boxed(question, each, answer) == 1, each
    for each in (*wrong, unoffered, f"{wrong[0]}. {right[1]}", f"({right[0]}) {wrong[1]}", f"{right[0]}, {wrong[0]}"):
        assert boxed(question, each, answer) == 0, each
    assert boxed(question, f"{right[0]}. {unoffered}", answer) == 0


@given(WORDS, LAYOUTS, st.booleans(), st.data())
def test_exact_accepts_the_right_choice_by_letter_and_text_and_no_other(values, layout, has_letter, data):
    choices = list(zip(ascii_uppercase, values, strict=False))
    right, reward = data.draw(st.sampled_from(choices)), ExactReward(offers=[question_with(values, layout)])
    accepted = {each for choice in choices for each in choice if reward(each, right[0 if has_letter else 1])}
    assert accepted == set(right)


@pytest.mark.parametrize(
    ("question", "answer", "accepted", "rejected"),
    [
        ("Which is simplest? A. 2/4 B. 1/2", "B", ["B", "1/2"], ["A", "2/4"]),
        ("Which is simplest? A. 2/4 B. 1/2", "1/2", ["B", "1/2"], ["A", "2/4"]),
        ("How long? A. 7 cm B. 8 cm", "7", ["A", "7", "7 cm"], ["B", "8"]),
        ("How many? a ) 38 , b ) 27", "b", ["b", "B", "27"], ["a", "38"]),
        ("Who won? A. B  B. C  C. A", "B", ["B"], ["A", "C"]),
        ("Which? A. 7  B. 7  C. 8", "7", ["7"], ["C"]),
        ("Which? A. e  B. 1  C. 2  D. 3  E. 5", "e", ["A", "e"], ["E", "5"]),
        ("Which? A. 5  B. 6", "7", ["7"], ["A", "B"]),
        ("Take set A: 5 and set B: 7. Which number is larger?", "7", ["7"], ["B"]),
        ("Let P(A) = 0.5 and P(B) = 0.2. Find the larger.", "0.5", ["0.5"], ["A"]),
        ("(a) Find x. (b) Find y.", "7", ["7"], ["a", "b"]),
    ],
)
def test_only_what_the_question_settles_is_accepted(question, answer, accepted, rejected):
    assert [each for each in (*accepted, *rejected) if boxed(question, each, answer)] == accepted


@pytest.mark.parametrize(
    ("question", "answers", "accepted", "rejected"),
    [
        (
            "3 + 4?\nA. 6\nB. 7\nC. 8",
            ["B", "7", "(B)", "B. 7"],
            ["B", "7", "(B)", "B. 7", "(B) 7"],
            ["A", "8", "B. 8", "C. 7", "A or B", "A, B", "7 or 8", "B. 7 or 8", "B. 99", "(B) -7", "B. 7 or 9"],
        ),
        ("Half?\nA. $\\frac12$\nB. 2", ["A", "0.5"], ["A", r"\frac12", r"A. $\frac12$"], ["B", "2", "A. 2"]),
        ("Blood?\nA. B\nB. A\nC. AB\nD. O", ["C", "AB"], ["C", "AB", "C. AB"], ["A", "B", "O", "A or B", "C. O"]),
        ("Half?\nA. one half\nB. two", ["A. 1/2"], ["A", "A. 1/2", "A. one half"], ["B", "A. 1/3"]),
        ("Which?\nA. O\nB. A", ["B"], ["B"], ["A", "O"]),
    ],
)
def test_both_rewards_follow_one_rule(question, answers, accepted, rejected):
    for answer in answers:
        assert [each for each in (*accepted, *rejected) if boxed(question, each, answer)] == accepted, answer
        assert [each for each in (*accepted, *rejected) if ExactReward(offers=[question])(each, answer)] == accepted


@pytest.mark.parametrize(
    ("value", "accepted", "rejected"),
    [
        (
            "7",
            ["B. 7 apples", "B. x=7", "(B) is correct", "(B) because 3 and 4 make 7"],
            ["B. 7.5", "(B) 99, as shown"],
        ),
        ("7 cm", ["B. 7", r"B. 7 \text{ cm}"], ["B. 7 m", "B. 9 cm"]),
        ("$x^2+1$", ["B. 1+x^2"], ["B. x^3", "B. x", "B. x^2-1", "B. x^1+2"]),
        (
            "It rises over time",
            ["B. It rises", r"\text{B. it rises over time.}"],
            ["B. It falls over time", "B. Paris"],
        ),
    ],
)
def test_the_right_letter_counts_unless_another_value_follows_it(value, accepted, rejected):
    assert [each for each in (*accepted, *rejected) if boxed(f"Which?\nA. 6\nB. {value}", each, "B")] == accepted


def test_a_label_inside_a_choice_begins_no_list():
    assert list(offered_choices("Which?\nA. Iron\nB. Vitamin A.\nC. Vitamin B.").values()) == [
        "Iron",
        "Vitamin A",
        "Vitamin B",
    ]


def test_workers_see_the_choices_of_the_question_and_those_that_the_template_adds():
    rows = [{"prompt": "1 + 6?\nA. 8  B. 7"}, {"prompt": "1 + 6?", "options": [8, 7]}, {"prompt": "1 + 6?"}]
    lines = [json.dumps(row | {"answer": 7, "completion": r"\boxed{B}"}) for row in rows]
    dataset = DatasetSpec(path="rows.jsonl", prompt_template="{prompt}\n{options:A}")
    with Verifier(RewardSpec(workers=1, timeout_seconds=120)) as verifier:
        assert [json.loads(line)["reward"] for line in score_lines(lines, verifier, dataset)] == [1, 1, 0]


@pytest.mark.parametrize(
    ("given", "is_right"),
    [("8 (B)", True), ("B - 8", True), ("8 (A)", False), ("7 (B)", False), ("A - 8", False), ("(A) or (B)", False)],
)
@pytest.mark.parametrize("answer", ["B", "8"])
def test_a_letter_may_follow_its_value_or_precede_a_dash(given, is_right, answer):
    question = "What is 3+5?\nA. 7\nB. 8\nC. 9"
    assert boxed(question, given, answer) == is_right
    assert ExactReward(offers=[question])(given, answer) == is_right


def test_a_value_that_fits_two_choices_names_neither():
    question = "How long?\nA. 0.5\nB. 50\nC. 5 m\nD. 5 cm"
    assert [boxed(question, given, "D") for given in ("5", "5 cm", "D. 5")] == [False, True, True]


@pytest.mark.parametrize(
    ("stem", "value", "accepted", "rejected"),
    [
        (
            "Which expression is equivalent to 29(x+14)?",
            "29x+406",
            ["29x+406", "406 + 29x", r"29 \cdot x+406", "29(x+14)=29x+406"],
            ["29(x+14)", r"29\left(x + 14\right)", "29(14+x)", "(x+14)29", r"1 \cdot 29(x+14)", "29(x+14)+0"],
        ),
        ("Factor $x^2-1$.", "(x-1)(x+1)", ["(x+1)(x-1)"], ["x^2-1", "x^{2} - 1", "-1+x^2", "y=x^2-1"]),
        ("Factor x² − 1.", "(x-1)(x+1)", ["(x-1)(x+1)"], ["x^2-1"]),
        ("Factor ab + ac.", "a(b+c)", ["a(c+b)"], ["ab+ac", "ac+ab"]),
        ("¿Cuál es equivalente a 2(x+3)?", "2x+6", ["6+2x"], ["2(x+3)", "2(3+x)"]),
        ("与2(x+3)相等的是？", "2x+6", ["2x+6"], ["2(x+3)"]),
        ("Which is the simplest form of 6/8?", r"\frac{3}{4}", ["3/4", r"\frac34", "0.75"], ["6/8", r"\dfrac{6}{8}"]),
        (r"Simplify \(\sqrt{8}\).", r"2\sqrt{2}", [r"2\sqrt2"], [r"\sqrt{8}", r"\sqrt8"]),
        ("17. Which equals 0.5?", "1/2", [r"\frac{1}{2}"], ["0.5", "0.50", ".5"]),
        ("Which is 0.5?", "1/2", ["1/2"], ["0.5"]),
        ("What is 1/4 + 1/4?", "1/2", ["1/2", "0.5"], ["1/4+1/4"]),
        ("Which equation is equivalent to 2x+3=7?", "2x=4", ["2x=4"], ["2x+3=7"]),
        # In these, the right answer only happens to be in the question.
        ("Which is the largest of 3, 7 and 5?", "7", ["7", "7.0"], []),
        ("Which is larger, 1/2 or 1/3?", r"\frac{1}{2}", ["1/2", "0.5"], []),
        ("A square of area 16 has 4 sides of equal length. How long is one?", "4 cm", ["4", "4 cm"], []),
        ("A jug has 0.5 litres, and fills 2 cups. What share does one get?", "1/2", ["0.5"], []),
        ("Simplify (x+1)^2/(x+1).", "x+1", ["x+1", "1+x"], ["(x+1)^2/(x+1)"]),
        ("Solve 0.5x = 0.25.", "1/2", ["0.5", "x=0.5"], []),
    ],
)
@pytest.mark.parametrize("layout", ["{}\nA. {}\nB. 99\nPut the letter in a box.", "A. {1}\nB. 99\n{0}"])
def test_a_copy_of_the_question_names_no_choice(stem, value, accepted, rejected, layout):
    question, accepted = layout.format(stem, value), ["A", *accepted]
    for answer in ("A", value):
        assert [each for each in (*accepted, *rejected) if boxed(question, each, answer)] == accepted


@pytest.mark.parametrize(
    ("ending", "is_right"),
    [
        *((each, False) for each in ("B. 9", "**B**. 9.", "B.\n9", "B. C", "B. Or C.", "8. C", "B. C. 9", "b. 9")),
        *((each, False) for each in (r"$\boxed{B}$. 9", r"\boxed{B} 9", "B. 9. That is all.", "B. 99", "c")),
        *(
            (each, True)
            for each in ("B. 8", "B. 9 is too large.", "B. 8 - 1 = 7", "B.\nA. 7 is too small.", "b", "(b)")
        ),
        *((each, True) for each in ("b. 8", "8. B", "B. A sum is larger than its parts.", "B.\nA. 7\nB. 8\nC. 9")),
    ],
)
def test_a_response_that_names_two_choices_is_wrong(ending, is_right):
    reward = MathReward(offers=["What is 5 + 3?\nA. 7\nB. 8\nC. 9\nD. 99"])
    assert reward(f"Is it 9? No. The answer is {ending}", "B") == is_right


@pytest.mark.parametrize(
    ("question", "answer", "accepted", "rejected"),
    [
        ("Which?\nA. 7\nB. 8", "B", ["b", "(b)", "b. 8"], ["a", "b. 7", "a. 8"]),
        ("Which?\nA. 7\nB. 8", "8", ["b"], ["a"]),
        ("If a < b, which is larger?\nA. b\nB. a", "A", ["A", "b"], ["B", "a"]),
        ("If a < b, which is smaller?\nA. b\nB. 2b", "B", ["B"], ["b"]),
        ("What is 4 + 4?", "B", ["B"], ["b"]),
    ],
)
def test_a_small_letter_names_its_choice_unless_it_is_a_value(question, answer, accepted, rejected):
    assert [each for each in (*accepted, *rejected) if boxed(question, each, answer)] == accepted
    assert [each for each in (*accepted, *rejected) if ExactReward(offers=[question])(each, answer)] == accepted


@pytest.mark.parametrize(
    ("stem", "value", "accepted", "rejected"),
    [
        ("A car goes 60 km in one hour. What is its speed?", "60 km/h", ["60", "60 km/h"], []),
        ("What is the speed of a car that goes 60 km in one hour?", "60 km/h", ["60"], []),
        ("Find the other base angle, if one has 50 degrees.", r"$50^\circ$", ["50"], []),
        ("Heads has probability 0.5. What is that of tails?", "1/2", ["0.5", "0.50"], []),
        (r"Heads has probability $\frac{1}{2}$. Find that of tails.", "0.5", ["1/2"], []),
        (r"A square has side $2\sqrt{2}$. What is the side of a congruent one?", r"\sqrt{8}", [r"2\sqrt{2}"], []),
        ("If g(x) = 1 + x^2, what is g(-x)?", "x^2 + 1", ["1+x^2"], []),
        ("If f(x) = 1/x, what is the inverse of f?", "x^{-1}", ["1/x"], []),
        # In these, the premise is what the question asks about.
        ("Take 0.5. Which fraction is the same?", "1/2", ["1/2"], ["0.5"]),
        ("Take 6/8. What is it in lowest terms?", "3/4", ["3/4"], ["6/8"]),
        ("Ann ate 6/8 of a pie. How much did she eat?", "3/4", ["3/4"], ["6/8"]),
        ("Betrachte 2(x+3). Welcher Term passt?", "2x+6", ["6+2x"], ["2(x+3)"]),
        ("Let f(x) = x^2-1. Factor f.", "(x-1)(x+1)", ["(x+1)(x-1)"], ["x^2-1"]),
        ("If y = 2(x+3), what is y?", "2x+6", ["2x+6"], ["2(x+3)"]),
        ("Let n = 7*6. How large is it?", "42", ["42"], ["7*6"]),
        ("Given 2x+3=7, which is true?", "2x=4", ["2x=4"], ["2x+3=7"]),
        ("Which is equivalent to 5?", "5/1", ["5/1"], ["5"]),
    ],
)
def test_a_value_from_a_premise_or_without_its_unit_is_no_copy(stem, value, accepted, rejected):
    question = f"{stem}\nA. {value}\nB. 99"
    for answer in ("A", value):
        assert [each for each in (*accepted, *rejected) if boxed(question, each, answer)] == accepted


@pytest.mark.parametrize(
    ("stem", "value", "accepted", "rejected"),
    [
        (r"What is $7 \times 6$?", "42", ["42", "A. 42"], [r"7\times6", r"6\cdot7", r"A. 7\times6"]),
        ("What is 84 ÷ 2?", "42", ["42"], [r"84\div2", r"84 \div 2"]),
        (r"What is $84\div2$?", "42", ["42"], ["84 ÷ 2", "84/2"]),
        (
            "Which is equivalent to 2(x+3)?",
            "2x+6",
            ["A. 2x+6", "A. 6+2x", "(A) is correct"],
            ["A. 2(x+3)", "(A) 2(3+x)", "2(x+3) (A)"],
        ),
    ],
)
def test_a_copy_is_one_in_any_typesetting_and_after_the_right_letter(stem, value, accepted, rejected):
    assert [each for each in (*accepted, *rejected) if boxed(f"{stem}\nA. {value}\nB. 99", each, "A")] == accepted


@pytest.mark.parametrize(
    ("reply", "is_right"),
    [
        ("1. A box holds 12.\n2. 36/12 = 3.\n3. The answer is B.\n4. Check: 3*12 = 36.", True),
        ("3. So \\boxed{B}.\n4. Check: 3*12 = 36.", True),
        ("The answer is B.\n2. Check it.", True),
        ("1. The answer is B. 2. Done.", True),
        ("3. The answer is B.\n4", False),
        ("3. The answer is B. 4.", False),
        ("36/12 = 3. The answer is B. 4. Done.", False),
    ],
)
def test_the_next_item_of_a_numbered_list_is_no_second_choice(reply, is_right):
    assert MathReward(offers=["How many boxes?\nA. 2\nB. 3\nC. 4"])(reply, "B") == is_right


@pytest.mark.parametrize(
    ("question", "is_variable"),
    [
        ("Simplify 3a - a.\nA. 2a\nB. 3\nC. 4a", True),
        ("Let a be the side of a square. What is its perimeter?\nA. 4a\nB. 8", True),
        ("If a + 1 = 3, what is twice that?\nA. 6\nB. 4", True),
        ("Let $a$ be even. What is its remainder?\nA. 0\nB. 1", True),
        ("A man earns $5 a day and buys a $2 pen, a 3-pack. What is left?\nA. 3\nB. a loss", False),
    ],
)
def test_a_variable_of_the_question_names_no_choice(question, is_variable):
    assert boxed(question, "a", "A") == ExactReward(offers=[question])("a", "A") == (not is_variable)
    assert boxed(question, "A", "A") == boxed(question, "(a)", "A") == 1
