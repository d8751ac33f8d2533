"""The interface of a reward, as environments and the loop see it."""

from collections.abc import Sequence
from dataclasses import replace
from typing import Protocol

from gvm_tasks.datatypes.prompt import Prompt
from gvm_tasks.datatypes.samples import Rollout
from gvm_tasks.rewards.context import Ending as Ending
from gvm_tasks.rewards.verifier import Verdict


class Reward(Protocol):
    """Judges rollouts, many at a time."""

    @property
    def checksum(self) -> str:
        """Changes if the user edits the reward. Responses that were stored for replay before are then discarded."""
        ...

    @property
    def num_waiting(self) -> int:
        """Number of rollouts waiting to be judged."""
        ...

    async def score(self, prompt: Prompt, rollout: Rollout, ending: Ending | None = None) -> Verdict:
        """Judge one rollout, within a time limit. A failure is a verdict without a reward, not an exception."""
        ...

    async def score_group(self, prompt: Prompt, group: Sequence[tuple[Rollout, Ending | None]]) -> list[Verdict]:
        """Like `score`, for all rollouts of a prompt. Parts with `scope: group` get them in one call, in this order."""
        ...


def with_verdict(rollout: Rollout, verdict: Verdict) -> Rollout:
    """The rollout with its verdict."""
    return replace(
        rollout,
        frame=rollout.frame._replace(trl_text=None, trl_message=None),
        reward=verdict.reward,
        outcome=verdict.outcome,
        message=verdict.message,
        is_at_fault=verdict.is_at_fault,
        reward_parts=verdict.parts,
        reward_metrics=verdict.metrics,
    )
