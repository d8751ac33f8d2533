"""In init's job for multiple choice, the right choice is the one that is rewarded. Other jobs get a warning."""

import json
import re
import shlex
from pathlib import Path

import pytest
from typer.testing import CliRunner

from gvm_api.load import load_job
from gvm_api.spec import JobSpec
from gvm_checks.dry_run.task.answers import right_response
from gvm_checks.dry_run.task.questions import task_warnings
from gvm_checks.dry_run.task.sample import Task
from gvm_cli.main import app
from gvm_tasks.prompts.job_problems import read_problems
from gvm_tasks.rewards.worker import build_reward


@pytest.fixture(autouse=True)
def _in_a_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("huggingface_hub.constants.HF_HUB_OFFLINE", True)


def write_rows(columns, answers, question="Which can fly?"):
    """Three choices, of which the swallow is correct. `answers` name its places, apart from those that are None."""
    names, places, rows = columns.split(), [at for at, answer in enumerate(answers) if answer is not None], []
    for number in range(12):
        at, texts = places[number % len(places)], ["mole", "trout"]
        texts.insert(at, "swallow")
        cells = dict(zip(names, texts, strict=True)) if len(names) > 1 else {columns: texts}
        rows.append({"question": f"{question} H{'m' * number}m?", **cells, "label": answers[at]})
    write(rows)


def write(rows):
    Path("rows.jsonl").write_text("".join(json.dumps(row) + "\n" for row in rows))


def init(*options, stdin=None):
    words = ["init", "--model", "org/model", "--gpus", "0", "--dataset", "rows.jsonl", *options]
    result = CliRunner().invoke(app, words, input=stdin)
    assert result.exit_code == 0, result.output
    return result.output


def offered_commands(*options):
    """The options that init's question adds, for each of its replies."""
    words = ["init", "--model", "org/model", "--gpus", "0", "--dataset", "rows.jsonl", *options]
    result = CliRunner().invoke(app, words)
    assert (result.exit_code, Path("job.yaml").exists()) == (2, False), result.output
    return [shlex.split(line)[-2:] for line in result.stderr.splitlines() if line.startswith("  gvm init")]


def rewarded_choices():
    """The choices whose label in the prompt is accepted, in any row."""
    spec = load_job(Path("job.yaml")).spec
    part = spec.reward.deciding
    return {
        text
        for row in Task(read_problems(spec).training[0], spec.dataset.system_prompt).rows
        for label, text in re.findall(r"^(\w+)\. (\w+)$", row.text, re.MULTILINE)
        if build_reward(part)(right_response(row._replace(final=label), part), row.problem.answer)
    }


@pytest.mark.parametrize("options", [(), ("--prompt-field", "question")])
@pytest.mark.parametrize(
    ("columns", "answers"),
    [
        ("choice1 choice2 choice3", [0, 1, 2]),
        ("option1 option2 option3", "ABC"),
        ("A B C", [1, 2, 3]),
        ("opa opb opc", [0.0, 1.0, 2.0]),
        ("ending0 ending1 ending2", ["(a)", "(b)", "(c)"]),
        ("option_a option_b option_c", ["option_a", "option_b", "option_c"]),
        ("choices", "ABC"),
        ("choices", ["Option A", "Option B", "Option C"]),
        ("choices", ["A. swallow", "B. swallow", "C. swallow"]),
        ("option1 option2 option3", ["(A) swallow", "(B) swallow", "(C) swallow"]),
        ("options", [1, 2, 3]),
    ],
)
def test_choices_are_labelled_as_the_answers_count_them(columns, answers, options):
    write_rows(columns, answers)
    assert "answerField" not in init(*options)
    assert rewarded_choices() == {"swallow"}


@pytest.mark.parametrize(
    ("columns", "answers"),
    [
        ("answerA answerB answerC", "123"),
        ("sol1 sol2 sol3", [0, 1, 2]),
        ("answers", [0, 1, 2]),
        ("animals", [0, 1, 2]),
        ("tier_1 tier_2 tier_3", "ABC"),
    ],
)
def test_choices_without_a_conventional_name_need_one_reply(columns, answers):
    write_rows(columns, answers)
    init(*next(reply for reply in offered_commands() if reply[1] != "{prompt}"))
    assert rewarded_choices() == {"swallow"}


def test_choices_that_the_question_mentions_still_get_their_labels():
    write_rows("option1 option2 option3", "123", "The mole and the trout envy the swallow, because the _ flies.")
    init()
    assert rewarded_choices() == {"swallow"}


@pytest.mark.parametrize(
    ("answers", "request_"),
    [(["AC", "B", "BC"], "in alphabetical order and in the form XY."), (["A, B, C", "B", "A, C"], "correct choices.")],
)
def test_several_correct_choices_get_letters_and_a_form(answers, request_):
    write_rows("choices", answers)
    assert "answerField" not in init()
    template = load_job(Path("job.yaml")).spec.dataset.prompt_template
    assert "{choices:A}" in template
    assert template.endswith(request_)


def test_an_ambiguous_counting_is_a_question():
    write_rows("choices", [1, 2, None])
    from_0, from_1, without = offered_commands()
    assert (without[1], "{choices:0}" in from_0[1]) == ("{prompt}", True)
    init(*from_1)
    assert rewarded_choices() == {"swallow"}


@pytest.mark.parametrize("reward", [{"type": "exact"}, {"type": "python", "function": "own:reward"}])
@pytest.mark.parametrize(
    ("template", "answers", "num_rows"),
    [
        ("{choices:1}", [0, 1, 2], 4),
        ("{choices:0}", [1, 2, 3], 4),
        ("{choices:1}", "ABC", 12),
        ("{choices:A}", [1, 2, 3], 12),
        ("{choices:A}", "ABD", 4),
        ("{choices}", [0, 1, 2], 12),
        ("", "ABC", 12),
        ("{choices}", ["Option A", "Option B", "Option C"], 12),
        ("{choices}", ["AC", "B", "BC"], 12),
        ("{choices:A}", ["AC", "B", "BC"], 0),
        ("{choices:0}", [0, 1, 2], 0),
        ("{choices:A}", "abc", 0),
        ("1. Think. 2. Reply with 0 or 1", [0, 1, None], 0),
    ],
)
def test_answers_that_the_prompt_does_not_offer_are_counted_in_any_job(template, answers, num_rows, reward):
    write_rows("choices", answers)
    dataset = {"path": "rows.jsonl", "promptField": "question", "answerField": "label"}
    dataset["promptTemplate"] = "{prompt}\n" + template
    spec = JobSpec.model_validate({"model": {"path": "m"}, "dataset": dataset, "reward": reward})
    warnings = " ".join(map(str, task_warnings(Task(read_problems(spec).training[0]), spec.reward.resolved_parts)))
    assert sum(map(int, re.findall(r"offers? in (\d+) of 12 rows", warnings))) == num_rows


TREES = ["oak", "elm", "ash", "fir", "yew"]
STORY = "The gardener walked to plot {} early in the morning, and planted the {} there, although the soil was wet."


def quiz(cells, question="Which tree grows on plot {}?"):
    """Twenty rows. `cells` gets a row's number, its four choices, and the position of the correct one."""
    rows = [(number, (TREES * 2)[number % 5 :][:4], number % 4) for number in range(20)]
    write([{"question": question.format(row[0]), **cells(*row)} for row in rows])
    return [trees[at] for _, trees, at in rows]


def accepted_trees():
    """For each row, the trees in its prompt that are accepted, by their label if they have one."""
    spec = load_job(Path("job.yaml")).spec
    part, rows = spec.reward.deciding, Task(read_problems(spec).training[0], spec.dataset.system_prompt).rows
    return [
        " ".join(
            tree
            for label, tree in re.findall(r"^(?:(\w)\. )?([a-z]{3})$", row.text, re.MULTILINE)
            if build_reward(part)(right_response(row._replace(final=label or tree), part), row.problem.answer)
        )
        for row in rows
    ]


def lettered(trees):
    return [{"label": label, "text": tree} for label, tree in zip("ABCD", trees, strict=True)]


def with_gaps(number, trees, at):
    cells = dict(zip("ABCD", trees, strict=True)) | {"answer": "ABCD"[at]}
    return cells | {"D": None} if at < 3 and number % 2 else cells


QUIZZES = {
    "list as text": lambda _, trees, at: {"options": json.dumps(trees), "answer": at},
    "letter and text": lambda _, trees, at: {"options": trees, "answer": trees[at], "label": "ABCD"[at]},
    "a level fits too": lambda n, trees, at: {"options": trees, "level": n // 5, "label": at},
    "gaps": with_gaps,
    "nested": lambda _, trees, at: {"item": {"choices": trees}, "answer": at},
    "in the question": lambda n, trees, at: {
        "question": {"stem": f"What is on plot {n}?", "choices": lettered(trees)},
        "answerKey": "ABCD"[at],
    },
    "objects and numbers": lambda _, trees, at: {"choices": lettered(trees), "answer": at},
    "keys and numbers": lambda _, trees, at: {"options": dict(zip("ABCD", trees, strict=True)), "answer": at + 1},
}


@pytest.mark.parametrize("shape", QUIZZES)
def test_conventional_choices_need_no_option_in_any_shape(shape):
    correct = quiz(QUIZZES[shape])
    assert "answerField" not in init()
    assert accepted_trees() == correct
    assert "{question}" not in load_job(Path("job.yaml")).spec.dataset.prompt_template


@pytest.mark.parametrize("first", [0, 1])
def test_a_list_called_answers_has_the_choices_once_the_real_answer_is_named(first):
    correct = quiz(lambda _, trees, at: {"answers": trees, "k": at + first})
    assert offered_commands()[0][0] == "--prompt-template"
    init("--answer-field=k")
    assert accepted_trees() == correct


def test_a_named_question_keeps_its_context():
    quiz(lambda n, trees, at: {"passage": STORY.format(n, trees[at]), "answer": trees[at]})
    init("--prompt-field=question")
    assert load_job(Path("job.yaml")).spec.dataset.prompt_template == "{passage}\n\n{prompt}"
