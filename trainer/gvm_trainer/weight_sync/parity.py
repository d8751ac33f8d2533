"""Checks that servers and learner have the same model, by comparing their log-probabilities for the same tokens."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, replace
from itertools import islice
from typing import TypeVar

import numpy as np

from gvm_api.spec import JobSpec
from gvm_trainer.images.placement import ModelInput, placed_in
from gvm_trainer.losses.prefixes import common_length
from gvm_trainer.prompt import Prompt
from gvm_trainer.prompts.prompt_set import PromptSet
from gvm_trainer.rollouts.client import RolloutClient
from gvm_trainer.rollouts.messages import Completion, SampleRequest
from gvm_trainer.rollouts.servers import ServerGoneError
from gvm_trainer.samples import Group, Logprobs, TokenSequence

T = TypeVar("T")
Score = Callable[[Sequence[TokenSequence]], Awaitable[list[Logprobs]]]
"""The learner's log-probabilities of responses, at the temperature of training."""

PROBE_TOKENS = 1024
"""Most tokens that a server is asked to score at a time. Some of vLLM's model runners compute all their logits at once,
in memory that nothing has reserved."""


@dataclass(frozen=True, kw_only=True, slots=True)
class ParityResult:
    """Differences |log π_server − log π_learner| over tokens, in nats."""

    max_abs: float
    """The largest difference on any server."""
    mean_abs: float
    """The mean on the server at `worst_url`, where it is largest. A mean over all would hide one wrong server."""
    num_tokens: int
    """Compared tokens, over all servers."""
    worst_url: str


def probes(spec: JobSpec, groups: Sequence[Group], prompts: Sequence[Prompt]) -> list[tuple[int, ...]]:
    """Token sequences to compare: prompts of the groups with their first rollout, or else the first `prompts`."""
    num = spec.weight_sync.parity_samples
    # A server draws one more token after the sequence it scores, so leave room for it.
    longest = min(spec.dataset.max_prompt_tokens + spec.rollout.max_response_tokens - 1, PROBE_TOKENS)
    if sampled := [group for group in groups if group.rollouts][:num]:
        return [(*_text(g.prompt), *g.rollouts[0].token_ids[:longest].tolist())[:longest] for g in sampled]
    alone = [_text(prompt)[:longest] for prompt in prompts[:num]]
    return [ids if len(ids) > 1 else ids * 2 for ids in alone]  # log-probabilities begin at the second token


def _text(prompt: Prompt) -> tuple[int, ...]:
    """A prompt's tokens without the placeholders of its images, which no model has learned to predict."""
    tokens = tuple(prompt.token_ids)
    for _, start, end in reversed(placed_in(prompt.token_ids)):
        tokens = tokens[:start] + tokens[end:]
    return tokens


def image_probes(spec: JobSpec, groups: Sequence[Group], training: PromptSet) -> list[ModelInput]:
    """Prompts with images: those of the groups that have been sampled, or else the first of the training set."""
    sampled = [group.prompt for group in groups if group.rollouts and group.prompt.images]
    prompts = sampled or (training.prompts[at] for at in training.with_images.values())
    return [prompt.token_ids for prompt in islice(prompts, spec.weight_sync.parity_samples)]


async def score_probes(sequences: Sequence[Sequence[int]], score: Score) -> list[Logprobs]:
    """The learner's log-probabilities of all tokens but the first. It scores a common beginning only once."""
    tokens = [np.array(sequence, np.int32) for sequence in sequences]
    starts = [1, *(min(max(common_length(tokens[0], ids), 1), len(ids) - 1) for ids in tokens[1:])]
    scores = await score(
        [
            TokenSequence(prompt_token_ids=tuple(ids[:start].tolist()), response_token_ids=ids[start:])
            for ids, start in zip(tokens, starts, strict=False)
        ]
    )
    return [np.concatenate([scores[0][: start - 1], rest]) for start, rest in zip(starts, scores, strict=False)]


async def parity(
    client: RolloutClient, sequences: Sequence[Sequence[int]], learner_logprobs: Sequence[Logprobs]
) -> ParityResult:
    """Score `sequences` on every server and compare. Servers that disappear are ignored, and new ones are included.

    Args:
        client: client of the servers.
        sequences: token IDs of prompt and response together, at least two each.
        learner_logprobs: for each sequence log π(token t | tokens before t) for t = 1 … len − 1, in nats.

    Returns:
        The differences. NaN counts as infinite.

    Raises:
        ValueError: there is nothing to compare, or lengths do not match.
        RolloutError: there are no servers, or one does not answer, for as long as the client waits.
    """
    for tokens, logprobs in zip(sequences, learner_logprobs, strict=True):
        if len(tokens) != len(logprobs) + 1:
            raise ValueError(f"learner_logprobs: {len(logprobs)} for {len(tokens)} tokens; one less is needed")
    if not any(map(len, learner_logprobs)):
        raise ValueError("sequences: no token to compare")
    return _result(await _on_every_server(client, lambda url: _differences(client, url, sequences, learner_logprobs)))


async def decoding_parity(
    client: RolloutClient, prompts: Sequence[ModelInput], score: Score, *, num_tokens: int
) -> ParityResult:
    """Let every server draw `num_tokens` after each prompt, as for training, and compare their log-probabilities.

    Scoring given tokens only runs prefill at temperature 1, whereas samples come from other kernels and CUDA graphs.
    """
    requests = [SampleRequest(token_ids=p, seed=at) for at, p in enumerate(prompts)]
    params = replace(client.training, max_tokens=min(num_tokens, client.training.max_tokens))

    async def draw(url: str) -> list[Completion]:
        async with client.stream(params, url=url) as stream:
            return await asyncio.gather(*map(stream.draw, requests))

    drawn = await _on_every_server(client, draw)
    samples = [(url, completion) for url, completions in drawn.items() for completion in completions]
    expected = await score(
        [TokenSequence(prompt_token_ids=c.request.token_ids, response_token_ids=c.token_ids) for _, c in samples]
    )
    differences: dict[str, list[float]] = {url: [] for url in drawn}
    for (url, completion), logprobs in zip(samples, expected, strict=True):
        differences[url] += map(_difference, completion.logprobs.tolist(), logprobs.tolist())
    return _result(differences)


async def _on_every_server(client: RolloutClient, ask: Callable[[str], Awaitable[T]]) -> dict[str, T]:
    answers: dict[str, T] = {}
    while left := [url for url in await client.find_servers() if url not in answers]:
        for url, outcome in zip(left, await asyncio.gather(*map(ask, left), return_exceptions=True), strict=True):
            if not isinstance(outcome, BaseException):
                answers[url] = outcome
            elif not isinstance(outcome, ServerGoneError):
                raise outcome
    return answers


def _result(differences: dict[str, list[float]]) -> ParityResult:
    means = {url: sum(per_token) / len(per_token) for url, per_token in differences.items()}
    worst_url = max(means, key=lambda url: means[url])
    return ParityResult(
        max_abs=max(map(max, differences.values())),
        mean_abs=means[worst_url],
        num_tokens=sum(map(len, differences.values())),
        worst_url=worst_url,
    )


async def _differences(
    client: RolloutClient, url: str, sequences: Sequence[Sequence[int]], learner_logprobs: Sequence[Logprobs]
) -> list[float]:
    served: list[Logprobs] = []
    at_a_time = max(PROBE_TOKENS // max(map(len, sequences)), 1)
    for start in range(0, len(sequences), at_a_time):
        calls = (client.prompt_logprobs(tokens, url=url) for tokens in sequences[start : start + at_a_time])
        for result in await asyncio.gather(*calls, return_exceptions=True):  # so that no call outlives a failure
            if isinstance(result, BaseException):
                raise result
            served.append(result)
    pairs = zip(np.concatenate(served).tolist(), np.concatenate(learner_logprobs).tolist(), strict=True)
    return [_difference(a, b) for a, b in pairs]


def _difference(a: float, b: float) -> float:
    difference = abs(a - b)
    return difference if difference == difference else float("inf")  # NaN is not equal to itself
