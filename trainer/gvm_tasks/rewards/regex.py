"""The `regex` reward: a pattern, with the answer inserted, matches the response."""

import re
import unicodedata
from dataclasses import dataclass
from string import ascii_letters
from typing import Any

from gvm_tasks.rewards.built_in import BuiltInReward
from gvm_tasks.rewards.exact import expected_texts
from gvm_tasks.rewards.pattern import compiled, without_headings

PLACEHOLDER = "{answer}"


@dataclass(frozen=True)
class RegexReward(BuiltInReward):
    r"""Accepts if `pattern` is found anywhere in the reply.

    `{answer}` in the pattern stands for the prompt's answer, taken literally (escaped) and without outer whitespace.
    At either end of a longer pattern it is a whole number or word: "#### {answer}" does not find 42 in "#### 421".

    Example:
        RegexReward(r"= {answer}\b")("so 2+3 = 5.", "5") is 1.0

    Raises:
        ValueError: the pattern does not compile.
    """

    pattern: str

    def __post_init__(self) -> None:
        compiled(self.pattern.replace(PLACEHOLDER, "0"), self.pattern)

    def __call__(self, completion: str, answer: Any) -> float:
        """Score one completion. A pattern that only checks the format needs no answer."""
        return super().__call__(completion, answer if PLACEHOLDER in self.pattern else "unused")

    def accepts(self, text: str, reference: str) -> bool:
        """Whether the text gives this answer."""
        text = without_headings(unicodedata.normalize("NFC", text), for_pattern=self.pattern)
        return any(re.search(self._pattern_with_answer(answer), text) for answer in expected_texts(reference))

    def _pattern_with_answer(self, answer: str) -> str:
        if self.pattern == PLACEHOLDER:
            return re.escape(answer)
        before = _start_of(answer) if self.pattern.startswith(PLACEHOLDER) else ""
        after = _end_of(answer) if self.pattern.endswith(PLACEHOLDER) else ""
        return before + self.pattern.replace(PLACEHOLDER, re.escape(answer)) + after


def _start_of(answer: str) -> str:
    if answer[0].isdigit():
        return r"(?<!\d)(?<!\d[.,/])(?<!\W[-.])(?<!^[-.])"
    return "(?<![A-Za-z])" if answer[0] in ascii_letters else ""


def _end_of(answer: str) -> str:
    if re.search(r"\.\d+$", answer):
        return "(?!0*[1-9])"
    if answer[-1].isdigit():
        return r"(?![,/:e]?\d|\.0*[1-9])"
    return "(?![A-Za-z])" if answer[-1] in ascii_letters else ""
