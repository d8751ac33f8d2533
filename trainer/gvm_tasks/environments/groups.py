"""Judges all attempts at a prompt together, for a reward with `scope: group`."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Protocol

from gvm_host.concurrency import gather_or_cancel
from gvm_tasks.datatypes.prompt import Prompt
from gvm_tasks.datatypes.samples import Rollout
from gvm_tasks.environments.base import Generate, Reward, with_verdict
from gvm_tasks.rewards.context import Ending


class Attempts(Protocol):
    """An environment whose rollouts can be judged later."""

    async def attempt(self, prompt: Prompt, generate: Generate, *, seed: int) -> tuple[Rollout, Ending | None]:
        """`Environment.rollout` without asking the reward. Only an episode that has failed has an outcome."""
        ...


@dataclass(frozen=True, slots=True)
class Groups:
    """An environment that asks the reward when a prompt's last attempt has ended. Those before it hold no worker."""

    attempts: Attempts
    reward: Reward

    async def rollout(self, prompt: Prompt, generate: Generate, *, seed: int) -> Rollout:
        """See `Environment.rollout`. It is a group of one."""
        return (await self.group(prompt, [generate], seed=seed))[0]

    async def group(self, prompt: Prompt, policies: Sequence[Generate], *, seed: int) -> list[Rollout]:
        """A rollout for each of `policies`, with seeds from `seed` on. The reward gets all but the failed episodes."""
        attempts = await gather_or_cancel(
            self.attempts.attempt(prompt, generate, seed=seed + at) for at, generate in enumerate(policies)
        )
        complete = [(rollout, ending) for rollout, ending in attempts if rollout.outcome is None]
        verdicts = iter(await self.reward.score_group(prompt, complete))
        return [rollout if rollout.outcome else with_verdict(rollout, next(verdicts)) for rollout, _ in attempts]
