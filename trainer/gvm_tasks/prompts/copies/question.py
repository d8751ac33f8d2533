"""Decides which of the rows that resemble a held-out question are its copies.

A *core* is a part that a row shares with the question. The row is a copy if it has the question's answer, if the rest
of both may be instructions, and if the other rows with that core have this answer too.
"""

import functools
import itertools
from collections import defaultdict
from collections.abc import Iterator, Sequence

import numpy as np
from numpy.typing import NDArray

from gvm_tasks.prompts.copies.cuts import Cuts, Stretch, Wording
from gvm_tasks.prompts.copies.phrases import MOST_ROWS, Numbers, phrases_in
from gvm_tasks.prompts.copies.rows import IndexedRows, clauses_of
from gvm_tasks.prompts.problems import Problem

MOST_COPIES = 0.05
"""A text in a larger share of the rows is no single question, unless the file is small."""
FEW_COPIES = 5
"""So many copies are plausible in any file."""
MOST_FORMS = 40
"""So many are plausible if their instructions recur and their answers agree."""
_MOST_WITHOUT_ANSWERS = 10
_RARE_ANSWER = 0.05
"""Up to this share of the rows, the same answer is strong evidence."""
_IN_TEMPLATE = 0.2
"""A clause in a larger share of the rows belongs to their template."""
_RECURRING = 3
"""A text in so many other rows may be an instruction."""
_OWN_PHRASES = 6
"""A stretch with so many rare triples is no template with one slot."""
_UNLIKELY = 1e-4
"""Below this probability, it is no chance that rows have the same answer."""
_SHORT_INSTRUCTION = 8  # tokens
_MOST_MISSES = 10
"""Rows are compared from the most similar on, until so many in a row are no copies."""
_NUM_NEAREST = 5
_NUM_RAREST = 8
"""The rows that have so many of a core's rarest phrases are taken to have the core."""


class Question:
    """A held-out question, and the rows that resemble it."""

    def __init__(self, problem: Problem, rows: IndexedRows) -> None:
        self._rows, self._wording = rows, Wording(clauses_of(problem))
        self._tokens, self._bounds = self._wording.tokens, self._wording.bounds
        self._phrases = phrases_in([self._tokens])
        self._counts = rows.index.counts(self._phrases.hashes)
        self._rows_with = rows.index.rows_with(self._phrases.hashes)
        self._similar = _by_similarity(self._rows_with)
        self._agrees = rows.agree_with(problem.answer)
        self._chance = float(self._agrees.mean())
        """That another question has the same answer."""
        many = max(_IN_TEMPLATE * len(rows.numbers), FEW_COPIES)
        self._template = [each for each in itertools.pairwise(self._bounds) if self._count(each) > min(many, MOST_ROWS)]
        """The clauses that many rows have."""

    @property
    def nearest(self) -> list[int]:
        """The numbers of the most similar rows, whatever their answers."""
        return [self._rows.numbers[row] for row in self._similar[:_NUM_NEAREST]]

    def copies(self) -> Iterator[int]:
        """The numbers of the rows that have this question and its answer."""
        num_misses = 0
        for row in self._similar[self._agrees[self._similar]]:
            if self._is_copy(self._rows.wording(row)):
                num_misses = 0
                yield self._rows.numbers[row]
            elif (num_misses := num_misses + 1) == _MOST_MISSES:
                return

    def _is_copy(self, row: Wording) -> bool:
        return any(
            self._is_substantial(core) and self._stands_apart(core, row) and self._decides_answer(core)
            for core in self._cores(row)
        )

    def _cores(self, row: Wording) -> Iterator[list[Stretch]]:
        """The parts that a row shares with the question, and that may be the question without its instructions."""
        stretches = self._shared_stretches(row)
        whole = [inner for stretch in stretches if (inner := self._whole_clauses(stretch))]
        yield from ([each] for each in whole)
        if len(whole) == 2 and whole[0][1] <= whole[1][0]:  # an instruction may stand in the middle
            yield whole
        yield from ([each] for each in stretches if each not in whole)

    def _shared_stretches(self, row: Wording) -> list[Stretch]:
        """The longest parts of the question that a row has too: three tokens or more, or a whole clause."""
        places = defaultdict(list)
        for place, triple in enumerate(_triples(row.tokens)):
            places[triple].append(place)
        ends: dict[int, int] = {}
        starts: dict[int, int] = {}  # by the place in the row of the last triple that has matched
        for at, triple in enumerate(_triples(self._tokens)):
            starts = {place: starts.get(place - 1, at) for place in places.get(triple, ())}
            if starts:
                ends[min(starts.values())] = at + 3
        for start, clause in zip(self._bounds, self._wording.clauses, strict=False):
            is_inside_other = any(other <= start and start + len(clause) <= end for other, end in ends.items())
            if len(clause) < 3 and not is_inside_other and row.find(clause):
                ends[start] = start + len(clause)
        return sorted(ends.items())

    def _whole_clauses(self, stretch: Stretch) -> Stretch | None:
        inside = [bound for bound in self._bounds if stretch[0] <= bound <= stretch[1]]
        return (inside[0], inside[-1]) if len(inside) > 1 else None

    def _stands_apart(self, core: Sequence[Stretch], row: Wording) -> bool:
        """Whether the core is a whole question in both rows. Only one without a text of its own is shared by chance."""
        is_rare_triple = (self._phrases.ends - self._phrases.starts == 3) & (self._counts <= FEW_COPIES)
        if (is_rare_triple & self._inside(core)).sum() >= _OWN_PHRASES:
            return True
        cuts = Cuts(self._wording, row, self._rows.vocabulary, has_rare_answer=self._chance <= _RARE_ANSWER)
        return all(map(cuts.are_at_instructions, core)) and not self._rest_gives_answer(core)

    def _rest_gives_answer(self, core: Sequence[Stretch]) -> bool:
        """An instruction comes with any answer, but "The food was awful" comes with only one."""
        if self._chance <= _RARE_ANSWER:
            return False
        is_telling = (self._counts <= MOST_ROWS) & (self._chance**self._counts < _UNLIKELY)
        is_telling &= self._counts > min(map(self._count, core)) + FEW_COPIES  # not only in the question's copies
        telling = np.flatnonzero(is_telling & self._inside(self._rests(core)))
        return any(self._agrees[self._rows_with[at]].all() for at in telling)

    def _is_substantial(self, core: Sequence[Stretch]) -> bool:
        """Whether the rest of the question may be instructions: it recurs in other rows, or is not much longer."""
        template = [each for each in self._template if any(start <= each[0] < each[1] <= end for start, end in core)]
        is_convincing = self._chance <= _RARE_ANSWER and set(itertools.chain(*core)) <= set(self._bounds)
        by_own_text = (8 if is_convincing else 2) * (_length(core) - _length(template))
        # In a puzzle, each clause may be common although their sequence is not.
        by_all_text = min(_length(core) // 2, _SHORT_INSTRUCTION)
        return self._own_length(core) <= max(by_own_text, by_all_text)

    def _decides_answer(self, core: Sequence[Stretch]) -> bool:
        """Whether the rows that have this part of the question have its answer."""
        inside = np.flatnonzero(self._inside(core) & (self._counts <= MOST_ROWS))
        by_rarity = inside[np.argsort(self._counts[inside], kind="stable")]
        rarest = [self._rows_with[at] for at in by_rarity[:_NUM_RAREST]]
        if not rarest:
            return False
        agreeing = self._agrees[functools.reduce(np.intersect1d, rarest)]
        if len(agreeing) > FEW_COPIES and not self._may_have_copies(core, len(agreeing)):
            return False
        if self._chance > 0.5:  # without answers, or with mostly one, only rarity tells
            return len(agreeing) <= _MOST_WITHOUT_ANSWERS and bool(agreeing.all())
        return bool(agreeing.mean() >= (0.5 if self._chance <= _RARE_ANSWER else 0.75))

    def _may_have_copies(self, core: Sequence[Stretch], num_copies: int) -> bool:
        """A sentence that gives the answer away in many different questions is none of them.

        The instructions of so many copies would recur, or be short, as a problem's number is.
        """
        is_class = num_copies > max(MOST_COPIES * len(self._rows.numbers), MOST_FORMS)
        return not is_class and self._own_length(core) <= _SHORT_INSTRUCTION

    def _own_length(self, core: Sequence[Stretch]) -> int:
        """The number of tokens in those parts around the core that do not recur in other rows."""
        return _length([rest for rest in self._rests(core) if self._count(rest) < _RECURRING])

    def _rests(self, core: Sequence[Stretch]) -> list[Stretch]:
        """The parts of the question around the core."""
        edges = [0, *itertools.chain(*core), self._bounds[-1]]
        return [(start, end) for start, end in zip(edges[::2], edges[1::2], strict=True) if start < end]

    def _count(self, stretch: Stretch) -> int:
        """At most so many rows have this part of the question."""
        return int(self._counts[self._inside([stretch])].min())

    def _inside(self, stretches: Sequence[Stretch]) -> NDArray[np.bool]:
        """For each phrase, whether it lies within one of the stretches."""
        within = ((start <= self._phrases.starts) & (self._phrases.ends <= end) for start, end in stretches)
        return functools.reduce(np.logical_or, within, np.zeros(len(self._counts), bool))


def _length(stretches: Sequence[Stretch]) -> int:
    return sum(end - start for start, end in stretches)


def _triples(tokens: Sequence[str]) -> Iterator[tuple[str, str, str]]:
    return zip(tokens, tokens[1:], tokens[2:], strict=False)


def _by_similarity(lists: Sequence[Numbers]) -> Numbers:
    """The rows in these lists, beginning with those that are in the most short ones."""
    lengths = np.array([len(each) for each in lists], np.int64)
    rows, places = np.unique(np.concatenate([np.empty(0, np.int64), *lists]), return_inverse=True)
    similarity = np.bincount(places, weights=np.repeat(lengths, lengths) ** -2.0)
    return rows[np.argsort(-similarity, kind="stable")]
