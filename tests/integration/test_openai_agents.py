"""The recipe for openai-agents in docs/tutorials/tools.md, with the real library, workers and endpoint.

`make test-slow` installs the library into a folder, and sets GVM_TEST_AGENTS to it.
"""

import asyncio
import os
from contextlib import AsyncExitStack
from pathlib import Path

import pytest
from scripted_episodes import Scripted, call, prompt_of, spec_with, tokenizer_with

from gvm_tasks.environments.choice import open_environment
from gvm_tasks.rewards import Verifier
from gvm_tasks.rewards.response_text import ResponseText

FOLDER = os.environ.get("GVM_TEST_AGENTS")
pytestmark = [pytest.mark.slow, pytest.mark.skipif(not FOLDER, reason="GVM_TEST_AGENTS does not name a folder")]

PAGE = Path(__file__).parents[2] / "docs/tutorials/tools.md"
PRINTS_TRACES = """
import agents
from agents.tracing.processors import BatchTraceProcessor

class Printing(BatchTraceProcessor):
    def on_trace_start(self, trace): print("A TRACE BEGAN")

agents.set_trace_processors([Printing(None)])  # in place of the exporter, so that even a failing test sends nothing
"""
MULTIPLY = call("multiply", a=7, b=1)
EPISODES = [  # turns, reward, number of turns, events
    ([MULTIPLY, "7"], 1, 2, {}),
    (["8"], 0, 1, {}),
    ([call("multiply", a="seven", b=1), MULTIPLY, "7"], 1, 3, {}),
    ([call("times", a=7, b=1), "7"], 0, 1, {"episode_spoiled": 1}),
    ([MULTIPLY], 0, 8, {"episode_spoiled": 1}),
]


def test_recipe_gets_a_reward_for_any_policy_behaviour_and_sends_no_traces(tmp_path, monkeypatch, capfd):
    recipe = PAGE.read_text().partition("### openai-agents")[2].split("```")[1].removeprefix("python")
    (tmp_path / "recipe.py").write_text(PRINTS_TRACES + recipe)
    for folder in (FOLDER, tmp_path):
        monkeypatch.syspath_prepend(folder)
    for name in ("OPENAI_API_KEY", "OPENAI_BASE_URL", "OPENAI_AGENTS_DISABLE_TRACING"):
        monkeypatch.delenv(name, raising=False)
    spec = spec_with({"agent": "recipe:run", "stepTimeoutSeconds": 120}, reward={"type": "environment"})
    tokenizer, warnings = tokenizer_with("qwen3"), []

    async def play():
        async with AsyncExitStack() as stack:
            reward, text = stack.enter_context(Verifier(spec.reward)), ResponseText(tokenizer, spec.reward)
            environment, _ = await open_environment(stack, spec, tokenizer, text, reward, warn=warnings.append)
            prompt = prompt_of(tokenizer, answer=7)
            return [await environment.rollout(prompt, Scripted(tokenizer, each[0]), seed=0) for each in EPISODES]

    rollouts = asyncio.run(play())
    assert [each.message for each in rollouts] == [""] * len(EPISODES)
    episodes = [(each.reward, each.episode.num_turns, each.episode.events) for each in rollouts]
    assert episodes == [each[1:] for each in EPISODES]
    assert {each.starts for each in rollouts} == {(0,)}, "each episode is one sequence"
    assert not [each for each in warnings if "ignored" in each]
    assert "A TRACE BEGAN" not in capfd.readouterr().err
