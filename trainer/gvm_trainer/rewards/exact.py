"""The `exact` reward: the final answer equals the expected one as text, so "1/2" and "0.5" differ."""

import unicodedata
from collections.abc import Collection
from dataclasses import dataclass

from gvm_api.spec.reward import Difference
from gvm_trainer.rewards.built_in import BuiltInReward
from gvm_trainer.rewards.math.answers import after_hashes, inside_tags
from gvm_trainer.rewards.pattern import AnswerPattern


@dataclass(frozen=True)
class ExactReward(BuiltInReward):
    r"""Accepts if the extracted text equals the answer. See `as_text` for what does not matter.

    Without a `pattern` the text is the whole reply, and without a match there is no answer.

    Example:
        ExactReward(AnswerPattern(r"#(\d+)$"))("7+5+0=12;12+510=522;#522", "522") is 1.0
    """

    pattern: AnswerPattern | None = None
    ignore: Collection[Difference] = ()

    def accepts(self, text: str, reference: str) -> bool:
        """Whether the text gives this answer."""
        extracted = text if self.pattern is None else self.pattern.find(text)
        expected = {comparable(answer, self.ignore) for answer in expected_texts(reference)}
        return extracted is not None and comparable(as_text(extracted), self.ignore) in expected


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
