"""No question is scored whose copy is trained on, and data from one template keeps its hold-out and its rows."""

import itertools
import json
import random
from pathlib import Path

import pytest

from gvm_api.spec import JobSpec
from gvm_tasks.prompts.job_problems import read_problems

NAMES, THINGS = ["Ana", "Ben", "Cleo", "Dev", "Eli", "Fay", "Gus"], ["pens", "coins", "books", "eggs", "nails"]
WORDS = ["".join(letters) for letters in itertools.product("bdfgklmnprst", "aeiou", "bdfgklmnprst", "aeiou")]
OPENINGS = [
    f"{verb} {what}"
    for verb in ("Solve", "Work out", "Answer", "Try", "Do", "Tackle")
    for what in ("this problem", "the task below", "the next exercise", "this puzzle", "what follows")
]
RULES = "You are a careful tutor. Read it all twice. Never guess, and check each step before you go on to the next."


def story(rng, n):
    name, thing, more = rng.choice(NAMES), rng.choice(THINGS), rng.randrange(2, 90)
    return f"{name} has {11 + n} {thing} and buys {more} more. How many {thing} does {name} have now?", 11 + n + more


def bare_sum(rng, n):
    other = rng.randrange(1000, 9000)
    return f"{n}+{other}=", n + other


def with_choices(rng, _):
    choices = "\n".join(f"{letter}. {rng.randrange(60)}" for letter in "ABCD")
    return f"What is the {' '.join(rng.sample(WORDS, 7))}?\n{choices}\n", rng.choice("ABCD")


def yes_or_no(rng, n):
    other = rng.randrange(1, 12)
    return f"Is {n + 20} a multiple of {other}?", "no" if (n + 20) % other else "yes"


def puzzle(rng, _):
    claims = [f"{name} says that {rng.choice(NAMES)} {rng.choice(['lies', 'is honest'])}." for name in NAMES]
    return f"{' '.join(claims)} Who is honest?", rng.choice(NAMES)


def unanswered(rng, _):
    return f"Write about the {' '.join(rng.sample(WORDS, 5))}.", ""


QUESTIONS = [story, bare_sum, with_choices, yes_or_no, puzzle, unanswered]
COPIES = {
    "limits": lambda _, q: [f"{q} Answer in at most {words} words." for words in (50, 200)],
    "three forms": lambda _, q: [q, f"{q} Round to 2 decimal places.", f"{q} Put the answer in a box."],
    "many openings": lambda rng, q: [f"{opening}. {q}" for opening in rng.sample(OPENINGS, 2)],
    "numbered": lambda rng, q: [f"Problem {rng.randrange(10**6)}: {q}" for _ in range(2)],
    "both sides": lambda rng, q: [f"{rng.choice(OPENINGS)}:\n{q}\nUse {rng.randrange(3, 9)} steps." for _ in range(3)],
    "long": lambda _, q: [f"{RULES} {q}", f"{q} {RULES[::-1]}"],
    "markup": lambda _, q: [f"<task>{q}</task>", f"[Exam] {q} (5 points)"],
}


@pytest.fixture(autouse=True)
def _in_a_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def read(rows, hold_out=None):
    Path("train.jsonl").write_text("".join(json.dumps({"prompt": p, "answer": a}) + "\n" for _, p, a in rows))
    fields = {"model": {"path": "policy"}, "dataset": {"path": "train.jsonl"}}
    if rows[0][2] == "":
        fields |= {"reward": {"type": "python", "function": "a:b"}}
        fields["dataset"]["answerField"] = ""
    if hold_out:
        fields["evaluation"] = {"datasets": [{"name": "heldout", "holdOut": hold_out}]}
    return read_problems(JobSpec.model_validate(fields))


def divided(rows, hold_out=None):
    """The questions' numbers in the rows that a job trains on, and in those that it holds out."""
    problems = read(rows, hold_out)
    parts = (problems.training[0], problems.evaluation["heldout"])
    return ([rows[each.number - 1][0] for each in part] for part in parts)


def with_copies(question, copies, size):
    rng = random.Random(0)
    questions = [question(rng, n) for n in range(size)]
    rows = [(n, text, answer) for n, (asked, answer) in enumerate(questions) for text in copies(rng, asked)]
    return rng.sample(rows, len(rows))


@pytest.mark.parametrize("copies", COPIES)
@pytest.mark.parametrize("question", QUESTIONS)
def test_no_copy_is_trained_on_whatever_its_instruction(question, copies):
    rows = with_copies(question, COPIES[copies], 60)
    trained, held_out = divided(rows)
    assert not set(trained) & set(held_out)
    assert len(held_out) >= 6
    assert len(trained) >= 0.8 * sum(n not in held_out for n, _, _ in rows)


@pytest.mark.parametrize("question", QUESTIONS)
def test_an_instruction_needs_no_punctuation(question):
    forms = ("Please solve {}", "Kindly work out {}")
    trained, held_out = divided(with_copies(question, lambda _, q: [form.format(q) for form in forms], 60))
    assert not set(trained) & set(held_out)


@pytest.mark.parametrize("size", [30, 200])
@pytest.mark.parametrize("question", QUESTIONS)
def test_data_from_one_template_keeps_its_hold_out_and_nearly_all_other_rows(question, size):
    trained, held_out = divided(with_copies(question, lambda _, q: [f"{RULES} {q}"], size))
    assert len(held_out) == size // 10
    assert len(trained) >= 0.85 * size


@pytest.mark.parametrize(
    ("question", "forms"),
    [
        (yes_or_no, ("Q: A man asks: {}\nA:", "Be brief. A man asks: {} Thanks!")),
        (bare_sum, ("In at most 50 words, {}", "In at most 200 words, {}")),
        (bare_sum, ("{} Step by step.", "Step by step. {} Go.")),
    ],
)
def test_an_instruction_may_resemble_a_part_of_a_question(question, forms):
    trained, held_out = divided(with_copies(question, lambda _, q: [form.format(q) for form in forms], 60))
    assert not set(trained) & set(held_out)


def test_an_instruction_may_round_the_answer():
    forms = {"Round to 2 places.": "{:.2f}", "Give 4 decimals.": "{:.4f}"}
    rows = [(n, f"Divide {n} by 0.7. {end}", form.format(n / 0.7)) for n in range(200) for end, form in forms.items()]
    trained, held_out = divided(rows)
    assert not set(trained) & set(held_out)


def test_a_bare_question_is_a_copy_even_if_the_instruction_changes_the_answer():
    rng = random.Random(0)
    rows = []
    for n, (asked, answer) in enumerate(story(rng, n) for n in range(150)):
        rows += [(n, asked, answer), (n, f"{asked} Reply in base {rng.randrange(3, 99)}.", rng.choice(WORDS))]
    trained, held_out = divided(rows)
    assert not set(trained) & set(held_out)


def test_the_hold_out_shrinks_if_its_copies_would_take_most_of_the_data():
    rows = with_copies(story, lambda _, q: [f"{opening}. {q}" for opening in OPENINGS], 20)
    trained, held_out = divided(rows)
    assert held_out
    assert trained == [n for n, _, _ in rows if n not in held_out]
    assert len(trained) >= 2 / 3 * len(rows)


@pytest.mark.parametrize("every", [4, 10, 25])
def test_a_sentence_that_decides_the_answer_does_not_make_its_rows_copies(every):
    rows = with_copies(story, lambda _, q: [q], 300)
    for at in range(0, len(rows), every):
        rows[at] = (rows[at][0], f"Some of them were lost, and nobody knows how many. {rows[at][1]}", "no solution")
    trained, held_out = divided(rows)
    assert len(trained) + len(held_out) >= 0.97 * len(rows)


def largest(rng):
    numbers = [rng.randint(1, 9) for _ in range(6)]
    return f"What is the largest number in the list {', '.join(map(str, numbers))}?", max(numbers)


def first_word(rng):
    words = rng.sample(WORDS[:20], 5)
    return f"Which word comes first in the dictionary: {', '.join(words)}?", min(words)


def first_line(rng):
    words = rng.sample(WORDS[:8], 5)
    return "\n".join(["Which word comes first in the dictionary?", *words]), min(words)


def review(rng, form="The {} was {} and the {} was {}."):
    verdicts = {"positive": ["great", "lovely", "superb", "perfect"], "negative": ["awful", "poor", "bad", "dreadful"]}
    verdict, things = rng.choice(list(verdicts)), rng.sample(["food", "room", "staff", "view", "pool", "bed"], 2)
    words = itertools.chain(*zip(things, rng.sample(verdicts[verdict], 2), strict=True))
    return f"Is this hotel review positive or negative? {form.format(*words)}", verdict


def review_in_sentences(rng):
    return review(rng, "The {} was {}. Our {} seemed {}.")


def walk(rng):
    steps = [rng.choice([-3, -2, -1, 1, 2, 3]) for _ in range(rng.randint(3, 4))]
    orders = [f"Take {abs(step)} steps {'forward' if step > 0 else 'backward'}." for step in steps]
    return f"Do you return to the start? {' '.join(orders)}", "no" if sum(steps) else "yes"


def logic(rng):
    groups = [[(rng.random() < 0.5, rng.random() < 0.5) for _ in range(2)] for _ in range(2)]
    text = " or ".join(" and ".join(f"{'not ' * negated}{value}" for negated, value in group) for group in groups)
    return f"Evaluate: {text}", str(any(all(negated != value for negated, value in group) for group in groups))


SMALL_VOCABULARIES = [largest, first_word, first_line, review, review_in_sentences, walk, logic]


def different(question, size):
    rng = random.Random(0)
    answers = dict(question(rng) for _ in range(3 * size))
    return [(n, text, answers[text]) for n, text in enumerate(list(answers)[:size])]


@pytest.mark.parametrize("question", SMALL_VOCABULARIES)
def test_rows_that_share_a_part_of_their_question_are_no_copies(question):
    trained, held_out = divided(different(question, 150), hold_out=30)
    assert (len(trained), len(held_out)) == (120, 30)


@pytest.mark.parametrize("question", SMALL_VOCABULARIES)
def test_copies_are_found_among_rows_that_share_parts_of_their_questions(question):
    forms = ("Be brief. {}\nUse at most 50 words.", "{}\nUse at most 200 words.")
    rows = [(n, form.format(text), answer) for n, text, answer in different(question, 75) for form in forms]
    trained, held_out = divided(rows, hold_out=10)
    assert trained == [n for n, _, _ in rows if n not in held_out]


@pytest.mark.parametrize(("hold_out", "is_told"), [(2, False), (20, True)])
def test_the_user_is_told_if_copies_take_much_of_the_data(hold_out, is_told):
    rows = with_copies(story, COPIES["three forms"], 40)
    problems = read(rows, hold_out)
    num_copies = len(rows) - hold_out - len(list(problems.training[0]))
    told = [(each.field, f"{num_copies} of the 120 rows" in each.reason) for each in problems.remarks()]
    assert told == [("spec.evaluation.datasets", True)] * is_told
