"""The examples of `sft` in a job with tools or an agent: the model learns from the tokens that its episodes have."""

import asyncio
from contextlib import AsyncExitStack

import pytest
from scripted_episodes import Scripted, call, tokenizer_with
from worked_examples import said, spec_of, spelled

from gvm_tasks.environments.choice import episode_tools, open_environment
from gvm_tasks.prompts.loading import load_prompts
from gvm_tasks.rewards.response_text import ResponseText
from gvm_tasks.rewards.verifier import Verifier
from gvm_trainer.sft.examples import choose_examples, example_tokenizer, read_examples

CALL = {"type": "function", "function": {"name": "add", "arguments": {"a": 3, "b": 4}}}
MESSAGES = [said("user", "t"), said("assistant", "", tool_calls=[CALL]), said("tool", "7"), said("assistant", "7")]
OWN = {"type": "function", "function": {"name": "add", "description": "The row's own."}}
CALCULATOR = {"class": "examples.calculator.tools:Calculator"}


@pytest.fixture(autouse=True)
def _in_a_project(tmp_path, monkeypatch, request):
    monkeypatch.setenv("PYTHONPATH", str(request.config.rootpath), prepend=":")
    monkeypatch.syspath_prepend(request.config.rootpath)
    monkeypatch.chdir(tmp_path)


def examples_in(environment, row):
    changes = {"spec/environment": environment, "spec/dataset/maxPromptTokens": 2000}
    spec, tokenizer = spec_of([row], changes | {"spec/dataset/systemPrompt": "Use add and multiply."}), tokenizer_with()
    training, held_out = load_prompts(spec, tokenizer)
    encoder = example_tokenizer(spec, tokenizer, training, asyncio.run(episode_tools(spec, tokenizer)))
    return choose_examples(read_examples(spec, training, held_out), encoder), training.prompts[0]


def test_an_example_has_the_tokens_and_the_mask_of_the_same_episode():
    examples, prompt = examples_in(CALCULATOR, {"messages": MESSAGES})
    spec, tokenizer = examples.tokenizer.spec, examples.tokenizer.tokenizer

    async def play():
        async with AsyncExitStack() as stack:
            reward, text = stack.enter_context(Verifier(spec.reward, spec)), ResponseText(tokenizer, spec.reward, ())
            environment, _ = await open_environment(stack, spec, tokenizer, text, reward)
            return await environment.rollout(prompt, Scripted(tokenizer, [call("add", a=3, b=4), "7"]), seed=0)

    episode, ((sequence,),) = asyncio.run(play()), [example.sequences for example in examples]
    tokens = [*sequence.prompt_token_ids, *sequence.response_token_ids]
    assert tokenizer.decode(tokens) == tokenizer.decode(episode.token_ids)
    assert "Multiply two numbers" in tokenizer.decode(tokens)
    learned = tokenizer.decode(sequence.response_token_ids[sequence.is_scored])
    assert learned == tokenizer.decode(episode.token_ids[episode.loss_mask])
    assert not examples.warnings


def test_an_agents_examples_show_the_tools_of_their_rows():
    examples, _ = examples_in({"agent": "examples.calculator.agent:Agent"}, {"messages": MESSAGES, "tools": [OWN]})
    (text,) = spelled(examples)
    assert "The row's own." in text
