"""Counts the tokens that vLLM prefills, by the rules of its prefix cache. Pure.

The count is that of one server whose cache is empty at first and evicts nothing. So it follows from the tokens, and not
from the number of servers or the timing of requests.
"""

from collections.abc import Sequence

import numpy as np

from gvm_tasks.datatypes.samples import Group, TokenIds, TokenSequence
from gvm_trainer.losses.prefixes import comparable_parts

_ONE_TOKEN = np.zeros(1, np.int32)
"""Stands for the response of a single turn, which no later request continues."""


def tokens_prefilled(groups: Sequence[Group], block_size: int) -> int:
    """The tokens of all requests that miss the cache. Each sample is a request, and so is each turn of an episode."""
    sequences, repeats = [], []
    for group in groups:
        prompt, episodes = group.prompt.token_ids, [r for r in group.rollouts if r.starts or not r.loss_mask.all()]
        sequences += [
            TokenSequence(
                prompt_token_ids=prompt, response_token_ids=r.token_ids, loss_mask=r.loss_mask, starts=r.starts
            )
            for r in episodes
        ]
        if num_single := len(group.rollouts) - len(episodes):
            sequences.append(TokenSequence(prompt_token_ids=prompt, response_token_ids=_ONE_TOKEN))
            repeats += [len(prompt)] * (num_single - 1)
    cache = _Cache(block_size)
    total = sum(cache.num_missed(length, num_known=length) for length in repeats)
    for sequence, parts in zip(sequences, comparable_parts(sequences), strict=True):
        ends = np.cumsum(sequence.part_lengths)
        is_generated = np.pad(sequence.is_scored, (ends[-1] - len(sequence.response_token_ids), 0))
        for tokens, mask in zip(parts, np.split(is_generated, ends[:-1]), strict=True):
            turns = np.flatnonzero(np.diff(mask, prepend=False, append=False)).reshape(-1, 2).tolist()
            total += cache.serve(tokens, turns)
    return total


class _Cache:
    """Whole blocks of tokens, each identified by all tokens up to its end. With a block size of 0 it keeps nothing."""

    def __init__(self, block_size: int) -> None:
        self._size = block_size
        self._blocks: set[int] = set()

    def serve(self, tokens: TokenIds, turns: Sequence[Sequence[int]]) -> int:
        """Tokens prefilled for a conversation whose turns have these starts and ends."""
        # The model never reads the last token that it generates.
        total, num_known = 0, self._add(tokens[: turns[-1][1] - 1]) if turns and self._size else 0
        for start, end in turns:
            total += self.num_missed(start, num_known=num_known)
            num_known = max(num_known, end - 1)
        return total

    def num_missed(self, length: int, *, num_known: int) -> int:
        """Tokens computed for a request. Its last token always is, because the cache has no logits."""
        return length - (min(num_known, length - 1) // self._size * self._size if self._size else 0)

    def _add(self, tokens: TokenIds) -> int:
        """Cache the tokens, and return how many were there already."""
        key, num_before, num_blocks = 0, len(self._blocks), len(tokens) // self._size
        for block in tokens[: num_blocks * self._size].reshape(-1, self._size):
            self._blocks.add(key := hash((key, block.tobytes())))
        return (num_blocks - len(self._blocks) + num_before) * self._size
