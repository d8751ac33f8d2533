"""The interfaces of an environment, its policy and its reward. They know nothing of servers or training."""

from collections.abc import Sequence
from dataclasses import replace
from typing import Protocol

from gvm_tasks.datatypes.completion import Completion
from gvm_tasks.datatypes.constraint import Constraint
from gvm_tasks.datatypes.prompt import Prompt
from gvm_tasks.datatypes.samples import Rollout
from gvm_tasks.images.placement import ModelInput
from gvm_tasks.rewards.context import Ending
from gvm_tasks.rewards.verifier import Verdict


class Generate(Protocol):
    """The policy, as one rollout sees it."""

    @property
    def max_tokens(self) -> int:
        """Number of tokens that may follow the prompt in this rollout."""
        ...

    async def __call__(
        self, token_ids: ModelInput, seed: int, max_tokens: int | None = None, constraint: Constraint | None = None
    ) -> Completion:
        """Let the policy continue the token IDs, by at most `max_tokens` or else `self.max_tokens`.

        Raises:
            ConstraintError: the server cannot follow the constraint. Other requests are not affected.
        """
        ...


class Reward(Protocol):
    """Judges rollouts, many at a time."""

    async def score(self, prompt: Prompt, rollout: Rollout, ending: Ending | None = None) -> Verdict:
        """Judge one rollout, within a time limit. A failure is a verdict without a reward, not an exception."""
        ...

    async def score_group(self, prompt: Prompt, group: Sequence[tuple[Rollout, Ending | None]]) -> list[Verdict]:
        """Like `score`, for all rollouts of a prompt. Parts with `scope: group` get them in one call, in this order."""
        ...


class Environment(Protocol):
    """Produces rollouts, for training and for evaluation alike."""

    async def rollout(self, prompt: Prompt, generate: Generate, *, seed: int) -> Rollout:
        """One judged attempt at a prompt, which depends only on the policy and `seed`.

        The caller sets its stage and index. The next attempt at the same prompt has the seed `seed + 1`.
        """
        ...


def with_verdict(rollout: Rollout, verdict: Verdict) -> Rollout:
    """The rollout with its verdict. An episode keeps the scores that its agent has named."""
    return replace(
        rollout,
        frame=rollout.frame._replace(trl_text=None, trl_message=None),
        reward=verdict.reward,
        outcome=verdict.outcome,
        message=verdict.message,
        is_at_fault=verdict.is_at_fault,
        reward_parts={**verdict.parts, **rollout.reward_parts} if rollout.episode else verdict.parts,
        reward_metrics=verdict.metrics,
    )
