"""Checks that servers and learner have the same model, by comparing their log-probabilities for the same tokens."""

import asyncio
from collections.abc import Sequence
from dataclasses import dataclass

from gvm_trainer.rollouts.client import RolloutClient
from gvm_trainer.rollouts.servers import ServerGoneError


@dataclass(frozen=True, kw_only=True, slots=True)
class ParityResult:
    """Differences |log π_server − log π_learner| over tokens, in nats."""

    max_abs: float
    """The largest one on any server."""
    mean_abs: float
    """The mean on the server at `worst_url`, where it is largest. A mean over all would hide one wrong server."""
    num_tokens: int
    """Compared tokens, over all servers."""
    worst_url: str


async def parity(
    client: RolloutClient, sequences: Sequence[Sequence[int]], learner_logprobs: Sequence[Sequence[float]]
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
    if not any(learner_logprobs):
        raise ValueError("sequences: no token to compare")
    differences: dict[str, list[float]] = {}
    while left := [url for url in await client.find_servers() if url not in differences]:
        compared = [_differences(client, url, sequences, learner_logprobs) for url in left]
        for url, found in zip(left, await asyncio.gather(*compared, return_exceptions=True), strict=True):
            if not isinstance(found, BaseException):
                differences[url] = found
            elif not isinstance(found, ServerGoneError):
                raise found
    means = {url: sum(own) / len(own) for url, own in differences.items()}
    worst_url = max(means, key=lambda url: means[url])
    return ParityResult(
        max_abs=max(map(max, differences.values())),
        mean_abs=means[worst_url],
        num_tokens=sum(map(len, differences.values())),
        worst_url=worst_url,
    )


async def _differences(
    client: RolloutClient, url: str, sequences: Sequence[Sequence[int]], learner_logprobs: Sequence[Sequence[float]]
) -> list[float]:
    own: list[float] = []
    for tokens, expected in zip(sequences, learner_logprobs, strict=True):
        found = await client.prompt_logprobs(tokens, url=url)
        own += [_difference(a, b) for a, b in zip(found, expected, strict=True)]
    return own


def _difference(a: float, b: float) -> float:
    difference = abs(a - b)
    return difference if difference == difference else float("inf")  # NaN is not equal to itself
