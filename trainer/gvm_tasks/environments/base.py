"""The interface of an environment. It knows nothing of servers, allocation or training."""

from typing import Protocol

from gvm_tasks.datatypes.completion import Completion
from gvm_tasks.datatypes.prompt import Prompt
from gvm_tasks.datatypes.samples import Rollout
from gvm_tasks.images.placement import ModelInput


class Generate(Protocol):
    """The policy, as one rollout sees it."""

    @property
    def max_tokens(self) -> int:
        """Number of tokens that may follow the prompt in this rollout."""
        ...

    async def __call__(self, token_ids: ModelInput, seed: int, max_tokens: int | None = None) -> Completion:
        """Let the policy continue the token IDs, by at most `max_tokens` or else `self.max_tokens`."""
        ...


class Environment(Protocol):
    """Produces rollouts, for training and for evaluation alike."""

    async def rollout(self, prompt: Prompt, generate: Generate, *, seed: int) -> Rollout:
        """One judged attempt at a prompt, which depends only on the policy and `seed`.

        The caller sets its stage and index. The next attempt at the same prompt has the seed `seed + 1`.
        """
        ...
