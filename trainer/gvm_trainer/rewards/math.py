"""The `math` reward: the final answer equals the expected one mathematically."""

from collections.abc import Callable
from dataclasses import dataclass

from gvm_trainer.rewards import markdown, statements
from gvm_trainer.rewards.answers import expected_answer, readings
from gvm_trainer.rewards.built_in import BuiltInReward
from gvm_trainer.rewards.pattern import AnswerPattern

# Characters. A model that repeats itself writes thousands, which is wrong and must be cheap to reject.
_LONGEST_ANSWER = 500


@dataclass(frozen=True)
class MathReward(BuiltInReward):
    r"""Accepts if the response's final answer equals the correct one.

    A `pattern` says where the answer is. Without one the response has to declare it, see `answers.readings`.

    Example:
        MathReward()(r"So it is \boxed{0.5}.", "1/2") is 1.0
    """

    pattern: AnswerPattern | None = None

    @staticmethod
    def load() -> Callable[[str, str], bool]:
        """Import the comparison. It loads sympy, which takes a second and which only the workers need."""
        from gvm_trainer.rewards.equality import is_equal

        return is_equal

    def accepts(self, text: str, reference: str) -> bool:
        """Whether the text gives this answer."""
        is_equal, expected = self.load(), markdown.plain(expected_answer(reference)).text
        longest = max(_LONGEST_ANSWER, 2 * len(expected))
        return any(
            is_equal(expected, markdown.plain(given).text)
            for given in sorted(self._readings(text), key=len)
            if len(given) <= longest
        )

    def _readings(self, text: str) -> list[str]:
        if self.pattern is None:
            return readings(text)
        found = markdown.plain(self.pattern.find(text) or "").text.strip()
        return [found, *statements.without_remark(found.removesuffix("."))] if found else []
