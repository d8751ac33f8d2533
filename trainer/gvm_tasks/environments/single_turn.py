"""The policy answers once, and the reward judges that answer."""

from dataclasses import dataclass

import numpy as np

from gvm_tasks.datatypes.prompt import Prompt
from gvm_tasks.datatypes.samples import Rollout
from gvm_tasks.environments.base import Generate, Reward, with_verdict
from gvm_tasks.rewards.response_text import ResponseText


@dataclass(frozen=True, slots=True)
class SingleTurn:
    """An environment in which every token after the prompt is the policy's own."""

    text: ResponseText
    reward: Reward

    async def rollout(self, prompt: Prompt, generate: Generate, *, seed: int) -> Rollout:
        """See `Environment.rollout`."""
        rollout, _ = await self.attempt(prompt, generate, seed=seed)
        return with_verdict(rollout, await self.reward.score(prompt, rollout))

    async def attempt(self, prompt: Prompt, generate: Generate, *, seed: int) -> tuple[Rollout, None]:
        """See `Attempts.attempt`."""
        completion = await generate(prompt.token_ids, seed)
        text, frame = self.text.read(prompt, completion.token_ids, is_cut_off=completion.finish_reason != "stop")
        rollout = Rollout(
            prompt_id=prompt.id,
            token_ids=completion.token_ids,
            logprobs=completion.logprobs,
            loss_mask=np.broadcast_to(True, len(completion.token_ids)),
            text=text,
            frame=frame,
            finish_reason=completion.finish_reason,
            policy_version=completion.policy_version,
        )
        return rollout, None
