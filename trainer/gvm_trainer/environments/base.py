"""The interface of an environment. It knows nothing of servers, stopping rules or training."""

from collections.abc import Awaitable, Callable
from typing import Protocol

from gvm_trainer.prompt import Prompt
from gvm_trainer.rollouts.messages import Completion
from gvm_trainer.samples import Rollout

Generate = Callable[[tuple[int, ...], int], Awaitable[Completion]]
"""Lets the policy continue the given token IDs, with a seed."""


class Environment(Protocol):
    """Produces rollouts, for training and for evaluation alike."""

    async def rollout(self, prompt: Prompt, generate: Generate, *, seed: int) -> Rollout:
        """One judged attempt at a prompt, which depends only on the policy and `seed`.

        The caller sets its stage and index. The next attempt at the same prompt has the seed `seed + 1`.
        """
        ...
