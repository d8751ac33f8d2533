"""Finds the final answer in a response with a regular expression, for the rewards `exact` and `math`."""

import re
from dataclasses import dataclass

from gvm_trainer.rewards.math import markdown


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
        try:
            groups = re.compile(self.pattern).groups
        except re.error as error:
            raise ValueError(
                f"reward.pattern: {self.pattern!r} is not a regular expression ({error}); correct it"
            ) from error
        if groups != 1:
            raise ValueError(
                f"reward.pattern: {self.pattern!r} has {groups} groups; it needs exactly one, around the final "
                f"answer, such as '#(\\d+)$' (write (?:...) for the others)"
            )

    def find(self, completion: str) -> str | None:
        """The group in the last match. None without a match."""
        found = None
        for match in re.finditer(self.pattern, markdown.without_headings(completion, for_pattern=self.pattern)):
            found = match.group(1)
        return found
