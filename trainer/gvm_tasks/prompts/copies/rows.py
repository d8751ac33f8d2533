"""What the search for copies keeps of each training row: its rare phrases, and its answer as a number."""

import itertools
import math
import random
import re
from array import array
from collections.abc import Sequence
from functools import cached_property

import numpy as np
from numpy.typing import NDArray

from gvm_tasks.prompts.copies.cuts import Vocabulary, Wording
from gvm_tasks.prompts.copies.phrases import PhraseIndex
from gvm_tasks.prompts.held_out import UNSPACED, asked_texts, normalised
from gvm_tasks.prompts.problems import Problem, Problems

_TOKEN = re.compile(rf"[a-z]+|\d+(?:[.,]\d+)*|[-+*/^=<>]|[{UNSPACED}]|[^\W\d_{UNSPACED}]+")
_CLAUSE_END = re.compile(
    r"""
    (?<=[.?!:;)\]])\s | (?<=\w\w>) | (?=</) | [\n。"] | (?<=[?!:,])(?=[^\x00-\x7f]) | \s(?=[(\[])
    | (?<=[\d$=])\ (?=[A-Z])
    | (?<=,)\s(?!(?:\w+\ )?-?\w+(?:[,.?!]|$|\ and\ |\ or\ ))  # a comma, but not before an item of a list
    """,
    re.VERBOSE | re.MULTILINE,
)
_LAST_NUMBER = re.compile(r"(?<![a-zA-Z\d])(-?\d{1,30})(?:\.(\d{1,30})|(?:/|\}\{)([1-9]\d{0,30}))?\D*$")
_EDGE_CHARACTERS = 2000
"""The number of characters that are compared at each end of a long prompt."""
_NUM_SAMPLED = 500


class IndexedRows:
    """The phrases and the answers of the training rows, which are counted from 0."""

    def __init__(self, training: Problems, held_out: Sequence[Problem]) -> None:
        self._training = training
        self.index = PhraseIndex([list(itertools.chain(*clauses_of(problem))) for problem in held_out])
        self.numbers = array("q")
        self._values, self._margins = array("d"), array("d")

    def add(self, problems: Sequence[Problem]) -> None:
        """Note the next rows."""
        self.index.add([_tokens(_text(problem)) for problem in problems])
        for problem in problems:
            value, margin = _value_and_margin(str(problem.answer))
            self.numbers.append(problem.number)
            self._values.append(value)
            self._margins.append(margin)

    def agree_with(self, answer: object) -> NDArray[np.bool]:
        """For each row, whether its answer is this one, or either is the other after rounding."""
        value, margin = _value_and_margin(str(answer))
        distances: NDArray[np.float64] = np.abs(np.asarray(self._values) - value)
        margins: NDArray[np.float64] = np.maximum(np.asarray(self._margins), margin)
        return distances <= margins

    def wording(self, row: int) -> Wording:
        """A row's words, numbers and operators, in lower case."""
        problem = self._training.at(self.numbers[row])
        assert problem is not None
        return Wording(clauses_of(problem))

    @cached_property
    def vocabulary(self) -> Vocabulary:
        """That of a sample of the rows, all of which have been added."""
        sample = random.Random(0).sample(range(len(self.numbers)), min(len(self.numbers), _NUM_SAMPLED))
        return Vocabulary.of([self.wording(row).tokens for row in sorted(sample)])


def _text(problem: Problem) -> str:
    text = "\n".join(asked_texts(problem))
    if len(text) > 2 * _EDGE_CHARACTERS:
        text = f"{text[:_EDGE_CHARACTERS]}\n{text[-_EDGE_CHARACTERS:]}"
    return normalised(text)


def _tokens(text: str) -> list[str]:
    return _TOKEN.findall(text.casefold())


def clauses_of(problem: Problem) -> list[list[str]]:
    """The tokens of a problem, divided wherever an instruction may begin or end."""
    return list(filter(None, map(_tokens, _CLAUSE_END.split(_text(problem)))))


def _value_and_margin(answer: str) -> tuple[float, float]:
    """An answer's last number, and by how much it may have been rounded. Without one, a hash of its last word."""
    if (number := _LAST_NUMBER.search(answer[-100:].replace(",", ""))) is None:
        last_word = "".join(re.findall(r"\w+", answer[-100:].casefold())[-1:])
        return math.ldexp(hash(last_word), 20), 0.0
    whole, decimals, denominator = number.groups()
    if denominator:
        return int(whole) / int(denominator), 0.0
    return float(f"{whole}.{decimals or 0}"), 0.5 * 10.0 ** -len(decimals or "")
