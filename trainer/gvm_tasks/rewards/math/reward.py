"""The `math` reward: the final answer equals the expected one mathematically."""

from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from typing import TYPE_CHECKING, Any

from gvm_tasks.rewards import thinking
from gvm_tasks.rewards.built_in import BuiltInReward, as_one_list, references
from gvm_tasks.rewards.choices import RightChoice, right_choice
from gvm_tasks.rewards.math import markdown, statements, tex
from gvm_tasks.rewards.math.answers import expected_answer, readings, single_letter
from gvm_tasks.rewards.math.calculus import closed_form
from gvm_tasks.rewards.math.counted_nouns import Question, without_counted_noun
from gvm_tasks.rewards.math.digits import ascii_digits
from gvm_tasks.rewards.math.references import is_written_list
from gvm_tasks.rewards.math.repeats import repeats_question

if TYPE_CHECKING:
    from gvm_tasks.rewards.pattern import AnswerPattern

_LONGEST_ANSWER = 500  # characters; a model that repeats itself writes thousands, which must be cheap to reject


@dataclass(frozen=True)
class MathReward(BuiltInReward):
    """Accepts if the answer that `pattern` captures, or without one that the reply declares, equals the correct one."""

    pattern: AnswerPattern | None = None
    require_order: bool = False
    question: Question = ""
    """It may name what the answer counts."""
    ignores_case: bool = False
    """Whether case is ignored in an answer that is a single letter. In a formula, R and r stay different."""
    ignores_order: bool = False
    """Whether an array is one list in any order."""

    def __call__(self, completion: str, answer: Any) -> float:
        """Score one completion. If the job says whether order counts, an array is one list, unless it has lists."""
        if not (isinstance(answer, list | tuple) and (self.require_order or self.ignores_order)):
            return super().__call__(completion, answer)
        items, score = references(answer), super().__call__
        if all("," in item for item in items) and is_written_list(items):
            return score(completion, answer)
        is_one_value = self.ignores_order and bool(items) and all(score(completion, item) for item in items)  # 0.5, 1/2
        return float(is_one_value or score(completion, as_one_list(answer)))

    @staticmethod
    def load() -> Callable[..., bool]:
        """Import the comparison. It loads mpmath, which only the workers need."""
        from gvm_tasks.rewards.math.equality import is_equal

        return is_equal

    def accepts(self, text: str, reference: str) -> bool:
        """Whether the text gives this answer."""
        expected = markdown.plain(expected_answer(ascii_digits(reference)))
        with suppress(RecursionError):
            if choice := right_choice(self.offers, tex.normalise(expected), [_is_same_text, self.load()]):
                return self._chooses(text, choice._replace(answer=expected))
        return self._gives(text, expected)

    def _chooses(self, text: str, choice: RightChoice) -> bool:
        short = [markdown.plain(each) for each in self._readings(text) if len(each) <= _LONGEST_ANSWER]
        matches = partial(self.load(), require_order=self.require_order)
        if not choice.is_chosen(list(map(tex.normalise, short)), partial(self._gives, text), _is_same_text, matches):
            return False
        if self.pattern is None and choice.is_followed_by_other(markdown.plain(text), short, _is_same_text):
            return False
        has_value = partial(matches, choice.value)
        labelled = [value for each in short if (value := choice.after_label(tex.normalise(each))) is not None]
        values = filter(has_value, labelled) if labelled else short  # a letter may come with a remark instead
        return not any(repeats_question(each, choice.value, choice.question, has_value) for each in values)

    def _gives(self, text: str, expected: str) -> bool:
        is_equal = self.load()
        if self.ignores_case and (letter := single_letter(expected)):
            return any(replace(self, ignores_case=False)._gives(text, case) for case in (letter, letter.lower()))
        longest = max(_LONGEST_ANSWER, 2 * len(expected))
        answers = [markdown.plain(reading) for reading in self._readings(text) if len(reading) <= longest]
        with suppress(RecursionError):  # hundreds of brackets are no answer
            answers += [
                number for answer in answers for number in without_counted_noun(answer, expected, self.question)
            ]
            matches = partial(is_equal, require_order=self.require_order)
            if any(matches(expected, answer) for answer in answers):
                return True
            if answers and (value := closed_form(expected)):
                return any(matches(value, answer) for answer in answers)
        return False

    def _readings(self, text: str) -> list[str]:
        if self.pattern is None:
            return readings(ascii_digits(thinking.without_tool_calls(text)))
        captured = markdown.plain(ascii_digits(self.pattern.find(text) or "")).strip()
        return [captured, *statements.without_remark(captured.removesuffix("."))] if captured else []


def _is_same_text(first: str, second: str) -> bool:
    return tex.normalise(first).replace(" ", "") == tex.normalise(second).replace(" ", "")
