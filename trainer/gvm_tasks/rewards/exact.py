"""The `exact` reward: the final answer equals the expected one as text, so "1/2" and "0.5" differ."""

import re
import unicodedata
from collections.abc import Collection
from dataclasses import dataclass
from functools import partial
from typing import Any

from gvm_api.spec.reward import Difference
from gvm_tasks.rewards.built_in import BuiltInReward, as_one_list
from gvm_tasks.rewards.choices import right_choice
from gvm_tasks.rewards.math import MathReward
from gvm_tasks.rewards.math.answers import after_hashes, inside_tags
from gvm_tasks.rewards.pattern import AnswerPattern


@dataclass(frozen=True)
class ExactReward(BuiltInReward):
    r"""Accepts if the extracted text equals the answer. See `as_text` for what does not matter.

    Without a `pattern` the text is the whole reply, and without a match there is no answer.

    Example:
        ExactReward(AnswerPattern(r"#(\d+)$"))("7+5+0=12;12+510=522;#522", "522") is 1.0
    """

    pattern: AnswerPattern | None = None
    ignore: Collection[Difference] = ()
    needs_all_parts: bool = False
    """Whether an answer is one list, whose items are compared without the separators, brackets and quotes."""

    def __call__(self, completion: str, answer: Any) -> float:
        """Score one completion."""
        return super().__call__(completion, as_one_list(answer) if self.needs_all_parts else answer)

    def accepts(self, text: str, reference: str) -> bool:
        """Whether the text gives this answer."""
        extracted = text if self.pattern is None else self.pattern.find(text)
        if extracted is None:
            return False
        gives = partial(self._is_same, extracted)
        return any(
            choice.is_chosen([as_text(extracted)], gives, str.__eq__, self._is_same)
            if (choice := right_choice(self.offers, expected, [str.__eq__, self._is_same, _is_same_value]))
            else gives(expected)
            for expected in expected_texts(reference)
        )

    def _is_same(self, first: str, second: str) -> bool:
        return self._items(as_text(first)) == self._items(as_text(second))

    def _items(self, text: str) -> list[str]:
        if not self.needs_all_parts:
            return [comparable(text, self.ignore)]
        parts = re.split(r"[,;\n]+", comparable(text, self.ignore).strip("[]\n"))
        items = [comparable(part.strip(" \"'"), self.ignore) for part in parts]
        return sorted(items) if "order" in self.ignore else items


def _is_same_value(answer: str, choice: str) -> bool:
    """A data set may spell a number differently in its answer and in its choices."""
    return any(map(str.isdigit, answer)) and MathReward.load()(answer, choice)


def comparable(text: str, ignore: Collection[Difference]) -> str:
    """The text without the differences that do not count."""
    if "fullStop" in ignore and len(text) > 1 and text.endswith((".", "。", "।")):
        text = text[:-1]
    return text.casefold() if "case" in ignore else text


def expected_texts(reference: str) -> set[str]:
    """The reference and, if it is a whole solution ("... #### 42", "<answer>42</answer>"), its answer."""
    return {as_text(reference), as_text(after_hashes(reference)), as_text(inside_tags(reference))}


def as_text(text: str) -> str:
    """The text without outer whitespace, and with one encoding of accents (NFC) and line breaks, which nobody sees."""
    return unicodedata.normalize("NFC", text).replace("\r\n", "\n").strip()
