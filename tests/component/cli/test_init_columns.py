"""For tables of any size, `gvm init` names what it leaves out, and offers a few prompts that give no answer away."""

import json
import random
import re

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from gvm_cli.init.data import read_data
from gvm_cli.init.plan import DataOptions, DataPlan
from gvm_cli.init.question import OpenQuestionError
from gvm_cli.init.task import read_task
from gvm_tasks.prompts.rows import Rows

few = settings(max_examples=20)
SIZES, SEEDS = st.integers(12, 150), st.integers(0, 999)


def read(make_row, size, seed=0, **options):
    rng = random.Random(seed)
    rows = [make_row(at, rng) for at in range(size)]
    table = Rows(source="rows.jsonl", columns=tuple(rows[0]), rows=rows)
    return read_task(DataPlan(path="rows.jsonl"), table, DataOptions(**options), is_compared=True, rates="")


def asked(*arguments, **options):
    with pytest.raises(OpenQuestionError) as question:
        read(*arguments, **options)
    assert 1 <= len(question.value.replies) <= 3
    return question.value


def sum_of(at, question="question"):
    return {question: f"What is {at + 100} plus 300?", "answer": at + 400}


STATEMENTS = [
    "Add the hundreds and then the rest, which gives {}.".format,
    lambda answer: ["Add the hundreds.", f"That gives {answer}."],
    lambda answer: ["400", str(answer)],
    lambda answer: {"work": f"We get \\boxed{{{answer}}} in the end.", "checked": True},
    lambda answer: answer,
]


@few
@given(
    SIZES,
    st.sampled_from(["question", "content"]),
    st.sampled_from(["steps", "response", "explanation", "notes", "abstract", "source", "output_text"]),
    st.sampled_from(STATEMENTS),
    st.integers(0, 12),
)
def test_no_reply_shows_a_column_that_states_the_answer(size, question, name, statement, num_others):
    def row(at, rng):
        others = {
            f"remark_{'x' * each}": f"Somebody has asked this on day {at} of the year." for each in range(num_others)
        }
        return sum_of(at, question) | {name: statement(at + 400), "n_steps": at % 3} | others

    open_question = asked(row, size)
    assert not any(f"{{{name}" in reply and f"{{{name}.checked" not in reply for reply in open_question.replies)
    assert any(line.startswith(f"The answer is stated in {name}") for line in open_question.doubt)


@few
@given(SIZES, SEEDS, st.sampled_from(["source", "verse", "title", "subject", "explanation_of_task"]))
def test_a_text_that_the_questions_need_is_in_the_first_reply(size, seed, name):
    def row(at, rng):
        return {"question": f"What does program {at} print?", name: f"print({at}*7+900)", "answer": 7 * at + 900}

    first, second, *_ = asked(lambda at, rng: row(at, rng) | {"n_lines": rng.randrange(3)}, size, seed).replies
    assert (f"{{{name}}}" in first, "{n_lines}" in first, second) == (True, False, "{prompt}")


@few
@given(st.integers(30, 600), SEEDS, st.sampled_from(["fill_level", "grade", "type"]), st.sampled_from([3, 10, 100]))
def test_a_category_that_decides_the_answer_is_in_the_first_reply(size, seed, name, num_values):
    def row(at, rng):
        value = rng.randrange(num_values)
        return {"question": f"Is tank {at} due?", name: value, "answer": "yes" if value < 0.4 * num_values else "no"}

    assert f"{{{name}}}" in next(iter(asked(row, size, seed).replies))


@few
@given(st.integers(40, 600), SEEDS, st.sampled_from([2, 5, 1000]), st.booleans())
def test_plain_solutions_and_metadata_need_no_question_but_are_named(size, seed, num_answers, is_sorted):
    def row(at, rng):
        answer = 50 + (at * num_answers // size if is_sorted else rng.randrange(num_answers))
        return {
            "problem": f"Solve exercise {at}.",
            "solution": f"We work it out step by step, and get \\boxed{{{answer}}}.",
            "answer": answer,
            "subject": rng.choice(["Algebra", "Counting & Probability", "Geometry"]),
            "level": rng.randint(1, 5),
            "unique_id": f"test/algebra/{at}.json",
        }

    problems, _, notes = read(row, size, seed)
    assert problems.template == "{prompt}"
    assert [note.partition(".")[0] for note in notes] == ["The model will not see solution, subject, level, unique_id"]


@few
@given(SIZES, st.sets(st.sampled_from(["a", "b", "meta.c", "meta.d"])))
def test_exactly_the_columns_outside_the_template_are_named(size, shown):
    template = "{prompt}" + "".join(f" {{{name}}}" for name in sorted(shown))
    *_, notes = read(
        lambda at, _: sum_of(at) | {"a": 1, "b": at, "meta": {"c": 1, "d": 2}}, size, prompt_template=template
    )
    named = {name for note in notes for name in re.match(r"The model will not see (.*?)\. ", note)[1].split(", ")}
    assert named == {"a", "b", "meta.c", "meta.d"} - shown


@few
@given(SIZES, SEEDS, st.sampled_from(["candidates", "alternatives"]))
def test_choices_are_offered_although_they_contain_the_answer(size, seed, name):
    def row(at, rng):
        words = [f"word{at}{letter}" for letter in "abcd"]
        return {"question": f"Which is entry {at}?", name: words, "answer": words[(at + seed) % 4]}

    assert f"{{{name}}}" in next(iter(asked(row, size, seed).replies))


def test_a_count_is_left_out_of_the_first_reply():
    assert (
        next(iter(asked(lambda at, _: sum_of(at) | {"n_steps": at % 3, "year": 2000 + at}, 30).replies)) == "{prompt}"
    )


def test_a_template_of_the_user_may_show_the_answer_but_is_told_so():
    def row(at, _):
        return sum_of(at, "content") | {"steps": STATEMENTS[0](at + 400)}

    problems, _, notes = read(row, 20, prompt_template="{content} {steps}")
    assert problems.data.prompt_field == "content"
    assert notes == ["The model will see steps, where the answer is stated, so it can copy that."]


def test_the_likeliest_column_for_the_answers_comes_first():
    def row(at, _):
        return {"id": f"nt-{at}", "utterance": f"Who won in {at}?", "table": f"csv/{at}.csv", "targetValue": f"A{at}"}

    replies = list(asked(row, 20).replies)
    assert (replies[0], "id" in replies) == ("targetValue", False)


ROWS = [sum_of(at) for at in range(5)]


@pytest.mark.parametrize("name", ["rows.json", "rows.jsonl"])
@pytest.mark.parametrize(
    ("content", "fix"),
    [
        ({"name": "sums", "tags": ["a"], "example": ROWS}, """jq '.["example"]' """),
        ({"instruction": "Add.", "data": ROWS}, """jq '.["data"]' """),
        (dict(enumerate(ROWS)), "records"),
        ({name: [row[name] for row in ROWS] for name in ROWS[0]}, "records"),
    ],
)
def test_a_file_that_is_one_object_gets_that_cause_first(tmp_path, name, content, fix):
    (file := tmp_path / name).write_text(json.dumps(content))
    with pytest.raises(ValueError, match=f"^{file} is one object, and not a list of rows; .*{re.escape(fix)}"):
        read_data(str(file), "", DataOptions())


def test_a_single_row_is_no_such_object(tmp_path):
    (file := tmp_path / "rows.json").write_text(json.dumps([ROWS[0] | {"tags": ["a"]}]))
    assert read_data(str(file), "", DataOptions())[0].num_prompts == 1
