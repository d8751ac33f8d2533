"""Recognises what a question counts, in any language: "12 Nashörner" answers "Wie viele Nashörner sind es?"."""

import re
import unicodedata
from collections.abc import Iterator
from itertools import groupby, pairwise
from typing import Any, TypeAlias

from gvm_trainer.rewards.math import tex, units
from gvm_trainer.rewards.math.formulas import FUNCTIONS, WORD

Question: TypeAlias = str | list[dict[str, Any]]

_NUMBER = r"-?\d+(?:[,./]\d+)*"
_COUNT = re.compile(rf"({_NUMBER})(?: | ?\\text\{{ ?)([^\s{{}}]{{2,}}) ?\}}?")
_SENTENCE_END = re.compile(r"(?<=[.!?？؟。।\n])\s")


def without_counted_noun(answer: str, reference: str, question: Question) -> Iterator[str]:
    """The number of an answer, if the one word after it is in the sentence that asks, and the reference has no unit."""
    found = _COUNT.fullmatch(tex.normalise(answer)) if question else None
    if not found or not re.fullmatch(_NUMBER, tex.normalise(reference)):
        return
    number, noun = found.groups()
    is_word = not noun.isascii() or (re.fullmatch(WORD, noun) and not re.fullmatch(FUNCTIONS, noun))
    if is_word and not units.may_change_value(noun) and noun.casefold() in _asked_words(question):
        yield number


def _asked_words(question: Question) -> set[str]:
    """The words of the last sentence with a question mark, or else of the last one. Not the multiple in "3 Mio"."""
    if not isinstance(question, str):
        asked = [each.get("content") for each in question if isinstance(each, dict) and each.get("role") == "user"]
        question = asked[-1] if asked and isinstance(asked[-1], str) else ""
    sentences = _SENTENCE_END.split(unicodedata.normalize("NFC", question).strip())
    sentence = next((each for each in reversed(sentences) if re.search("[?？؟]", each)), sentences[-1])
    # Unlike \w, the categories L and M include the vowel signs of Indian scripts.
    parts = ["".join(run) for _, run in groupby(sentence.casefold(), lambda c: unicodedata.category(c)[0] in "LM")]
    return {*parts} - {word for before, word in pairwise(parts) if before.rstrip()[-1:].isdigit()}
