"""Held-out questions are recognised inside other texts, and similar ones are not."""

import itertools
import json
import random
from pathlib import Path

import pytest
from job_cases import job_with

from gvm_api.load import validate_job
from gvm_api.spec import JobSpec
from gvm_tasks.prompts import held_out
from gvm_tasks.prompts.file_checks import check_files
from gvm_tasks.prompts.held_out import HeldOutQuestions
from gvm_tasks.prompts.job_problems import read_problems

JARS = "A shelf holds {} jars, and each jar holds 6 buttons. How many buttons are there?"
STEPS = " Work step by step, and put the result in \\boxed{}."


@pytest.fixture(autouse=True)
def _in_a_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def spec_with(evaluated, trained=("t",)):
    for name, prompts in (("test", evaluated), ("train", trained)):
        Path(f"{name}.jsonl").write_text("".join(json.dumps({"prompt": p, "answer": "1"}) + "\n" for p in prompts))
    job = {
        "spec/evaluation/datasets": [{"name": "test", "path": "test.jsonl"}],
        "spec/algorithm": {"promptsPerIteration": 1, "updatesPerIteration": 1},
    }
    return validate_job(job_with(job)).spec


def questions_of(prompts):
    return HeldOutQuestions(read_problems(spec_with(prompts)).evaluation.items())


@pytest.mark.parametrize("wrapper", ["{}", "{}" + STEPS.replace("{}", "{{}}"), "Solve this problem.\n\n{}\n\nAnswer:"])
@pytest.mark.parametrize(
    ("text", "is_held_out"),
    [
        (JARS.format(11), True),
        (JARS.format(11).upper(), True),
        ("Hi, " + JARS.format(11).replace(" ", "  "), True),
        (f"Question: {JARS.format(11)} Give only the number.", True),
        (JARS.format(111), False),
        (JARS.format(1), False),
        (JARS.format("1.1"), False),
        (JARS.format(11).replace("buttons are", "jars are"), False),
        ("How many buttons are there?" + STEPS, False),
    ],
)
def test_either_side_may_have_an_instruction(wrapper, text, is_held_out):
    questions = questions_of([wrapper.format(JARS.format(number)) for number in (11, 12, 13)])
    assert [question.number for question in questions.inside([text])] == ([1] if is_held_out else [])


@pytest.mark.parametrize(
    ("question", "longer", "similar"),
    [
        ("2+3=", ["Calculate: 2 + 3 =", "<task>2+3=</task>"], ["12+3=", "1+2+3=", "2-3=", "2+3=x+1", "-2+3="]),
        ("Compute 2 + 3", ["Compute 2 + 3 Let's think."], ["Compute 2 + 3 + 4", "Compute 2 + 3.5", "Compute 2 + 3!"]),
        (
            "Find the sum of all positive divisors of 28.",
            ["Find the sum of all positive divisors of 28", "Hi! Find the sum of all positive divisors of 28\nAnswer:"],
            [f"Find the sum of all positive divisors of 28{end}" for end in ("0", " and 6", ".5")],
        ),
        (
            "What is 12 + 30?",
            ["what is 12+30", *(f"What is 12 + 30? {end}" for end in ("Answer: 42", "Use at most 100 words."))],
            ["What is 12 + 30 + 1"],
        ),
        ("Who was Henry?", ["Tell me: who was Henry"], ["Who was Henry Ford?"]),
        ("Compute $1+x$.", ["Compute \\(1+x\\).", "Compute \\[ 1+x \\]", "Compute $$1+x$$."], ["Compute \\(1-x\\)."]),
        ("3 1 2", ["Sort them.\n3 1 2"], ["4 3 1 2", "3 1 2 4"]),
        ("7", [" 7\n"], ["Step:\n7\nof 9"]),
        (
            "小明有3个苹果，他还剩几个？",
            ["请回答小明有3个苹果,他还剩几个?请写出过程"],
            ["小明有13个苹果，他还剩几个？"],
        ),
    ],
)
def test_a_part_of_a_longer_formula_or_list_is_another_question(question, longer, similar):
    questions = questions_of([question])
    assert [text for text in (*longer, *similar) if questions.inside([text])] == longer


@pytest.mark.parametrize("wrapper", ["Sort these: {}", "Sort these:\n{}", "{}\nSort these.", "{}"])
@pytest.mark.parametrize("separator", [" ", ", ", "; ", "\n", "\n\n", ",\n", "\n- "])
@pytest.mark.parametrize(
    "items",
    [
        ["Bo", "Ida", "Tom", "Eva", "Max"],
        ["fig", "pear", "plum", "kiwi", "lime"],
        ["4", "-3", "1.5", "12", "7"],
        ['"a"', '"b"', '"c"', '"d"', '"e"'],
    ],
)
def test_a_longer_list_is_another_question(wrapper, separator, items):
    def asked(some):
        return wrapper.format(("- " if "-" in separator else "") + separator.join(some))

    same = asked(items[1:-1])
    around = [same, f"Hi!\n{same}\nAnswer:", f"Question:\n{same}\nThanks", f"{same}\nGive only the result."]
    questions = questions_of([same])
    longer = [asked(items[1:]), asked(items[:-1]), asked(items)]
    assert [text for text in (*around, *longer) if questions.inside([text])] == around


@pytest.mark.parametrize(
    ("question", "around", "longer"),
    [
        (
            "Sort: Ida Tom Eva",
            [f"Sort: Ida Tom Eva {end}" for end in ("Think first.", "Alphabetical order is meant.", "Sorted:")],
            [f"Sort: Ida Tom Eva {end}" for end in ("Bo.", "Bo Think first.", "Bo and Al", "Bo in reverse order")],
        ),
        ("Sort:\n1. Ida\n2. Tom", ["Sort:\n1. Ida\n2. Tom\n\n1. Think."], ["Sort:\n1. Ida\n2. Tom\n3. Eva"]),
        ("Sort:\nOslo\nLima", [], ["Sort:\nOslo\nLima\nNew York", "Sort:\nOslo\nLima\nRome."]),
        ("Which is prime?", ["Which is prime?\n4\n7", "1. Why?\n2. Which is prime?\n3. Is 4?"], []),
        ("Mary Ann Lee has 3 figs. How many?", ["Today Mary Ann Lee has 3 figs. How many?"], []),
        ("Ida Tom Eva Sort them.", [], ["Bo Ida Tom Eva Sort them."]),
        ("Ida, Tom and Eva", [], ["Bo, Ida, Tom and Eva"]),
        ("name three primes", ["please name three primes"], []),
    ],
)
def test_an_instruction_beside_a_list_is_no_item(question, around, longer):
    questions = questions_of([question])
    assert [text for text in (*around, *longer) if questions.inside([text])] == around


def test_a_conversation_needs_all_its_questions_but_not_the_demonstrations_of_every_row():
    def asked(*texts):
        return [{"role": role, "content": text} for text in texts for role in ("assistant", "user")][1:]

    questions = questions_of([asked("What is 1 + 1?", f"Take {n} apples.", "And how many now?") for n in (2, 3, 4)])
    assert questions.inside(["Take 2 apples.", "And how many now?"])
    assert not questions.inside(["What is 1 + 1?", "Take 5 apples.", "And how many now?"])


def test_a_text_is_only_compared_with_the_questions_that_share_a_rare_phrase(monkeypatch):
    questions, compared = questions_of([JARS.format(number) for number in range(300)]), []
    monkeypatch.setattr(held_out._Text, "asks", lambda _, part: compared.append(part))
    for number in range(600):
        questions.inside([JARS.format(number)])
    assert len(compared) == 300


def test_training_prompts_get_a_warning():
    spec = spec_with([JARS.format(n) for n in (1, 2)], [JARS.format(3) + STEPS, JARS.format(2) + STEPS, JARS.format(1)])
    (warning,) = check_files(spec)
    assert "training prompts contain 1 question of the evaluation set test" in str(warning)
    assert "train.jsonl: row 2 has that of test.jsonl: row 2" in str(warning)


def divided(rows):
    """The answers of the rows that a default job trains on, and of those that it holds out."""
    Path("train.jsonl").write_text("".join(json.dumps({"prompt": p, "answer": str(a)}) + "\n" for p, a in rows))
    spec = JobSpec.model_validate({"model": {"path": "policy"}, "dataset": {"path": "train.jsonl"}})
    problems = read_problems(spec)
    return ([each.answer for each in part] for part in (problems.training[0], problems.evaluation["heldout"]))


@pytest.mark.parametrize("seed", range(12))
def test_the_default_hold_out_takes_all_copies_out_of_training_and_nothing_else(seed):
    rng = random.Random(seed)
    forms = [
        str,
        str.upper,
        lambda q: q[:-1],
        lambda q: q + STEPS,
        "Solve this problem.\n{}".format,
        "{} Be brief.".format,
    ]
    size = rng.choice([12, 40, 150, 400])
    rows = [(form(JARS.format(n)), n) for form in rng.sample(forms, rng.randint(1, 3)) for n in range(size)]
    rows = rng.sample(rows, len(rows)) if seed % 2 else rows
    trained, evaluated = divided(rows)
    assert evaluated
    assert trained == [str(n) for _, n in rows if str(n) not in evaluated]


def test_a_recurring_sentence_that_changes_the_answer_is_no_instruction():
    rows = [(f"{verb} the result. {JARS.format(n)}", f"{verb}{n}") for verb in ("Halve", "Double") for n in range(100)]
    assert [len(part) for part in divided(rows)] == [180, 20]


def test_puzzles_from_a_few_sentences_are_no_copies_of_each_other():
    names = itertools.permutations(["Ann", "Bob", "Cem", "Dan", "Eva"], 4)
    rows = [
        (f"{a} is a knight. {b} says that {c} lies. {d} is silent. Who is lying?", at)
        for at, (a, b, c, d) in enumerate(names)
    ]
    assert [len(part) for part in divided(rows)] == [108, 12]
