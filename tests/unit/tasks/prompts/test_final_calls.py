"""The answer of a conversation that ends with calls of tools."""

import json

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from gvm_api.spec import JobSpec
from gvm_runs.inputs import pins_of_checkpoint
from gvm_runs.pins import NEW_RUN
from gvm_tasks.prompts.job_problems import read_problems

OWN, BUILT_IN = {"type": "python", "function": "own:reward"}, {"type": "exact"}
PARSED = [{"type": "function", "function": {"name": "dim", "arguments": {"percent": 5}}}]
ENCODED = {"name": "dim", "arguments": '{"percent": 5}'}


def problems_of(path, last_turns, reward, prompt_field="messages.prompt", pins=NEW_RUN):
    rows = [
        {"messages": [{"role": "user", "content": f"Dim {at}."}, {"role": "assistant", **turn}]}
        for at, turn in enumerate(last_turns)
    ]
    if path.suffix == ".parquet":
        pq.write_table(pa.Table.from_pylist(rows), path)
    else:
        path.write_text("".join(json.dumps(row) + "\n" for row in rows))
    dataset = {"path": str(path), "promptField": prompt_field, "answerField": "messages.answer"}
    spec = {"model": {"path": "policy"}, "dataset": dataset, "reward": reward, "evaluation": {"datasets": []}}
    return read_problems(JobSpec.model_validate(spec), pins).training[0]


@pytest.mark.parametrize(
    "turn",
    [
        {"content": None, "tool_calls": [{"id": "c0", "type": "function", "function": ENCODED}]},
        {"content": "At once.", "tool_calls": PARSED},
        {"tool_calls": json.dumps([ENCODED])},
        {"function_call": ENCODED},
    ],
)
def test_the_users_reward_gets_the_calls_in_one_form(tmp_path, turn):
    problems = problems_of(tmp_path / "rows.jsonl", [turn, {"content": "No.", "tool_calls": []}], OWN)
    assert repr([problem.answer for problem in problems]) == repr([PARSED, "No."])


def test_calls_in_parquet_lack_the_arguments_of_other_rows(tmp_path):
    other = [{"type": "function", "function": {"name": "open", "arguments": {"door": "back"}}}]
    problems = problems_of(tmp_path / "rows.parquet", [{"tool_calls": PARSED}, {"tool_calls": other}], OWN)
    assert [problem.answer for problem in problems] == [PARSED, other]


def test_a_built_in_reward_gets_the_text_and_rows_without_one_are_left_out(tmp_path):
    turns = [{"tool_calls": PARSED}, {"content": "5", "tool_calls": PARSED}, {"content": "7"}]
    problems = problems_of(tmp_path / "rows.jsonl", turns, BUILT_IN)
    assert [problem.answer for problem in problems] == ["5", "7"]
    (remark,) = problems.remarks()
    assert ("calls of tools" in remark.reason, "spec.reward.type: python" in remark.fix) == (True, True)


@pytest.mark.parametrize(
    ("reward", "prompt_field", "fix"),
    [(BUILT_IN, "messages.prompt", r"spec\.reward\.type: python"), (OWN, "messages", r"\.prompt to promptField")],
)
def test_a_refusal_names_the_calls_and_how_to_train_on_them(tmp_path, reward, prompt_field, fix):
    with pytest.raises(ValueError, match=f"calls of tools.*{fix}"):
        list(problems_of(tmp_path / "rows.jsonl", [{"tool_calls": PARSED}], reward, prompt_field))


@pytest.mark.parametrize(
    ("recorded", "answers"),
    [({"lossUnit": 1.0}, ["5", "7"]), (NEW_RUN.recorded().model_dump(mode="json"), [PARSED, PARSED, "7"])],
)
def test_a_run_resumes_with_the_answers_that_it_began_with(tmp_path, recorded, answers):
    pins = pins_of_checkpoint(b"{}", json.dumps({"pins": recorded}).encode())
    turns = [{"tool_calls": PARSED}, {"content": "5", "tool_calls": PARSED}, {"content": "7"}]
    assert [problem.answer for problem in problems_of(tmp_path / "rows.jsonl", turns, OWN, pins=pins)] == answers
