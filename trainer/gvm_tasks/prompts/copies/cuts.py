"""Tells whether two rows part where an instruction begins, or in the middle of their questions.

Rows from a template with a small vocabulary share long stretches by chance, and often their answer too. But next to
such a stretch is more of the question: the rest of a sentence, a list's next item, or a sentence like the earlier ones.
An instruction has words of its own. It is a whole clause, or else its words keep their place throughout the file.
"""

import itertools
from collections import Counter, defaultdict
from collections.abc import Iterable, Sequence
from typing import NamedTuple

type Stretch = tuple[int, int]
"""The first token of a part of a text, and the token after its last."""

_FEWEST_USES = 3
_IN_PLACE = 0.85
"""A word keeps its place if this share of its uses are equally far from the start, or from the end."""
_REPEATED = 0.1
"""A word is repeated if this share of the rows have it twice or more."""


class Neighbour(NamedTuple):
    """The tokens next to a stretch, as far as the end of their clause."""

    tokens: Sequence[str]
    is_whole_clause: bool
    is_first: bool
    is_last: bool
    is_item: bool
    """Whether it is one of three clauses in a row that each have a single word, or each a single number."""


class Wording:
    """A row's tokens, and the places between them where a clause ends."""

    def __init__(self, clauses: Sequence[Sequence[str]]) -> None:
        self.clauses = clauses
        self.tokens = list(itertools.chain(*clauses))
        self.bounds = list(itertools.accumulate(map(len, clauses), initial=0))
        self._spelled = _spelled(self.tokens)

    def find(self, tokens: Sequence[str]) -> Stretch | None:
        """The first place of these tokens."""
        offset = self._spelled.find(_spelled(tokens))
        if offset < 0:
            return None
        start = self._spelled.count(" ", 0, offset)
        return start, start + len(tokens)

    def neighbours(self, stretch: Stretch) -> tuple[Neighbour, Neighbour]:
        """What stands before and after a stretch. At an edge of the row, that has no tokens."""
        start, end = stretch
        earlier = max((bound for bound in self.bounds if bound < start), default=start)
        later = min((bound for bound in self.bounds if bound > end), default=end)
        return self._neighbour(earlier, start), self._neighbour(end, later)

    def _neighbour(self, start: int, end: int) -> Neighbour:
        is_whole_clause = start in self.bounds and end in self.bounds
        is_item = is_whole_clause and end == start + 1 and self._is_item(self.bounds.index(start))
        return Neighbour(self.tokens[start:end], is_whole_clause, start == 0, end == len(self.tokens), is_item)

    def _is_item(self, at: int) -> bool:
        kinds = "".join(map(_kind_of_item, self.clauses[max(at - 2, 0) : at + 3]))
        return "www" in kinds or "000" in kinds


class Vocabulary(NamedTuple):
    """How a file uses its words."""

    in_place: frozenset[str]
    """The words that recur in one place, as in an instruction. A word in a template's slots has several places."""
    repeated: frozenset[str]
    """The words that recur within a row, as in a series of steps."""

    @classmethod
    def of(cls, rows: Sequence[Sequence[str]]) -> Vocabulary:
        """The vocabulary of some rows, which are given as tokens."""
        repeats = Counter(word for tokens in rows for word, count in Counter(tokens).items() if count > 1)
        fewest = max(_FEWEST_USES, _REPEATED * len(rows))
        repeated = frozenset(word for word, count in repeats.items() if word.isalpha() and count >= fewest)
        return cls(_words_in_place(rows), repeated)

    def differ_in_series(self, first: Wording, second: Wording) -> bool:
        """Whether two rows differ, but only in the words of a series: by a step, by another "not", or in order."""
        ours, theirs = Counter(first.tokens), Counter(second.tokens)
        words = _without_numbers((ours - theirs) + (theirs - ours))
        if not words:
            pairs = itertools.zip_longest(first.clauses, second.clauses, fillvalue=())
            words = _without_numbers(token for one, other in pairs if one != other for token in (*one, *other))
        return bool(words) and words <= self.repeated


def _words_in_place(rows: Sequence[Sequence[str]]) -> frozenset[str]:
    from_start, from_end = defaultdict[str, Counter[int]](Counter), defaultdict[str, Counter[int]](Counter)
    for tokens in rows:
        for at, token in enumerate(tokens):
            from_start[token][at] += 1
            from_end[token][len(tokens) - at] += 1
    return frozenset(
        word
        for word, places in itertools.chain(from_start.items(), from_end.items())
        if word.isalpha() and max(places.values()) >= max(_FEWEST_USES, _IN_PLACE * places.total())
    )


class Cuts(NamedTuple):
    """The places where a held-out question and a row stop being the same."""

    question: Wording
    row: Wording
    vocabulary: Vocabulary
    has_rare_answer: bool

    def are_at_instructions(self, stretch: Stretch) -> bool:
        """Whether both have only instructions next to this stretch of the question, which the row has too."""
        shared = self.question.tokens[slice(*stretch)]
        in_row = self.row.find(shared)
        assert in_row is not None
        ours = [(neighbour, self.row) for neighbour in self.question.neighbours(stretch)]
        theirs = [(neighbour, self.question) for neighbour in self.row.neighbours(in_row)]
        return all(self._is_instruction(neighbour, other, shared) for neighbour, other in ours + theirs)

    def _is_instruction(self, neighbour: Neighbour, other: Wording, shared: Sequence[str]) -> bool:
        """Whether a neighbour of the shared text is nothing but an instruction. `other` is the row without it."""
        own_words = set(neighbour.tokens) - set(other.tokens)
        has_word_in_place = not own_words.isdisjoint(self.vocabulary.in_place)
        if not neighbour.is_whole_clause:
            return has_word_in_place and self._may_lack_punctuation(neighbour)
        if not neighbour.tokens or has_word_in_place or _is_in_frame(neighbour, other):
            return True
        return _is_unlike(neighbour, [*shared, *self.vocabulary.repeated])

    def _may_lack_punctuation(self, neighbour: Neighbour) -> bool:
        """With few answers, rows agree by chance, so it takes a phrase that opens or ends the row."""
        is_phrase = len(neighbour.tokens) > 1 and all(map(str.isalpha, neighbour.tokens))
        return self.has_rare_answer or (is_phrase and (neighbour.is_first or neighbour.is_last))


def _is_in_frame(clause: Neighbour, other: Wording) -> bool:
    """Whether the other row opens or ends with this clause too."""
    opens_both = clause.is_first and clause.tokens == other.clauses[0]
    ends_both = clause.is_last and clause.tokens == other.clauses[-1]
    return opens_both or ends_both


def _is_unlike(clause: Neighbour, question_words: Sequence[str]) -> bool:
    """Whether a clause is neither an item of a list, nor mostly made of the question's words."""
    if len(clause.tokens) == 1:
        return not clause.is_item  # a heading, the problem's number, or the "A:" before a response
    known = set(map(_kind, question_words))
    used = set(map(_kind, clause.tokens))
    return 2 * len(used & known) <= len(used)


def _without_numbers(tokens: Iterable[str]) -> set[str]:
    return {token for token in tokens if not token[0].isdigit()}


def _kind(token: str) -> str:
    """All numbers are alike."""
    return "0" if token[0].isdigit() else token


def _kind_of_item(clause: Sequence[str]) -> str:
    """The letter w for a single word, 0 for a single number, and a dash for any other clause."""
    if len(clause) > 1:
        return "-"
    (token,) = clause
    if token[0].isdigit():
        return "0"
    return "w" if len(token) > 1 else "-"


def _spelled(tokens: Sequence[str]) -> str:
    return f" {' '.join(tokens)} "
