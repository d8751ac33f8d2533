"""How a rollout server is to sample, and how it can fail, whichever endpoint carries the request."""

from dataclasses import dataclass

import httpx2

from gvm_tasks.datatypes.completion import SampleRequest
from gvm_trainer.rollouts.servers import RolloutError

INITIAL_VERSION = "default"
"""vLLM's name for its initial weights."""
UNSYNCED = -1
"""Their policy version. Version 0 differs from them after `sft`, and if the run starts from an adapter."""


class UnusableAnswerError(RuntimeError):
    """The server answered, but not as expected. Another attempt may succeed."""


@dataclass(frozen=True, kw_only=True, slots=True)
class SamplingParams:
    """The distribution to sample from, and the longest response in tokens. Temperature 0 is greedy."""

    max_tokens: int
    temperature: float = 1.0
    top_p: float = 1.0
    top_k: int | None = None


@dataclass(frozen=True, kw_only=True, slots=True)
class Stop:
    """What ends a response, besides the model's own EOS. The token that completes it is the response's last."""

    token_ids: tuple[int, ...] = ()
    strings: tuple[str, ...] = ()


@dataclass(frozen=True, kw_only=True, slots=True)
class NotDrawn:
    """A sample that the server could not draw, or drew with unknown weights."""

    request: SampleRequest
    cause: str
    is_unversioned: bool = False
    """Whether the server does not know the policy version of its weights, because a weight sync was interrupted."""
    is_refused: bool = False
    """Whether its constraint is at fault, so that no other attempt would succeed."""


async def raise_for_status(url: str, response: httpx2.Response) -> None:
    """Raise RolloutError if every server would reject the request, and httpx2's error for other failures."""
    if not response.is_error:
        return
    await response.aread()
    if response.is_client_error and response.status_code != httpx2.codes.TOO_MANY_REQUESTS:
        raise RolloutError(
            f"rollout server {url} rejected a request ({response.status_code}): {response.text.strip()[:500]}"
        )
    response.raise_for_status()
