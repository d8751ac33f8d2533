"""The tokens that the parity check compares: an iteration's rollouts, or short probes that are drawn for it."""

import asyncio
from collections.abc import Sequence
from dataclasses import dataclass, replace
from itertools import islice

from gvm_tasks.datatypes.completion import SampleRequest
from gvm_tasks.datatypes.samples import Group, Logprobs, TokenSequence, TrainingKey
from gvm_tasks.images.placement import ModelInput, placed_in
from gvm_tasks.prompts.prompt_set import PromptSet
from gvm_trainer.rollouts.client import RolloutClient
from gvm_trainer.rollouts.servers import ServerGoneError
from gvm_trainer.weight_sync.control import wait_for_all

PROBE_TOKENS = 8
"""Most tokens in a probe. All but the first come from the kernels and CUDA graphs for decoding."""


@dataclass(frozen=True, kw_only=True, slots=True, eq=False)
class Sampled(TokenSequence):
    """Tokens that a server has drawn, with its log-probabilities."""

    server: str
    logprobs: Logprobs

    @property
    def origin(self) -> tuple[str, bool]:
        """The server, and whether it has read images. A fault may be limited to one origin."""
        return self.server, bool(placed_in(self.prompt_token_ids))

    @property
    def num_tokens(self) -> int:
        """The number of sampled tokens."""
        return int(self.is_scored.sum())


def sampled_in(groups: Sequence[Group]) -> dict[TrainingKey, Sampled]:
    """The groups' rollouts, by their keys."""
    return {
        rollout.key: Sampled(
            prompt_token_ids=group.prompt.token_ids,
            response_token_ids=rollout.token_ids,
            loss_mask=rollout.loss_mask,
            starts=rollout.starts,
            allowed=rollout.allowed,
            server=rollout.server,
            logprobs=rollout.logprobs,
        )
        for group in groups
        for rollout in group.rollouts
        if rollout.num_trained and not rollout.has_failed_episode
    }


def probe_contexts(groups: Sequence[Group], training: PromptSet, num: int) -> list[ModelInput]:
    """Up to `num` contexts, and as many more with images, from the sampled groups and then from the training set.

    Every other one includes most of a response, because some faults only show at late positions.
    """
    contexts: list[ModelInput] = []
    for number, group in enumerate(islice((group for group in groups if group.rollouts), num)):
        prompt, rollout = group.prompt, group.rollouts[0]
        continues = number % 2 == 0 and not prompt.images and not rollout.starts
        contexts.append(
            (*prompt.token_ids, *rollout.token_ids[:-PROBE_TOKENS].tolist()) if continues else prompt.token_ids
        )
    first = range(min(num - len(contexts), len(training.prompts)))
    indices = dict.fromkeys([*first, *islice(training.with_images.values(), num)])
    return [*contexts, *(training.prompts[at].token_ids for at in indices)]


async def draw_probes(client: RolloutClient, url: str, contexts: Sequence[ModelInput]) -> list[Sampled]:
    """A few tokens after each context, drawn as for training. Empty if the server has disappeared."""
    params = replace(client.training, max_tokens=min(PROBE_TOKENS, client.training.max_tokens))
    requests = [SampleRequest(token_ids=context, seed=seed) for seed, context in enumerate(contexts)]
    try:
        async with client.stream(params, url=url) as stream:
            completions = await asyncio.gather(*(stream.draw(request, is_urgent=True) for request in requests))
    except ServerGoneError:
        return []
    return [
        Sampled(prompt_token_ids=c.request.token_ids, response_token_ids=c.token_ids, server=url, logprobs=c.logprobs)
        for c in completions
    ]


async def probe_every_server(client: RolloutClient, contexts: Sequence[ModelInput]) -> list[Sampled]:
    """`draw_probes` on all servers, including those that appear meanwhile.

    Raises:
        RolloutError: there are no servers, or one does not answer, for as long as the client waits.
    """
    probes: list[Sampled] = []
    while left := sorted(set(await client.dispatcher.find_servers()) - {probe.server for probe in probes}):
        for drawn in await wait_for_all(draw_probes(client, url, contexts) for url in left):
            probes += drawn
    return probes
