"""Each framework plays scripted turns, unchanged, through the real workers and endpoint."""

import asyncio
import json
from contextlib import AsyncExitStack
from pathlib import Path

import pytest
from scripted_episodes import Scripted, call, prompt_of, spec_with, tokenizer_with

from gvm_tasks.environments.choice import open_environment
from gvm_tasks.rewards import Verifier
from gvm_tasks.rewards.response_text import ResponseText

THOUGHT = "<think>\nSo.\n</think>\n\n"
MULTIPLY = call("multiply", a=6, b=7)
PLAIN, AS_JSON = [MULTIPLY, "42"], [MULTIPLY, '{"value": 42}']
CODES = ["print(multiply(6, 7))", "final_answer(42)"]
SCRIPTS = {
    "openai_agents": PLAIN,
    "openai_agents_streamed": PLAIN,
    "openai_agents_typed": AS_JSON,
    "langchain": PLAIN,
    "langchain_streamed": PLAIN,
    "langchain_responses": PLAIN,
    "langchain_anthropic": PLAIN,
    "langchain_typed": AS_JSON,
    "pydantic_ai": PLAIN,
    "pydantic_ai_chat": PLAIN,
    "pydantic_ai_anthropic": PLAIN,
    "pydantic_ai_typed": [MULTIPLY, call("final_result", value=42)],
    "smolagents": [MULTIPLY, call("final_answer", answer="42")],
    "smolagents_code": [f"Thought: So.\n<code>\n{code}\n</code>" for code in CODES],
    "smolagents_typed": [json.dumps({"thought": "So.", "code": code}) for code in CODES],
    "litellm": PLAIN,
    "litellm_anthropic": PLAIN,
    "litellm_typed": ['{"value": 42}'],
    "anthropic": PLAIN,
    "anthropic_typed": ['{"value": 42}'],
}
MISTAKES = {
    "an_unknown_tool": lambda _: [call("divide", a=1)],
    "calls_for_ever": lambda _: [MULTIPLY],
    "a_wrong_answer": lambda turns: [turn.replace("42", "41") for turn in turns],
}


class Player:
    def __init__(self, runner, stack, agent):
        environment = {"agent": agent, "stepTimeoutSeconds": 300, "maxTurns": 4}
        dataset = {"path": "train.jsonl", "maxPromptTokens": 16384}
        spec = spec_with(environment, dataset=dataset, reward={"type": "environment"})
        self.runner, self.tokenizer = runner, tokenizer_with("qwen3")
        reward, text = stack.enter_context(Verifier(spec.reward)), ResponseText(self.tokenizer, spec.reward)
        self.environment = runner.run(open_environment(stack, spec, self.tokenizer, text, reward)).environment

    def play(self, turns, **row):
        self.policy = Scripted(self.tokenizer, [THOUGHT + turn for turn in turns])
        prompt = prompt_of(self.tokenizer, "6 times 7?", **row)
        return self.runner.run(self.environment.rollout(prompt, self.policy, seed=0))


def playing(agent):
    stack = AsyncExitStack()
    with asyncio.Runner() as runner:
        try:
            yield Player(runner, stack, agent)
        finally:
            runner.run(stack.aclose())


@pytest.fixture(scope="module")
def player():
    yield from playing("framework_agents:run")


@pytest.mark.parametrize("case", SCRIPTS)
def test_a_right_episode_of_a_model_that_reasons_is_paid(player, case):
    rollout = player.play(SCRIPTS[case], case=case)
    assert (rollout.message, rollout.episode.error, rollout.reward) == ("", "", 1)
    assert rollout.episode.num_turns == len(SCRIPTS[case])
    assert rollout.num_generated >= sum(len(drawn.token_ids) for drawn in player.policy.drawn) - 2  # a stop text's end
    if len(SCRIPTS[case]) > 1:
        assert "42" in player.policy.read().partition("6 times 7?")[2], "it reads the question, and the tool's result"
    if case.endswith("typed"):
        assert player.policy.drawn[-1].request.constraint is not None
    if not case.startswith("smolagents"):  # it turns calls into text
        assert (len(rollout.episode.conversations), rollout.episode.events) == (1, {})


@pytest.mark.parametrize("mistake", MISTAKES)
@pytest.mark.parametrize("case", SCRIPTS)
def test_a_mistake_of_the_policy_is_judged_as_wrong(player, case, mistake):
    rollout = player.play(MISTAKES[mistake](SCRIPTS[case]), case=case)
    assert (rollout.outcome, rollout.reward) == ("rejected", 0), rollout.message


def test_the_manuals_recipe_plays(tmp_path, monkeypatch):
    page = (Path(__file__).parents[2] / "docs/tutorials/agents.md").read_text()
    recipe = page.split("```")[1].removeprefix("python")
    (tmp_path / "recipe.py").write_text(f"import framework_agents\n{recipe}")
    monkeypatch.syspath_prepend(tmp_path)
    for recipe_player in playing("recipe:run"):
        assert recipe_player.play(PLAIN, answer=42).reward == 1
