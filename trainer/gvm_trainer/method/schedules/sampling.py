"""Draws rollouts for all prompts in one stream, in which no prompt waits for another.

Which samples are requested depends on seeds and sizes, and not on the order in which they are drawn or judged.
"""

import hashlib
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace

from gvm_host.concurrency import gather_or_cancel
from gvm_tasks.datatypes.completion import Completion, SampleRequest
from gvm_tasks.datatypes.constraint import Constraint
from gvm_tasks.datatypes.samples import Group, Prompt, Rollout, Stage
from gvm_tasks.environments.base import Environment
from gvm_tasks.environments.groups import Groups
from gvm_tasks.images.placement import ModelInput
from gvm_tasks.rewards.penalties import with_penalties
from gvm_trainer.rollouts.client import RolloutClient
from gvm_trainer.rollouts.messages import SamplingParams
from gvm_trainer.rollouts.stream import SampleStream


async def sample_groups(
    client: RolloutClient,
    environment: Environment,
    groups: Sequence[Group],
    sizes: Sequence[int],
    *,
    stage: Stage,
    seed: int,
    on_progress: Callable[[float], None],
    sampling: SamplingParams | None = None,
) -> list[Group]:
    """Draw and judge further rollouts for each group.

    Args:
        groups: groups of different prompts, with the rollouts of earlier stages.
        sizes: the number of rollouts to draw for each group.
        seed: seed of this stage. Each prompt and sample has its own, derived from it, so that a repeated request draws
            the same sample.
        on_progress: called with the fraction of prompts that are finished, 0 to 1.
        sampling: the distribution to sample from; None is the training one.

    Returns:
        The groups with the new rollouts after the earlier ones, in the order of their index.
    """
    num_done, num = 0, sum(size > 0 for size in sizes)
    max_tokens = (sampling or client.training).max_tokens

    async def draw(stream: SampleStream, prompt: Prompt, size: int) -> tuple[Rollout, ...]:
        nonlocal num_done
        policies, first = [_Turns(stream, max_tokens) for _ in range(size)], sample_seed(seed, prompt.id)
        if isinstance(environment, Groups):
            rollouts = await environment.group(prompt, policies, seed=first)
        else:
            each = (environment.rollout(prompt, generate, seed=first + at) for at, generate in enumerate(policies))
            rollouts = await gather_or_cancel(each)
        num_done += 1
        on_progress(num_done / num)
        return tuple(policies[at].noted_in(rollout, stage, at) for at, rollout in enumerate(rollouts))

    sized = list(zip(groups, sizes, strict=True))
    async with client.stream(sampling) as stream:
        drawn = iter(await gather_or_cancel(draw(stream, group.prompt, size) for group, size in sized if size))
    return with_penalties([group.with_rollouts(next(drawn)) if size else group for group, size in sized])


@dataclass(slots=True)
class _Turns:
    """The `Generate` of one rollout. Later turns go first, and to the server that has their beginning in its cache."""

    stream: SampleStream
    max_tokens: int
    server: str = ""
    first_version: int | None = None
    later_versions: int = 0
    num_reread: int = 0

    async def __call__(
        self, token_ids: ModelInput, seed: int, max_tokens: int | None = None, constraint: Constraint | None = None
    ) -> Completion:
        request = SampleRequest(
            token_ids=token_ids, seed=seed, max_tokens=max_tokens, constraint=constraint, server=self.server
        )
        completion = await self.stream.draw(request, is_urgent=self.first_version is not None)
        self.server, version = completion.server, completion.policy_version
        self.first_version = version if self.first_version is None else self.first_version
        self.later_versions += completion.later_versions + (version - self.first_version) * len(completion.token_ids)
        self.num_reread += completion.num_reread
        return completion

    def noted_in(self, rollout: Rollout, stage: Stage, index: int) -> Rollout:
        """The rollout with its place in the group, and with who drew it."""
        version = rollout.policy_version if self.first_version is None else self.first_version
        return replace(
            rollout,
            stage=stage,
            index=index,
            server=self.server,
            policy_version=version,
            later_versions=self.later_versions,
            num_reread=self.num_reread,
        )


def sample_seed(*parts: object) -> int:
    """A 30-bit seed derived from the arguments, the same on every machine."""
    digest = hashlib.blake2b("\x1f".join(map(str, parts)).encode(), digest_size=8).digest()
    return int.from_bytes(digest, "big") >> 34
