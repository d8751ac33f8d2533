"""`gvm init` for tools, classes and agents, and for conversations that end with a call."""

import json
import shlex
from pathlib import Path

import pytest
from scripted_episodes import tokenizer_with
from transformers import Qwen2Config, Qwen2ForCausalLM
from typer.testing import CliRunner

from gvm_api.load import load_job
from gvm_cli.main import app

TASK = '''
def add(a: int, b: int) -> int:
    """Add two numbers.

    Args:
        a: The first.
        b: The second.
    """
    return a + b

class Game:
    def reset(self, **row): pass
    def give_up(self) -> str:
        """End the game."""
    def get_reward(self): return 0.5

def run(data, **kwargs): return 1.0
def names_the_tool(completion, answer): return float(answer[0]["function"]["name"] in completion)
'''


@pytest.fixture(autouse=True)
def _in_a_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("own_task.py").write_text(TASK)
    write(lambda at: {"question": f"What is {at} + 7?", "answer": at + 7})


def write(make_row):
    Path("rows.jsonl").write_text("".join(json.dumps(make_row(at)) + "\n" for at in range(40)))


def init(*options, template=None):
    if template:
        sizes = {"hidden_size": 64, "intermediate_size": 64, "num_attention_heads": 2, "num_key_value_heads": 2}
        Qwen2ForCausalLM(Qwen2Config(num_hidden_layers=1, vocab_size=300, **sizes)).save_pretrained("m")
        tokenizer_with(template).save_pretrained("m")
    model = "m" if template else "/elsewhere/model"
    return CliRunner().invoke(app, ["init", f"--model={model}", "--gpus=0", "--dataset=rows.jsonl", *options])


def written(result):
    assert result.exit_code == 0, result.output
    return load_job(Path("job.yaml")).spec


def test_tools_get_room_for_their_descriptions_and_for_several_turns():
    spec = written(init("--tools=own_task:add", template="qwen2_5"))
    assert (spec.environment.tools, spec.reward.type) == (("own_task:add",), "math")
    assert (spec.rollout.max_response_tokens, spec.environment.max_tool_result_tokens) == (1024, 256)
    assert 256 + 600 < spec.dataset.max_prompt_tokens < 256 + 900  # a token is a byte


def test_a_class_with_a_reward_needs_no_answers():
    write(lambda at: {"prompt": f"Play game {at}."})
    spec = written(init("--class=own_task:Game"))
    assert (spec.environment.class_, spec.reward.type, spec.dataset.answer_field) == (
        "own_task:Game",
        "environment",
        "",
    )


def test_init_asks_who_rewards_an_agent_and_warns_if_its_model_cannot_call_tools(dry_runs):
    asked = init("--agent=own_task:run", template="smollm2")
    replies = [shlex.split(line) for line in asked.stderr.splitlines() if line.startswith("  gvm init")]
    assert (asked.exit_code, [words[-1] for words in replies]) == (2, ["environment", "math", "exact"])
    result = CliRunner().invoke(app, replies[0][1:])
    spec = written(result)
    assert (spec.environment.agent, spec.reward.type) == ("own_task:run", "environment")
    assert (spec.environment.step_timeout_seconds, spec.dataset.max_prompt_tokens) == (300, 256 + 2048)
    assert "spec.model.chatTemplate: the chat template of m leaves out calls of tools" in result.stderr


def test_an_agent_on_gpus_gets_long_episodes():
    spec = written(
        init("--agent=elsewhere.task:run", "--reward=environment", "--gpus=8", "--gpu=H100", template="qwen2_5")
    )
    assert (spec.rollout.max_response_tokens, spec.environment.max_tool_result_tokens) == (8192, 2048)


@pytest.mark.parametrize(
    ("options", "words"),
    [
        (["--tools=own_task:add,own_task.py:add"], ["--tools", "own_task.py:add", "task:solve"]),
        (["--agent=own_task"], ["--agent", "own_task", "task:solve"]),
        (["--agent=own_task:run", "--tools=own_task:add"], ["--agent", "remove --tools"]),
        (["--reward=environment"], ["--reward environment", "add --class or --agent"]),
    ],
)
def test_options_that_give_no_episodes_are_refused(options, words):
    result = init(*options)
    assert (result.exit_code, [word for word in words if word not in result.stderr]) == (2, [])


def test_conversations_that_end_with_a_call_need_the_users_reward():
    call = {"id": "c", "type": "function", "function": {"name": "dim", "arguments": '{"percent": 5}'}}
    write(
        lambda at: {
            "messages": [{"role": "user", "content": f"Dim {at}."}, {"role": "assistant", "tool_calls": [call]}]
        }
    )
    refused = init()
    assert (refused.exit_code, "calls of tools" in refused.stderr, "--reward" in refused.stderr) == (2, True, True)
    dataset = written(init("--reward=own_task:names_the_tool")).dataset
    assert (dataset.prompt_field, dataset.answer_field) == ("messages.prompt", "messages.answer")
