"""Divides an episode that is too long for a micro-batch.

An agent that rewrites its history has many parts, which together can be far longer than any one conversation. The parts
do not attend to each other, so they can go into different micro-batches, as pieces of their sample. That is exact for
whatever is a sum over tokens, such as most losses, their gradient and a sketch. The squared norm that the baseline is
fitted on lacks the products of different pieces, which are zero on average.

Example: parts of 5, 4, 3 and 7 tokens, and at most 10 in a micro-batch, become the pieces 5 + 4 and 3 + 7.
"""

from collections.abc import Sequence
from dataclasses import dataclass, fields, replace
from itertools import pairwise
from typing import Any, Self

import numpy as np

from gvm_tasks.datatypes.constraint import AllowedTokens
from gvm_tasks.datatypes.samples import Logprobs, SequenceScore, TokenSequence


@dataclass(frozen=True, slots=True)
class Pieces[S: TokenSequence]:
    """The pieces of some sequences, in their order. Most sequences are one piece."""

    sequences: list[S]
    firsts: list[int]
    """The position of each original sequence's first piece."""

    @classmethod
    def of(cls, sequences: Sequence[S], max_tokens: int | None) -> Self:
        """Pieces of at most `max_tokens`, unless one part is longer. With None, all sequences stay whole."""
        pieces: list[S] = []
        firsts = []
        for sequence in sequences:
            firsts.append(len(pieces))
            pieces += [sequence] if max_tokens is None else _divided(sequence, max_tokens)
        return cls(pieces, firsts)

    def summed(self, rows: Any) -> Any:
        """From a number or a row for each piece, the sums for each original sequence."""
        if len(self.sequences) == len(self.firsts):
            return rows
        sums = np.add.reduceat(rows, self.firsts)
        return sums if isinstance(rows, np.ndarray) else sums.tolist()

    def joined(self, logprobs: Sequence[Logprobs]) -> list[Logprobs]:
        """From the log-probabilities of each piece, those of each original sequence."""
        return [np.concatenate(of_sequence) for of_sequence in self._grouped(logprobs)]

    def joined_scores(self, scores: Sequence[SequenceScore]) -> list[SequenceScore]:
        """The same for scores. Only sequences that stayed whole can have a gradient norm."""
        return [_joined_score(of_sequence) for of_sequence in self._grouped(scores)]

    def _grouped[T](self, values: Sequence[T]) -> list[Sequence[T]]:
        return [values[start:end] for start, end in pairwise([*self.firsts, len(self.sequences)])]


def _joined_score(scores: Sequence[SequenceScore]) -> SequenceScore:
    if len(scores) == 1:
        return scores[0]
    logprobs = np.concatenate([score.logprobs for score in scores])
    return SequenceScore(logprobs, grad_norm=None, num_computed=sum(score.num_computed or 0 for score in scores))


def _divided[S: TokenSequence](sequence: S, max_tokens: int) -> list[S]:
    starts = sequence.starts if 0 in sequence.starts else (0, *sequence.starts)
    cuts, size = [0], 0
    for start, length in zip(starts, sequence.part_lengths, strict=True):
        if size and size + length > max_tokens:
            cuts.append(start)
            size = 0
        size += length
    if len(cuts) == 1:
        return [sequence]
    return [_between(sequence, start, end) for start, end in pairwise([*cuts, len(sequence.response_token_ids)])]


def _between[S: TokenSequence](sequence: S, start: int, end: int) -> S:
    """The parts between two positions of the response. Apart from the prompt, arrays have an entry for each token."""
    values = {field.name: getattr(sequence, field.name) for field in fields(sequence)}
    del values["prompt_token_ids"]
    by_token = {name: value for name, value in values.items() if isinstance(value, np.ndarray | AllowedTokens)}
    sliced: dict[str, Any] = {name: value[start:end] for name, value in by_token.items()}
    starts = tuple(position - start for position in sequence.starts if start <= position < end)
    return replace(sequence, **sliced, starts=starts)
