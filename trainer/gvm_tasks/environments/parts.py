"""The sequences of tokens that an episode is trained on.

A part holds what the policy read for a turn, and what it wrote. If it reads exactly these tokens again for a later
turn, followed by new ones, the part grows. Otherwise a new part begins. So each sampled token is trained on once,
behind the very tokens that it was drawn after.

Example, with the policy's tokens in brackets: it writes c after a b, e after a b c d, and y after a x.
    a b [c] d [e]    a x [y]
"""

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

import numpy as np

from gvm_tasks.datatypes.completion import Completion
from gvm_tasks.datatypes.constraint import AllowedTokens, join_allowed
from gvm_tasks.datatypes.samples import Logprobs, Mask, TokenIds


@dataclass(slots=True, eq=False)
class Part:
    """Tokens that only grew."""

    token_ids: tuple[int, ...] = ()
    turns: list[tuple[int, Completion]] = field(default_factory=list)
    """Each with the number of tokens that the policy read between the previous turn and this one."""

    def is_continued_by(self, read: tuple[int, ...]) -> bool:
        """Whether a prompt begins with all of this part."""
        return read[: len(self.token_ids)] == self.token_ids

    def add(self, read: tuple[int, ...], completion: Completion) -> None:
        """Add a turn, for which the policy read this part and possibly more."""
        self.turns.append((len(read) - len(self.token_ids), completion))
        self.token_ids = read + tuple(completion.token_ids.tolist())


class JoinedParts(NamedTuple):
    """The fields of a `Rollout` with these names."""

    token_ids: TokenIds
    logprobs: Logprobs
    loss_mask: Mask
    starts: tuple[int, ...]
    allowed: AllowedTokens | None


def join(parts: Sequence[Part], prompt: tuple[int, ...]) -> JoinedParts:
    """All parts one after the other. The row's prompt is left out if the first turn was drawn behind it."""
    token_ids = np.concatenate([np.empty(0, np.int32), *(np.array(part.token_ids, np.int32) for part in parts)])
    logprobs = np.zeros(len(token_ids), np.float32)
    loss_mask = np.zeros(len(token_ids), np.bool_)
    pieces: list[tuple[int, AllowedTokens | None]] = []
    starts, end = [], 0
    for part in parts:
        starts.append(end)
        for num_read, completion in part.turns:
            start = end + num_read
            end = start + len(completion.token_ids)
            logprobs[start:end] = completion.logprobs
            loss_mask[start:end] = True
            pieces += [(num_read, None), (end - start, completion.allowed)]

    has_prompt = bool(parts) and parts[0].token_ids[: len(prompt)] == prompt and not loss_mask[: len(prompt)].any()
    skipped = len(prompt) if has_prompt else 0
    allowed = join_allowed(pieces)
    return JoinedParts(
        token_ids=token_ids[skipped:],
        logprobs=logprobs[skipped:],
        loss_mask=loss_mask[skipped:],
        starts=tuple(start - skipped for start in starts if start >= skipped),
        allowed=None if allowed is None else allowed[skipped:],
    )
