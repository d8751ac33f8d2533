"""What the rewards `math`, `exact` and `regex` have in common: which text they see, and what they compare it with."""

from abc import ABC, abstractmethod
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

from gvm_tasks.rewards import thinking


@dataclass(frozen=True, kw_only=True)
class BuiltInReward(ABC):
    """1.0 if the response gives one of the answer's `references`, otherwise 0.0."""

    include_thinking: bool = False
    offers: Sequence[str] = ()
    """Texts that may offer choices. The right one then counts by its letter and by its value."""

    def __call__(self, completion: str, answer: Any) -> float:
        """Score one completion."""
        expected = references(answer)
        text = completion if self.include_thinking else thinking.reply(completion)
        return float(text is not None and any(self.accepts(text, reference) for reference in expected))

    @abstractmethod
    def accepts(self, text: str, reference: str) -> bool:
        """Whether the text gives this answer."""


def references(answer: Any) -> list[str]:
    """The correct answers as texts. A list means any of its items, and empty items count for nothing.

    Example:
        references(["42", 3.0, True, None]) == ["42", "3", "true", "True"]

    Raises:
        TypeError: the answer is an object, or contains one.
    """
    match answer:
        case list() | tuple():
            return [text for item in answer for text in references(item)]
        case dict():
            raise TypeError(
                f"the answer is an object with the keys {', '.join(map(str, answer))}; name one of them in "
                "dataset.answerField, or use reward.type python"
            )
        case bool():
            return [str(answer).lower(), str(answer)]
        case int() | float():
            return [str(answer).removesuffix(".0")]
        case _:
            return [answer] if answer and answer.strip() else []


def as_one_list(answer: Any) -> Any:
    """An array as one text with commas. Any other answer as it is."""
    if not isinstance(answer, list | tuple):
        return answer
    return ", ".join(text for item in answer for text in references(as_one_list(item))[:1])
