"""Which calls of an episode run, when it ends, and that it knows nothing of other episodes."""

import asyncio
from contextlib import AsyncExitStack
from dataclasses import replace

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from scripted_episodes import Scripted, call, prompt_of, spec_with, tokenizer_with

from gvm_tasks.environments.choice import open_environment
from gvm_tasks.rewards.response_text import ResponseText
from gvm_tasks.rewards.verifier import Verdict

SECRET = 0
TURNS = st.lists(st.lists(st.integers(0, 3), min_size=1, max_size=3), max_size=5)


class OwnReward:
    async def score(self, prompt, rollout, ending=None):
        return Verdict(reward=ending.reward, outcome="accepted" if ending.reward else "rejected")


@pytest.fixture(scope="module")
def play():
    """Plays turns that try these codes, and then one without a call. All episodes have the same single place."""
    fields, reward = {"class": "users_tools:Safe", "concurrency": 1, "stepTimeoutSeconds": 300}, {"type": "environment"}
    tokenizer, spec, stack = tokenizer_with(), spec_with(fields, reward=reward), AsyncExitStack()

    def episode(turns, max_turns=16, max_tokens=2000, **row):
        texts = ["\n".join(call("try_code", code=code) for code in codes) for codes in turns]
        limited = replace(environment, spec=spec_with(fields | {"maxTurns": max_turns}, reward=reward))
        policy = Scripted(tokenizer, [*texts, "Done."], max_tokens)
        return runner.run(limited.rollout(prompt_of(tokenizer, secret=SECRET, **row), policy, seed=0))

    with asyncio.Runner() as runner:
        text = ResponseText(tokenizer, spec.reward)
        environment, _ = runner.run(open_environment(stack, spec, tokenizer, text, OwnReward()))
        yield episode
        runner.run(stack.aclose())


def results(rollout):
    return [message["content"] for message in rollout.episode.messages if message["role"] == "tool"]


def counts(num):
    return [f"{at} {at} {at}" for at in range(1, num + 1)]


@settings(max_examples=30)
@given(TURNS, st.integers(1, 6))
def test_the_calls_of_every_turn_run_and_see_only_their_own_episode(play, turns, max_turns):
    rollout, tried = play(turns, max_turns), [code for codes in turns[:max_turns] for code in codes]
    assert (rollout.reward, results(rollout)) == (SECRET in tried, counts(len(tried)))
    assert rollout.episode.num_turns == min(max_turns, len(turns) + 1)
    assert rollout.finish_reason == ("length" if len(turns) >= max_turns else "stop")
    assert ("turn_limit" in rollout.episode.events) == (len(turns) >= max_turns)
    assert rollout.loss_mask[-1], "results that the policy has not read have no tokens"


@settings(max_examples=30)
@given(TURNS, st.lists(st.integers(0, 3), max_size=2), st.integers(1, 2))
def test_a_class_ends_its_episode_with_the_winning_call(play, turns, later, num_spare):
    wrong = [[code + 1 for code in codes] for codes in turns]
    rollout = play([*wrong, [SECRET, *later], [1]], len(wrong) + num_spare, ends=True)
    assert (rollout.reward, rollout.finish_reason, rollout.episode.num_turns) == (1, "stop", len(wrong) + 1)
    assert results(rollout) == counts(sum(map(len, wrong)) + 1)


def test_a_call_runs_if_it_takes_the_last_token_but_not_if_it_is_cut_off(play):
    needed = play([[SECRET]], 1).num_generated
    assert [play([[SECRET]], max_tokens=limit).reward for limit in (needed, needed - 2)] == [1, 0]
