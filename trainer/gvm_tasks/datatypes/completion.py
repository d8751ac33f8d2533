"""A request for one response, and the tokens that a server drew for it."""

from dataclasses import dataclass, replace
from typing import Self

from gvm_tasks.datatypes.constraint import AllowedTokens, Constraint
from gvm_tasks.datatypes.samples import FinishReason, Logprobs, TokenIds
from gvm_tasks.images.placement import ModelInput


@dataclass(frozen=True, kw_only=True, slots=True)
class SampleRequest:
    """One sample to draw after the given tokens. The same seed draws the same sample from the same weights."""

    token_ids: ModelInput
    seed: int
    max_tokens: int | None = None
    """Longest response of this sample, if it is to be shorter than that of the others."""
    constraint: Constraint | None = None
    server: str = ""
    """URL of a server that has the beginning of the tokens in its cache. It is preferred to others."""


@dataclass(frozen=True, kw_only=True, slots=True, eq=False)
class Completion:
    """The T tokens that a server drew for a request, including the one that ended them."""

    request: SampleRequest
    token_ids: TokenIds
    logprobs: Logprobs
    finish_reason: FinishReason
    policy_version: int
    """Of the weights that drew its first token."""
    switches: tuple[tuple[int, int], ...] = ()
    """For each later version: how many tokens came before it, and the version."""
    server: str = ""
    """URL of the server that drew it."""
    allowed: AllowedTokens | None = None
    """What the request's constraint allowed. `logprobs` are renormalised over that. None if there was no grammar."""

    def stopped_after(self, num_tokens: int) -> Self:
        """The completion as if the server had met a stop text with this many tokens."""
        return replace(
            self,
            token_ids=self.token_ids[:num_tokens],
            logprobs=self.logprobs[:num_tokens],
            allowed=None if self.allowed is None else self.allowed[:num_tokens],
            finish_reason="stop",
        )

    @property
    def versions(self) -> list[int]:
        """All that drew it, in their order."""
        return [self.policy_version, *(version for _, version in self.switches)]

    @property
    def num_reread(self) -> int:
        """See `Rollout.num_reread`. The prompt counts in full, even if the samples of a group share it."""
        return sum(len(self.request.token_ids) + start for start, _ in self.switches)

    @property
    def later_versions(self) -> int:
        """See `Rollout.later_versions`."""
        steps = zip(self.switches, self.versions, strict=False)
        return sum((version - before) * (len(self.token_ids) - start) for (start, version), before in steps)
