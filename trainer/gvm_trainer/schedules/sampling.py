"""Draws rollouts for all prompts in one stream. Each prompt follows its own rule and does not wait for others.

Which samples are requested depends on seeds, rules and results, and not on the order in which they are drawn or judged:
a round is decided when all samples of earlier rounds have been judged, and a sample that was started is never
abandoned.

The order of sending determines how long sampling takes, because servers are nearly idle while the last prompts draw one
round after another. Later rounds therefore go before first rounds, and among first rounds those that may be followed by
the most rounds go first.
"""

import hashlib
import math
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from itertools import repeat

from gvm_api.stopping import StoppingRule
from gvm_trainer.datatypes.samples import Group, Prompt, Rollout, Stage
from gvm_trainer.environments.base import Environment
from gvm_trainer.environments.groups import Groups
from gvm_trainer.images.placement import ModelInput
from gvm_trainer.process.tasks import gather_or_cancel
from gvm_trainer.rewards.penalties import with_penalties
from gvm_trainer.rollouts.client import RolloutClient, SampleStream
from gvm_trainer.rollouts.messages import Completion, SampleRequest, SamplingParams


async def sample_by_rules(
    client: RolloutClient,
    environment: Environment,
    groups: Sequence[Group],
    rules: Sequence[StoppingRule],
    *,
    expected_sizes: Sequence[float] = (),
    stage: Stage,
    seed: int,
    on_progress: Callable[[float], None],
    sampling: SamplingParams | None = None,
) -> list[Group]:
    """Draw and judge the rollouts that each group's rule allows.

    Args:
        groups: groups of different prompts, with the rollouts of earlier stages.
        rules: one stopping rule for each group.
        expected_sizes: mean number of rollouts under each rule. Empty if rules have a single round.
        stage: the stage to which the new rollouts belong.
        seed: seed of this stage. Each prompt and sample has its own, derived from it, so that a repeated request draws
            the same sample.
        on_progress: called with the fraction of prompts that are finished, 0 to 1.
        sampling: the distribution to sample from; None is the training one.

    Returns:
        The groups with the new rollouts after the earlier ones, in the order of their index.
    """
    num_done, num = 0, sum(rule.first_round > 0 for rule in rules)

    async def follow(draws: _Draws, rule: StoppingRule) -> tuple[Rollout, ...]:
        nonlocal num_done
        rollouts = await draws.follow(rule)
        num_done += 1
        on_progress(num_done / num)
        return rollouts

    async with client.stream(sampling) as stream:
        drawn = iter(
            await gather_or_cancel(
                follow(
                    _Draws(
                        stream=stream,
                        max_tokens=(sampling or client.training).max_tokens,
                        environment=environment,
                        prompt=group.prompt,
                        stage=stage,
                        seed=seed,
                        expected_size=expected_size,
                    ),
                    rule,
                )
                for group, rule, expected_size in zip(
                    groups, rules, expected_sizes or repeat(0.0, len(rules)), strict=True
                )
                if rule.first_round
            )
        )
    by_rule = zip(groups, rules, strict=True)
    return with_penalties([group.with_rollouts(next(drawn)) if rule.first_round else group for group, rule in by_rule])


@dataclass(frozen=True, kw_only=True, slots=True)
class _Draws:
    """The rollouts of one prompt."""

    stream: SampleStream
    max_tokens: int
    environment: Environment
    prompt: Prompt
    stage: Stage
    seed: int
    expected_size: float

    async def follow(self, rule: StoppingRule) -> tuple[Rollout, ...]:
        rollouts: tuple[Rollout, ...] = ()
        # A sample that could not be judged counts as drawn and not accepted, so that sampling ends even if the reward
        # fails.
        while more := rule.next_round(len(rollouts), sum(r.is_accepted for r in rollouts)):
            rollouts += await self._round(len(rollouts), more)
        return rollouts

    async def _round(self, start: int, size: int) -> tuple[Rollout, ...]:
        policies = [
            _Turns(self.stream, self.max_tokens, math.inf if start else self.expected_size) for _ in range(size)
        ]
        seed = sample_seed(self.seed, self.prompt.id) + start
        if isinstance(self.environment, Groups):
            assert not start, "the spec's rules allow scope group only with a single round"
            drawn = await self.environment.group(self.prompt, policies, seed=seed)
        else:
            drawn = await gather_or_cancel(
                self.environment.rollout(self.prompt, generate, seed=seed + at) for at, generate in enumerate(policies)
            )
        return tuple(
            replace(rollout, stage=self.stage, index=start + at, server=policies[at].server)
            for at, rollout in enumerate(drawn)
        )


@dataclass(slots=True)
class _Turns:
    """The `Generate` of one rollout. Later turns go first, and to the server that has their beginning in its cache."""

    stream: SampleStream
    max_tokens: int
    urgency: float
    server: str = ""

    async def __call__(self, token_ids: ModelInput, seed: int, max_tokens: int | None = None) -> Completion:
        request = SampleRequest(token_ids=token_ids, seed=seed, max_tokens=max_tokens, server=self.server)
        completion = await self.stream.draw(request, urgency=self.urgency)
        self.server, self.urgency = completion.server, math.inf
        return completion


def sample_seed(*parts: object) -> int:
    """A 30-bit seed derived from the arguments, the same on every machine."""
    digest = hashlib.blake2b("\x1f".join(map(str, parts)).encode(), digest_size=8).digest()
    return int.from_bytes(digest, "big") >> 34
