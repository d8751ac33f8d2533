"""A run is stopped, its files are edited as a person would, and it resumes on another day.

It must then end with the weights of the undisturbed run, go on without rows that it has not used, or refuse and name
what has changed.
"""

import itertools
import json
import random
import shutil
from contextlib import chdir
from datetime import datetime
from pathlib import Path
from unittest import mock

import pytest
import torch
from tests.support.sequences import project
from tests.support.sequences.commands import gvm

from gvm_runs.directory import RunDirectory
from gvm_runs.inputs import RunInputs
from gvm_tasks.prompts import template_date
from gvm_trainer.process import stopping
from gvm_trainer.records.reporter import Reporter

RUN = RunDirectory(Path("runs/sums"))
TEMPLATE = (  # the model only knows digits, + and =
    "{{ strftime_now('%d') }}{{ sign }}{% for t in tools or [] %}{{ t.function.name }}{% endfor %}"
    "{% for m in messages %}{% if m.role == 'user' %}<|user|>{{ m.content }}<|assistant|>{% else %}"
    "{{ m.reasoning_content }}{{ m.content }}{% for c in m.tool_calls or [] %}{{ c.function.name }}{% endfor %}<|end|>"
    "{% endif %}{% endfor %}"
)
JOB = {
    "model.chatTemplate": TEMPLATE,
    "dataset": {"path": "prompts.jsonl", "maxPromptTokens": 32, "showTools": True},
    "sft": {"dataset": {"path": "examples.jsonl"}, "steps": 4, "batchSize": 2, "learningRate": 0.05},
    "evaluation.datasets": [{"name": "test", "path": "test.jsonl", "temperature": project.EVALUATION_TEMPERATURE}],
    "algorithm.promptsPerIteration": 4,
    "rollout.maxResponseTokens": 8,
    "storage.checkpointEveryIterations": 1,
}
NAMED_BY = {"prompts.jsonl": "prompts.jsonl", "examples.jsonl": "examples.jsonl", "test.jsonl": "rows of test"}


def prompt(number):
    tools = [{"type": "function", "function": {"name": "77"}}]
    return {"prompt": f"{number}+1=", "answer": "1", "tools": tools, "chat_template_kwargs": {"sign": "1"}}


def example(number):
    call = {"name": "77", "arguments": {}}
    messages = [
        {"role": "user", "content": f"{number // 2}+2="},  # two examples have each question
        {"role": "assistant", "content": str(number), "reasoning": "1"},
        {"role": "user", "content": "1="},
        {"role": "assistant", "content": "1", "tool_calls": [call]},
    ]
    return {"messages": messages, "functions": [{"name": "77"}], "chat_template_kwargs": {"sign": "1"}}


def first_files():
    unusable = {"messages": [{"role": "user", "content": "9="}, {"role": "assistant", "content": ""}]}
    return {
        "prompts.jsonl": [prompt(1), prompt(2) | {"answer": ""}, *map(prompt, range(3, 7))],
        "examples.jsonl": [unusable, *map(example, range(20, 32))],
        "test.jsonl": [prompt(8) | {"prompt": "12+2="}, prompt(9), prompt(10)],
    }


def write(files):
    for name, rows in files.items():
        Path(name).write_text("".join(json.dumps(row) + "\n" for row in rows))


def texts_in(value):
    """The places of all texts that the model reads: each is an object and a key."""
    for key, item in value.items() if isinstance(value, dict) else enumerate(value):
        if isinstance(item, dict | list):
            yield from texts_in(item)
        elif key not in ("role", "type"):
            yield value, key


def edit(files, draw):
    """Changes one file, and returns its name."""
    name = draw.choice([*files, "examples.jsonl"])
    rows = files[name]
    at, kind = draw.randrange(len(rows)), draw.choice(["delete", "add", "move", "mend", "mend"])
    if kind == "delete":
        del rows[at]
    elif kind == "add":
        new = draw.randrange(40, 60)
        asked_in_example = prompt(0) | {"prompt": f"{draw.randrange(10, 16)}+2="}
        rows.insert(at, {"prompts.jsonl": prompt(new), "examples.jsonl": example(new)}.get(name, asked_in_example))
    elif kind == "move":
        rows.insert(draw.randrange(len(rows)), rows.pop(at))
    else:
        place, key = draw.choice(list(texts_in(rows[at])))
        place[key] += "3"
    return name


def run_on(day, **options):
    with mock.patch.object(template_date, "datetime", mock.Mock(now=lambda: datetime(2026, 5, day))):
        return gvm("run", "job.yaml", **options)


@pytest.fixture(scope="module")
def begun(tmp_path_factory):
    """Copies of a project whose run was stopped during `sft` and after it, and the weights without a stop."""
    project.warm_up()
    whole, during, after = (tmp_path_factory.mktemp(name) for name in ("whole", "during", "after"))
    for folder in (whole, during, after):
        with chdir(folder):
            project.write_project(Path(), JOB)
            write(first_files())
    report, calls = Reporter.sft_step, itertools.count()
    with chdir(during), pytest.MonkeyPatch.context() as patch:
        patch.setattr(Reporter, "sft_step", lambda *a, **k: stopping.request() if next(calls) == 1 else report(*a, **k))
        assert run_on(11).code == 130
    with chdir(after):
        assert run_on(11, kill_at=3).code == 130
    with chdir(whole):
        outcome = run_on(11)
        assert outcome.code == 0, outcome.stderr
        assert outcome.log.count("left out because the answer is empty") == 1
        return (during, after), outcome, project.read_weights(RUN.final_model)


def resume_with(files, stopped, begun, folder):
    """The outcome of the resumed run, whose weights and prompts are checked if it succeeds."""
    with chdir(shutil.copytree(stopped, folder / "copy", symlinks=True)):
        write(files)
        outcome = run_on(12)
        if outcome.code == 0 and "that it had not used" not in outcome.log:
            assert outcome.trained <= begun[1].trained
            torch.testing.assert_close(project.read_weights(RUN.final_model), begun[2], rtol=0, atol=0)
    return outcome


@pytest.mark.parametrize("seed", [*range(4), *(pytest.param(seed, marks=pytest.mark.slow) for seed in range(4, 40))])
def test_the_run_is_the_same_or_says_what_has_changed(begun, tmp_path, seed):
    draw, files = random.Random(seed), first_files()
    edited = {edit(files, draw) for _ in range(draw.choice([1, 1, 2]))}
    outcome = resume_with(files, draw.choice(begun[0]), begun, tmp_path)
    if outcome.code:
        assert any(NAMED_BY[name] in outcome.stderr for name in edited - {"test.jsonl"}), outcome.stderr
    elif files["test.jsonl"] != first_files()["test.jsonl"]:
        assert NAMED_BY["test.jsonl"] in outcome.log
    else:
        assert outcome.evaluated == begun[1].evaluated


def test_examples_may_be_moved_added_and_held_out_and_the_unusable_one_deleted(begun, tmp_path):
    files = first_files()
    files["examples.jsonl"] = [example(50), *reversed(files["examples.jsonl"][1:])]
    files["test.jsonl"] += [prompt(0) | {"prompt": f"{number}+2="} for number in range(10, 16)]
    outcome = resume_with(files, begun[0][0], begun, tmp_path)
    assert outcome.code == 0, outcome.stderr
    assert "the run keeps the 8 examples with which it began" in outcome.log
    assert "8 examples of this run whose question is now in an evaluation set" in outcome.log


@pytest.mark.parametrize("column", ["tools", "chat_template_kwargs"])
def test_what_a_prompt_gives_the_chat_template_may_not_change(begun, tmp_path, column):
    files = first_files()
    del files["prompts.jsonl"][-1][column]
    outcome = resume_with(files, begun[0][1], begun, tmp_path)
    assert f"the {column} in the rows of 'prompts.jsonl' are not those" in outcome.stderr
    assert "first in prompts.jsonl: row 6" in outcome.stderr


def test_a_row_that_was_left_out_may_go_and_examples_may_be_corrected_after_sft(begun, tmp_path):
    files = first_files()
    del files["prompts.jsonl"][1]
    for row in files["examples.jsonl"][1:]:
        row["messages"][1]["content"] += "3"
    outcome = resume_with(files, begun[0][1], begun, tmp_path)
    assert outcome.code == 0, outcome.stderr
    assert "the run continues with the same prompts" in outcome.log
    assert "sft has ended, so that has no effect" in outcome.log


def test_a_refusal_names_the_first_row_that_has_changed(begun, tmp_path):
    files = first_files()
    files["prompts.jsonl"][3]["answer"] = files["prompts.jsonl"][5]["answer"] = "2"
    assert (
        "prompts.jsonl: row 4 is the first that is changed" in resume_with(files, begun[0][1], begun, tmp_path).stderr
    )


def test_the_run_of_an_earlier_release_names_the_first_other_question(begun, tmp_path):
    stopped, files = shutil.copytree(begun[0][1], tmp_path / "earlier", symlinks=True), first_files()
    (stopped / RUN.training_rows).unlink()
    files["prompts.jsonl"][3]["prompt"] = "1="
    assert "row 4 is the first with another question" in resume_with(files, stopped, begun, tmp_path).stderr


MIXTURE = {
    "dataset": {
        "sources": [{"name": name, "path": f"{name}.jsonl"} for name in ("more", "sums")],
        "maxPromptTokens": 16,
    },
    "reward": {"type": "python", "function": "any_column:reward", "workers": 1, "timeoutSeconds": 60},
}


@pytest.mark.parametrize("settings", [MIXTURE, pytest.param({"dataset.limit": 16}, marks=pytest.mark.slow)])
def test_rows_whose_turn_has_not_come_may_be_removed(tmp_path, monkeypatch, settings):
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(tmp_path)
    project.warm_up()
    project.write_project(Path(), settings | {"algorithm.promptsPerIteration": 4, "algorithm.maxIterations": 1})
    project.append_rows(Path("more.jsonl"), range(50, 55))
    Path("any_column.py").write_text("def reward(completions, answer, **row): return [answer[0] in completions[0]]")

    def drawn(*iterations):
        return {name for at in iterations for name in json.loads(RUN.plan_file(at).read_text())["prompt_ids"]}

    def resume_without(number, iterations):
        rows = Path("sums.jsonl").read_text().splitlines(keepends=True)
        Path("sums.jsonl").write_text("".join(row for row in rows if f'"{number - 1}+1="' not in row))
        return gvm("resume", RUN.path, "--set", f"algorithm.maxIterations={iterations}")

    def in_sums(*iterations):
        return {int(name.removeprefix("sums/")) for name in drawn(*iterations) if not name.startswith("more/")}

    first = gvm("run", "job.yaml")
    assert first.code == 0, first.stderr
    held_out = RunInputs.read(RUN.path).evaluation["heldout"].held_out
    numbers = set(range(1, settings.get("dataset.limit", project.NUM_ROWS) + 1)) - held_out.keys()
    for done, iterations in ((1, 2), (2, 8)):
        numbers.remove(unused := min(numbers - in_sums(1, done)))
        outcome = resume_without(unused, iterations)
        assert outcome.code == 0, outcome.stderr
        assert f"continues without {done} prompt" in outcome.log
        assert outcome.evaluated == first.evaluated
        assert "earlier scores do not count" not in outcome.log
    assert in_sums(*range(1, 9)) == numbers, "rows keep their IDs"
    assert f"the run has used the former row {min(numbers)} of sums.jsonl" in resume_without(min(numbers), 9).stderr
