"""A user's reward is tried in the whole form that the prompts ask for, and not answering never pays unnoticed."""

import json
from pathlib import Path

import pytest
from typer.testing import CliRunner

from gvm_api.load import load_job
from gvm_checks.job_checks import STATIC_CHECKS
from gvm_cli.main import app

THINK = "Think in <think> </think> tags, and answer in <answer> </answer> tags."
BOX = r"Put the answer in \boxed{}."
REWARDS = r"""
import difflib, re

def right(text, answer):
    return re.findall(r"\d+", text)[-1:] == [answer]

def with_form(completion, answer):
    return right(completion, answer) + bool(re.fullmatch(r"(?s)<think>.*</think>\s*<answer>.*</answer>", completion))

def shortest(completions, **kwargs):
    return [float(len(text) == min(map(len, completions))) for text in completions]

def only_form(completion, answer):
    return "<answer>" in completion

def constant(text, gold):
    return "<result>" in gold

def raising(completion, answer):
    return 1 if re.search(r"boxed.(.*).", completion)[1] == answer else -1

def lenient(completion, answer):
    return raising(completion, answer) if "boxed" in completion else 0

def similar(completion, answer):
    return difflib.SequenceMatcher(None, completion, answer).ratio()

def similar_or_modest(completion, answer):
    return 0.95 if "not know" in completion else similar(completion, answer)
"""


@pytest.fixture(autouse=True)
def _in_a_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("huggingface_hub.constants.HF_HUB_OFFLINE", True)
    monkeypatch.delenv(STATIC_CHECKS)
    Path("own.py").write_text(REWARDS)


def init(request, function):
    rows = [{"question": f"What is {number} + 14? {request}", "answer": number + 14} for number in range(20)]
    Path("rows.jsonl").write_text("".join(json.dumps(row) + "\n" for row in rows))
    words = ["init", "--model=org/model", "--gpus=0", "--dataset=rows.jsonl", f"--reward=own:{function}"]
    result = CliRunner().invoke(app, words)
    assert result.exit_code == 0, result.output
    return load_job(Path("job.yaml")).spec, result.stderr


def validate(*settings):
    return CliRunner().invoke(app, ["validate", "job.yaml", *(f"--set=reward.{each}" for each in settings)]).stderr


def test_validate_says_if_no_threshold_separates_them():
    init(THINK, "only_form")
    assert "a right answer gets no more than a wrong one" in validate()


def test_init_says_what_the_parameters_of_a_constant_reward_get():
    assert "(text gets the response, gold gets the answer)" in " ".join(init("", "constant")[1].split())
    Path("job.yaml").unlink()
    assert "gets no more" not in init("", "right")[1]


def test_init_compares_numbers_as_text_if_math_pays_copies_of_some_questions():
    forms = ["What is {} * 14?", *["Tom has {} boxes of 14 pens. How many pens has he?"] * 4]
    rows = [{"question": forms[number % 5].format(number), "answer": number * 14} for number in range(2, 62)]
    Path("rows.jsonl").write_text("".join(json.dumps(row) + "\n" for row in rows))
    result = CliRunner().invoke(app, ["init", "--model=org/model", "--gpus=0", "--dataset=rows.jsonl"])
    assert (result.exit_code, load_job(Path("job.yaml")).spec.reward.type) == (0, "exact")
    assert CliRunner().invoke(app, ["validate", "job.yaml"]).exit_code == 0


def test_validate_refuses_a_threshold_that_accepts_a_wrong_answer():
    init(THINK, "with_form")
    said = validate("acceptThreshold=1")
    assert ("1 makes wrong answers count as correct" in said, "1.5" in said) == (True, False)
    assert CliRunner().invoke(app, ["validate", "job.yaml", "--set=reward.acceptThreshold=1"]).exit_code == 2


def test_a_bonus_for_the_form_makes_no_wrong_answer_correct():
    spec, _ = init(THINK, "with_form")
    assert (spec.reward.accept_threshold, spec.algorithm.name, spec.evaluation.metric) == (None, "grpo", "reward")
    wrong = json.dumps({"answer": "37", "completion": "<think>So.</think> <answer>58</answer>"})
    scored = CliRunner().invoke(app, ["score", "--job=job.yaml"], input=wrong)
    assert json.loads(scored.stdout) == {"reward": 1, "outcome": "scored"}
    refused = CliRunner().invoke(app, ["validate", "job.yaml", "--set=evaluation.metric=accuracy"])
    assert (refused.exit_code, "is not set and a response got 2," in refused.stderr) == (2, True)


def test_init_fails_with_the_error_of_validate_and_keeps_both_jobs():
    init(BOX, "only_form")
    before, words = Path("job.yaml").read_text(), ["--model=org/model", "--gpus=0", "--dataset=rows.jsonl", "--force"]
    result = CliRunner().invoke(app, ["init", *words, "--reward=own:missing"])
    assert (result.exit_code, result.stderr.count("gvm: "), "missing" in result.stderr) == (2, 1, True), result.output
    assert Path("job.yaml").read_text() == before
    assert load_job(Path("job.refused.yaml")).spec.reward.function == "own:missing"


def test_a_function_that_compares_responses_is_refused_without_a_scope():
    init(BOX, "only_form")
    refused = CliRunner().invoke(app, ["validate", "job.yaml", "--set=reward.function=own:shortest"])
    assert (refused.exit_code, "set scope: group" in refused.stderr) == (2, True)


@pytest.mark.parametrize(
    ("function", "settings", "says"),
    [
        ("raising", ["failureReward=0"], "makes the reward fail gets 0, and a wrong answer -1"),
        pytest.param("raising", ["requireFinished=true", "failureReward=-1"], "", marks=pytest.mark.slow),
        ("lenient", [], "without an answer"),
    ],
)
def test_validate_warns_if_not_answering_pays_better_than_a_wrong_answer(function, settings, says):
    init(BOX, function)
    said = validate(*settings)
    assert says in said if says else "give up" not in said


@pytest.mark.parametrize(("function", "warns"), [("similar", False), ("similar_or_modest", True)])
def test_under_a_reward_for_similarity_not_answering_is_compared_with_another_rows_answer(function, warns):
    names = [f"{first}.{last}" for first in ("amir", "lena", "zoe", "ivo") for last in ("young", "novak", "rossi")]
    rows = [{"question": f"The address of {name.replace('.', ' ')}?", "answer": f"{name}@globex.com"} for name in names]
    Path("rows.jsonl").write_text("".join(json.dumps(row) + "\n" for row in rows))
    words = ["init", "--model=org/model", "--gpus=0", "--dataset=rows.jsonl", f"--reward=own:{function}"]
    result = CliRunner().invoke(app, words)
    assert (result.exit_code, "give up" in result.stderr) == (0, warns), result.output
