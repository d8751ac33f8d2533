"""The samples of a group that is judged together are as independent as those that are judged one by one."""

import asyncio
from types import SimpleNamespace

from gvm_tasks.datatypes.frame import NO_FRAME
from gvm_tasks.datatypes.prompt import Prompt
from gvm_tasks.environments.groups import Groups
from gvm_tasks.environments.single_turn import SingleTurn
from gvm_tasks.rewards.verifier import Verdict

PROMPT = Prompt(id="a", text="", token_ids=(3, 9), answer="7")


async def write_the_seed(_token_ids, seed):
    return SimpleNamespace(token_ids=(seed,), logprobs=(-1.0,), finish_reason="stop", policy_version=0)


class ResponseAsReward:
    async def score(self, _prompt, rollout):
        return Verdict(reward=float(rollout.text), outcome="accepted")

    async def score_group(self, prompt, attempts):
        return [await self.score(prompt, rollout) for rollout, _ in attempts]


def test_each_sample_of_a_group_has_the_seed_that_it_would_have_alone():
    text = SimpleNamespace(read=lambda _prompt, token_ids, **_: (str(token_ids[0]), NO_FRAME))
    single = SingleTurn(text, ResponseAsReward())
    group = asyncio.run(Groups(single, ResponseAsReward()).group(PROMPT, 4 * [write_the_seed], seed=100))
    alone = [asyncio.run(single.rollout(PROMPT, write_the_seed, seed=seed)) for seed in range(100, 104)]
    assert [rollout.reward for rollout in group] == [rollout.reward for rollout in alone] == [100, 101, 102, 103]
