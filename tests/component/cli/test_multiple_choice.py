"""In init's job for multiple choice, the right choice is the one that is rewarded. Other jobs get a warning."""

import json
import re
from pathlib import Path

import pytest
from typer.testing import CliRunner

from gvm_api.load import load_job
from gvm_api.spec import JobSpec
from gvm_cli.init import choices
from gvm_cli.main import app
from gvm_trainer.dry_run.task import Task, task_warnings
from gvm_trainer.dry_run.task.answers import right_response
from gvm_trainer.prompts.job_problems import read_problems
from gvm_trainer.rewards.worker import build_reward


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
    Path("rows.jsonl").write_text("".join(json.dumps(row) + "\n" for row in rows))


def init(*options, stdin=None):
    words = ["init", "--model", "org/model", "--gpus", "0", "--dataset", "rows.jsonl", *options]
    result = CliRunner().invoke(app, words, input=stdin)
    assert result.exit_code == 0, result.output
    return result.output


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
        ("answerA answerB answerC", "123"),
        ("sol1 sol2 sol3", [0, 1, 2]),
        ("ending0 ending1 ending2", ["(a)", "(b)", "(c)"]),
        ("option_a option_b option_c", ["option_a", "option_b", "option_c"]),
        ("choices", "ABC"),
        ("choices", ["Option A", "Option B", "Option C"]),
        ("choices", ["A. swallow", "B. swallow", "C. swallow"]),
        ("option1 option2 option3", ["(A) swallow", "(B) swallow", "(C) swallow"]),
        ("options", [1, 2, 3]),
        ("answers", [0, 1, 2]),
    ],
)
def test_choices_are_labelled_as_the_answers_count_them(columns, answers, options):
    write_rows(columns, answers)
    assert "answerField" not in init(*options)
    assert rewarded_choices() == {"swallow"}


def test_choices_that_the_question_mentions_still_get_their_labels():
    write_rows("option1 option2 option3", "123", "The mole and the trout envy the swallow, because the _ flies.")
    init()
    assert rewarded_choices() == {"swallow"}


@pytest.mark.parametrize(("answers", "form"), [(["AC", "B", "BC"], "XY"), (["A, B, C", "B", "A, C"], "X, Y")])
def test_several_correct_choices_get_letters_and_a_form(answers, form):
    write_rows("choices", answers)
    assert "answerField" not in init()
    template = load_job(Path("job.yaml")).spec.dataset.prompt_template
    assert "{choices:A}" in template
    assert template.endswith(f"all correct choices, in alphabetical order and in the form {form}.")


def test_further_answers_are_not_taken_for_choices():
    write_rows("answer1 answer2 answer3", ["swallow"] * 3)
    init()
    assert load_job(Path("job.yaml")).spec.dataset.prompt_template == "{prompt}"


def test_an_ambiguous_counting_is_asked_about_and_a_script_gets_a_warning(monkeypatch):
    write_rows("choices", [1, 2, None])
    assert (
        "can mean 'mole' (counted from 0) or 'swallow' (counted from 1). The job takes it as counted from 0" in init()
    )
    monkeypatch.setattr(choices, "_has_terminal", lambda: True)
    assert "Reply with 0 or 1." in init("--force", stdin="2\n1\n")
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
        ("1. Think. 2. Count the birds.", [0, 7, 12], 0),
        ("1. Think. 2. Reply with 0 or 1", [0, 1, None], 0),
    ],
)
def test_answers_that_the_prompt_does_not_offer_are_counted_in_any_job(template, answers, num_rows, reward):
    write_rows("choices", answers)
    dataset = {"path": "rows.jsonl", "promptField": "question", "answerField": "label"}
    dataset["promptTemplate"] = "{prompt}\n" + template
    spec = JobSpec.model_validate({"model": {"path": "m"}, "dataset": dataset, "reward": reward})
    warnings = " ".join(task_warnings(Task(read_problems(spec).training[0]), spec.reward.resolved_parts))
    assert sum(map(int, re.findall(r"offers? in (\d+) of 12 rows", warnings))) == num_rows
