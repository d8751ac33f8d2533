"""Finds the rows that share a rare phrase with one of a few questions, in a single pass over a data set.

A *phrase* is a run of 1, 3, 6, … tokens. Long ones matter for data from a template, in which every short one is common.
Each phrase of the questions gets a number, and the index lists the rows that have it, until these are too many.
"""

import itertools
from collections.abc import Sequence
from functools import cached_property
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

type Numbers = NDArray[np.int64]

_SIZES = (1, 3, 6, 12, 24, 48)
MOST_ROWS = 500
"""A phrase in more rows than this is common, and says nothing about any of them."""
_FACTOR = -0x61C8864680B583EB
_FILTER_MASK = 2**24 - 1


class Phrases(NamedTuple):
    """Phrases in texts. Each has its text's index, its first token, the token after its last, and a hash."""

    texts: Numbers
    starts: Numbers
    ends: Numbers
    hashes: Numbers


def phrases_in(texts: Sequence[Sequence[str]]) -> Phrases:
    """All phrases of these texts, which are given as tokens."""
    lengths = np.fromiter(map(len, texts), np.int64, len(texts))
    tokens = np.fromiter(map(hash, itertools.chain.from_iterable(texts)), np.int64)
    owners = np.repeat(np.arange(len(texts)), lengths)
    starts = np.arange(len(tokens)) - (lengths.cumsum() - lengths)[owners]
    num_left = lengths[owners] - starts
    found, hashes = [], tokens
    for size in _SIZES:
        # A phrase's hash follows from those of its thirds or halves. Where it runs past its text, it is not used.
        if size == 3:
            hashes = (tokens * _FACTOR + np.roll(tokens, -1)) * _FACTOR + np.roll(tokens, -2)
        elif size > 3:
            hashes = (hashes ^ (hashes >> 29)) * _FACTOR + np.roll(hashes, -size // 2)
        fits = np.flatnonzero(num_left >= size)
        found.append((owners[fits], starts[fits], starts[fits] + size, hashes[fits]))
    return Phrases(*map(np.concatenate, zip(*found, strict=True)))


class PhraseIndex:
    """The rows that have each phrase of the `questions`. Rows are counted from 0, in the order of `add`."""

    def __init__(self, questions: Sequence[Sequence[str]]) -> None:
        self._hashes = np.unique(phrases_in(questions).hashes)
        self._may_be_wanted = np.zeros(_FILTER_MASK + 1, bool)
        """By the last bits of a hash. This is many times faster than a search."""
        self._may_be_wanted[self._hashes & _FILTER_MASK] = True
        self._counts = np.zeros(len(self._hashes), np.int64)
        self._pairs = [np.empty(0, np.int64)]
        """A phrase's number in the upper half, and a row in the lower one."""
        self._num_rows = 0

    def add(self, rows: Sequence[Sequence[str]]) -> None:
        """Note the next rows. All of them come before the first call of `rows_with`."""
        phrases = phrases_in(rows)
        likely = np.flatnonzero(self._may_be_wanted[phrases.hashes & _FILTER_MASK])
        numbers = self._numbers(phrases.hashes[likely])
        is_wanted = (self._hashes[numbers] == phrases.hashes[likely]) & (self._counts[numbers] <= MOST_ROWS)
        pairs = np.unique(numbers[is_wanted] << 32 | (phrases.texts[likely][is_wanted] + self._num_rows))
        np.add.at(self._counts, pairs >> 32, 1)
        is_common = self._counts[pairs >> 32] > MOST_ROWS
        self._pairs.append(pairs[~is_common])
        self._num_rows += len(rows)

    def counts(self, hashes: Numbers) -> Numbers:
        """In how many rows each of these phrases is. Counting stops once it is common."""
        return self._counts[self._numbers(hashes)]

    def rows_with(self, hashes: Numbers) -> list[Numbers]:
        """The rows of each of these phrases. Empty for a common one."""
        numbers = self._numbers(hashes)
        firsts = np.searchsorted(self._sorted_pairs, numbers << 32)
        lasts = firsts + np.where(self._counts[numbers] > MOST_ROWS, 0, self._counts[numbers])
        return [self._sorted_pairs[first:last] & (2**32 - 1) for first, last in zip(firsts, lasts, strict=True)]

    def _numbers(self, hashes: Numbers) -> Numbers:
        return np.minimum(np.searchsorted(self._hashes, hashes), len(self._hashes) - 1)

    @cached_property
    def _sorted_pairs(self) -> Numbers:
        return np.sort(np.concatenate(self._pairs))
