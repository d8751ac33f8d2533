"""Packs micro-batches in which shared prefixes are computed once. The samples of a prompt stay together."""

import math
from collections import defaultdict
from collections.abc import Sequence
from typing import NamedTuple

import numpy as np

from gvm_tasks.datatypes.samples import TokenSequence
from gvm_trainer.engine.packing import Packing, balanced, sequence_work
from gvm_trainer.losses.prefixes import common_length, comparable_parts, shared_lengths

_LEAST_SAVING = 0.1
"""The share of the time that sharing must save, because its attention is a little slower."""
_COPY_SIZE = 1 / 8
"""The memory of a token that another sequence computes, relative to a computed one. Attention still needs a copy of its
keys and values, which are at most an eighth of a layer's activations."""


class _Bundle(NamedTuple):
    """Sequences that go into the same micro-batch."""

    indices: list[int]
    size: int
    """The sequences' memory, in tokens."""
    work: float


def pack_groups(
    sequences: Sequence[TokenSequence], separate: Packing, *, max_tokens: int, width: int
) -> Packing | None:
    """A packing that shares prefixes, with the guarantees of `micro_batches`. None if it would not be a tenth faster.

    A prompt's samples are only divided if they do not fit into a micro-batch, or if ranks would otherwise wait longer
    for each other than it takes to compute the prompt again.

    Args:
        separate: the sequences' packing without sharing.
        max_tokens: the limit of a micro-batch. No batch computes more tokens or scores more, unless it is one sequence.
        width: the model's hidden size.
    """
    if not sequences:
        return None
    sizes, num_ranks = _Sizes(sequences, width), len(separate)
    by_prompt: defaultdict[bytes, list[int]] = defaultdict(list)
    for index, parts in enumerate(sizes.parts):
        by_prompt[parts[0][: sizes.first_scored[index]].tobytes()].append(index)
    groups = [sizes.bundle(indices) for indices in by_prompt.values()]
    work = [sum(sequence_work(len(part), width) for part in parts) for parts in sizes.parts]
    best, least_time = None, (1 - _LEAST_SAVING) * _time([[[work[i] for i in b] for b in rank] for rank in separate])
    room = max(max_tokens - sizes.common_size, 1)
    share = min(room, sum(group.size for group in groups) / num_ranks)
    for divisor in (1, 2, 4) if num_ranks > 1 else (1,):
        bundles = [
            piece for group in groups for piece in sizes.divide(group, math.ceil(divisor * group.size / share), room)
        ]
        ranks = balanced([b.size for b in bundles], [b.work for b in bundles], room, num_ranks)
        time = _time([[[sizes.common_work, *(bundles[i].work for i in batch)] for batch in rank] for rank in ranks])
        if time < least_time:
            best = [[[i for at in batch for i in bundles[at].indices] for batch in rank] for rank in ranks]
            least_time = (1 - _LEAST_SAVING / 2) * time  # smaller bundles must be clearly better
    return best


class _Sizes:
    """Measures sets of sequences, apart from the prefix that is common to all, which each micro-batch has once."""

    def __init__(self, sequences: Sequence[TokenSequence], width: int) -> None:
        self.parts, self._width = comparable_parts(sequences), width
        self._num_unscored, self.first_scored = [], []
        for sequence, parts in zip(sequences, self.parts, strict=True):
            length, scored = sum(map(len, parts)), np.flatnonzero(sequence.is_scored)
            self._num_unscored.append(length - len(scored))
            start = length - len(sequence.response_token_ids) + int(scored[0]) if len(scored) else length
            self.first_scored.append(min(start, len(parts[0])))
        # The first and the last in sorted order have the least in common. Each part keeps a token to predict from.
        flat = [part for parts in self.parts for part in parts]
        first, last = (extreme(flat, key=lambda part: part.tobytes()) for extreme in (min, max))
        self._common = max(min(common_length(first, last), min(self.first_scored), min(map(len, flat)) - 1), 0)
        self.common_size = int((1 - _COPY_SIZE) * self._common)
        self.common_work = sequence_work(self._common, width)

    def bundle(self, indices: list[int]) -> _Bundle:
        """Bundle these sequences. Scored tokens always count in full, because each of them goes through the head."""
        owners, parts = zip(*((index, part) for index in indices for part in self.parts[index]), strict=True)
        unscored = {index: self._num_unscored[index] for index in indices}
        size, work = float(-self.common_size), -self.common_work
        for at, num_shared in shared_lengths(parts):
            num_saved = min(num_shared, unscored[owners[at]])
            unscored[owners[at]] -= num_saved
            size += len(parts[at]) - (1 - _COPY_SIZE) * num_saved
            work += sequence_work(len(parts[at]), self._width) - sequence_work(num_saved, self._width)
        return _Bundle(indices, math.ceil(size), work)

    def divide(self, bundle: _Bundle, count: int, room: int) -> list[_Bundle]:
        """A prompt's samples in at least `count` similar pieces, each within `room` unless it is a single sequence."""
        if len(bundle.indices) == 1 or (count == 1 and bundle.size <= room):
            return [bundle]
        prompt_size = max(int((1 - _COPY_SIZE) * self.first_scored[bundle.indices[0]]) - self.common_size, 0)
        sizes = [self.bundle([index]).size - prompt_size for index in bundle.indices]
        (pieces,) = balanced(sizes, sizes, max(room - prompt_size, 1), 1, at_least=min(count, len(sizes)))
        return [self.bundle([bundle.indices[at] for at in piece]) for piece in pieces if piece]


def _time(work: Sequence[Sequence[Sequence[float]]]) -> float:
    """The time for items whose work is given by rank and micro-batch. Ranks wait for each other after each batch."""
    return sum(max(map(sum, batches)) for batches in zip(*work, strict=True))
