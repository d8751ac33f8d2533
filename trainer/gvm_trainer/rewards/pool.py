"""The reward that has rollouts judged by the worker processes of a verifier."""

import asyncio
from array import array
from dataclasses import dataclass, replace

import numpy as np

from gvm_trainer.prompt import Prompt
from gvm_trainer.rewards.context import Context, Ending
from gvm_trainer.rewards.verifier import Verdict, Verifier
from gvm_trainer.samples import Rollout


@dataclass(frozen=True, slots=True)
class PoolReward:
    """A `Reward` that shows a verifier the rollout's text, and the prompt with its answer and row."""

    verifier: Verifier

    @property
    def checksum(self) -> str:
        """See `Reward.checksum`."""
        return self.verifier.checksum

    @property
    def num_waiting(self) -> int:
        """See `Reward.num_waiting`."""
        return self.verifier.num_waiting

    async def score(self, prompt: Prompt, rollout: Rollout, ending: Ending | None = None) -> Verdict:
        """See `Reward.score`."""
        # An episode begins with the context of its first turn, which is no part of the response.
        start = int(rollout.loss_mask.argmax()) if len(rollout.loss_mask) else 0
        context = Context(
            question=prompt.question,
            row=prompt.row,
            source=prompt.source,
            rewards=prompt.rewards,
            token_ids=array("i", rollout.token_ids[start:].astype(np.intc, copy=False).tobytes()),
            policy_version=rollout.policy_version,
            ending=ending,
        )
        verdict = await asyncio.wrap_future(self.verifier.submit(rollout.text, prompt.answer, context))
        if self.verifier.spec.require_finished and rollout.finish_reason != "stop":
            # Where wrong answers get -1, a flat 0 would teach the model never to finish.
            return replace(verdict, reward=min(verdict.reward or 0.0, 0.0), outcome="rejected", message="")
        return verdict
