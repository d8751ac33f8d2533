"""Finds the final answer in a response with a regular expression, and keeps patterns from matching headings."""

import re
from dataclasses import dataclass

from gvm_api.errors import SpecError
from gvm_tasks.rewards.math.markdown import after_answer_hashes

_HASHES_BEFORE_NUMBER = re.compile(r"^[ \t]*#{4,}[ \t]*(?=\d)", re.MULTILINE)
_ASKS_FOR_HASHES = re.compile(r"####(?:[ *+?]|\\s)*(?:\{answer\}|\()")


@dataclass(frozen=True, slots=True)
class AnswerPattern:
    r"""A pattern whose one group captures the answer.

    Example:
        AnswerPattern(r"#(\d+)$").find("7+5=12;#12") == "12"

    Raises:
        ValueError: the pattern does not compile, or does not have exactly one group.
    """

    pattern: str

    def __post_init__(self) -> None:
        if (groups := compiled(self.pattern, self.pattern).groups) != 1:
            raise SpecError(
                "reward.pattern",
                f"{self.pattern!r} has {groups} groups",
                "it needs exactly one, around the final answer, such as '#(\\d+)$' (write (?:...) for the others)",
            )

    def find(self, completion: str) -> str | None:
        """The group in the last match. None without a match."""
        answer = None
        for match in re.finditer(self.pattern, without_headings(completion, for_pattern=self.pattern)):
            answer = match.group(1)
        return answer


def compiled(expression: str, pattern: str) -> re.Pattern[str]:
    """An expression that was made from the job's pattern. Raises SpecError if it does not compile."""
    try:
        return re.compile(expression)
    except re.error as error:
        raise SpecError("reward.pattern", f"{pattern!r} is not a regular expression ({error})", "correct it") from error


def without_headings(text: str, *, for_pattern: str) -> str:
    """The text in which a pattern like "#### {answer}" no longer finds "#### 3. Conclusion". For others, as it is."""
    if not _ASKS_FOR_HASHES.search(for_pattern):
        return text
    answers = set(after_answer_hashes(text))
    return _HASHES_BEFORE_NUMBER.sub(lambda hashes: hashes[0] if hashes.end() in answers else "", text)
