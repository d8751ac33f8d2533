"""Plays scripted episodes in real workers, with the job's real reward."""

import asyncio
from contextlib import AsyncExitStack, contextmanager

from scripted_episodes import Scripted, prompt_of, spec_with, tokenizer_with

from gvm_host.concurrency import gather_or_cancel
from gvm_tasks.datatypes.samples import Group
from gvm_tasks.environments.choice import open_environment
from gvm_tasks.rewards import Verifier
from gvm_tasks.rewards.penalties import with_penalties
from gvm_tasks.rewards.response_text import ResponseText


class Game:
    def __init__(self, runner, environment, tokenizer):
        self._runner, self._environment, self._tokenizer = runner, environment, tokenizer

    def play(self, *turns, seed=0, **row):
        """One episode. `policy` then has what it read."""
        self.policy = Scripted(self._tokenizer, turns or ["Done."])
        return self._runner.run(self._environment.rollout(prompt_of(self._tokenizer, **row), self.policy, seed=seed))

    def group(self, *episodes, **row):
        """The rollouts of one prompt, as the learner gets them. Each episode is a list of turns."""
        prompt = prompt_of(self._tokenizer, **row)
        policies = [Scripted(self._tokenizer, turns) for turns in episodes]
        playing = (self._environment.rollout(prompt, policy, seed=seed) for seed, policy in enumerate(policies))
        rollouts = self._runner.run(gather_or_cancel(playing))
        return with_penalties([Group(prompt=prompt, rollouts=tuple(rollouts))])[0].rollouts


@contextmanager
def game(environment, reward=None, services=None):
    tokenizer, stack = tokenizer_with(), AsyncExitStack()
    reward = {"workers": 1, "timeoutSeconds": 100} | (reward or {"type": "environment"})
    spec = spec_with({"concurrency": 4, "stepTimeoutSeconds": 300} | environment, reward=reward)
    with Verifier(spec.reward, spec) as verifier, asyncio.Runner() as runner:
        try:
            text = ResponseText(tokenizer, spec.reward)
            opened = runner.run(open_environment(stack, spec, tokenizer, text, verifier, services))
            yield Game(runner, opened.environment, tokenizer)
        finally:
            runner.run(stack.aclose())
